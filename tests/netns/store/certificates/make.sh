# Functions that create certificates with OpenSSL 3, each as NAME.pem and NAME.key. The server
# presents `server` and trusts `clients-ca`; the daemon presents `client` and trusts `ca`. These
# variables set the properties of the next certificate:
key=P-256 digest=sha256 days=2 names=IP:127.0.0.1 subject= extensions=

request() {
  case $key in
    P-*) kind="ec -pkeyopt ec_paramgen_curve:$key" ;;
    *) kind=$key ;;
  esac
  name=$1
  shift
  openssl req -newkey $kind -nodes -keyout "$name.key" -subj "/CN=${subject:-$name}" "$@"
}

authority() {
  request "$1" -x509 "-$digest" -out "$1.pem"
}

# signed NAME ISSUER: creates the certificate NAME, signed by ISSUER.
signed() {
  printf '%s\n' "subjectAltName=$names" $extensions >extensions
  request "$1" | openssl x509 -req -CA "$2.pem" -CAkey "$2.key" "-$digest" -days $days -extfile extensions -out "$1.pem"
}

# Creates a self-signed server certificate with CA:TRUE, which also serves as the trusted CA.
self_signed() {
  request server -x509 -addext "subjectAltName=$names" -out server.pem
  cp server.pem ca.pem
}

# expire ISSUER [NAME [YEAR]]: reissues the certificate NAME (default: server), valid only on 1
# January of YEAR (default: 2020). Uses `openssl ca`, the only command that accepts explicit dates
# in all OpenSSL versions.
expire() {
  printf '%s\n' '[it]' database=index new_certs_dir=. rand_serial=yes copy_extensions=copy policy=any '[any]' \
    commonName=supplied >ca.conf
  : >index
  openssl x509 -x509toreq -in "${2:-server}.pem" -key "${2:-server}.key" -copy_extensions copy -ext subjectAltName,basicConstraints -out request
  openssl ca -batch -notext -config ca.conf -name it -md $digest -cert "$1.pem" -keyfile "$1.key" -in request \
    -startdate "${3:-2020}0101000000Z" -enddate "${3:-2020}0102000000Z" -out expired.pem
  mv expired.pem "${2:-server}.pem"
}

# Creates an X.509 v1 client certificate. Since OpenSSL 3.2, `x509 -req` produces v3, so the
# fallback is `req -x509v1`.
client_of_version_1() {
  is_version_1() { openssl x509 -in client.pem -text | grep 'Version: 1'; }
  request client | openssl x509 -req -CA clients-ca.pem -CAkey clients-ca.key -out client.pem
  is_version_1 || request client -config /dev/null -x509v1 -CA clients-ca.pem -CAkey clients-ca.key -out client.pem
  is_version_1
}

# ca_with EXTENSION...: reissues the CA certificate with these extensions and the same key.
ca_with() {
  printf '%s\n' "$@" >extensions
  openssl req -new -key ca.key -subj /CN=ca | openssl x509 -req -key ca.key -days $days -extfile extensions -out ca.pem
}

ca_of_version_1() {
  is_version_1() { openssl x509 -in ca.pem -text | grep 'Version: 1'; }
  openssl req -new -key ca.key -subj /CN=ca | openssl x509 -req -key ca.key -out ca.pem
  is_version_1 || openssl req -new -key ca.key -subj /CN=ca -config /dev/null -x509v1 -out ca.pem
  is_version_1
}

behind_intermediate() {
  (extensions=basicConstraints=CA:TRUE && signed intermediate ca)
  signed server intermediate
  cat intermediate.pem >>server.pem
}

new_server() {
  authority ca
  signed server ca
}

new_client() {
  authority clients-ca
  signed client clients-ca
}
