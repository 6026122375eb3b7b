#!/bin/bash
# A mock of the kubeadm commands that docs/recipes.md uses. Paths, file modes, certificates and etcd
# flags match kubeadm 1.34.3, except for one feature gate that needs etcd 3.6. systemd units replace
# the static pods.
set -eu
umask 022
pki=/etc/kubernetes/pki own=192.168.227.1${HOSTNAME#web} vip=192.168.227.200
mkdir -p $pki/etcd /srv/api
cd $pki

# certificate FILE NAME DAYS OPTION...: creates a certificate unless it already exists.
certificate() {
  [ ! -e "$1.crt" ] || return 0
  (umask 077 && openssl genrsa -traditional -out "$1.key" 2048)
  openssl req -config /dev/null -x509 -key "$1.key" -out "$1.crt" -subj "/CN=$2" -days "$3" "${@:4}"
}

# authority FILE NAME: creates a self-signed CA certificate.
authority() {
  certificate "$1" "$2" 3650 -addext basicConstraints=critical,CA:TRUE -addext "subjectAltName=DNS:$2" \
    -addext keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign
}

# signed FILE NAME USES [HOSTS]: creates a certificate signed by the CA in the same directory.
signed() {
  ca=$(dirname "$1")/ca
  certificate "$1" "$2" 365 -CA "$ca.crt" -CAkey "$ca.key" -addext basicConstraints=critical,CA:FALSE \
    -addext keyUsage=critical,digitalSignature,keyEncipherment -addext "extendedKeyUsage=$3" ${4:+-addext "subjectAltName=$4"}
}

certs() {
  for name; do
    case $name in
      ca) authority ca kubernetes ;;
      apiserver) signed apiserver kube-apiserver serverAuth "DNS:kubernetes,DNS:$HOSTNAME,IP:10.96.0.1,IP:$own,IP:$vip" ;;
      etcd-ca) authority etcd/ca etcd-ca ;;
      etcd-server | etcd-peer) signed "${name/-//}" "$HOSTNAME" serverAuth,clientAuth "DNS:localhost,DNS:$HOSTNAME,IP:$own,IP:127.0.0.1,IP:::1" ;;
      etcd-healthcheck-client) signed etcd/healthcheck-client kube-etcd-healthcheck-client clientAuth ;;
      all) certs ca apiserver etcd-ca etcd-server etcd-peer etcd-healthcheck-client ;;
      *) exit 64 ;;
    esac
  done
}

# Runs curl with retries for up to a minute, as kubeadm does for API calls.
ask() {
  curl --silent --show-error --fail --max-time 5 --retry 60 --retry-delay 1 --retry-max-time 60 --retry-all-errors "$@"
}

member() {
  ask --cacert etcd/ca.crt --cert etcd/healthcheck-client.crt --key etcd/healthcheck-client.key \
    "https://192.168.227.11:2379/v3/cluster/member/$1" --data "$2"
}

start() {
  echo "[Service]
ExecStart=/opt/etcd --name=$HOSTNAME --data-dir=/var/lib/etcd --snapshot-count=10000 $* \
  --experimental-watch-progress-notify-interval=5s --listen-metrics-urls=http://127.0.0.1:2381 \
  --advertise-client-urls=https://$own:2379 --listen-client-urls=https://127.0.0.1:2379,https://$own:2379 \
  --initial-advertise-peer-urls=https://$own:2380 --listen-peer-urls=https://$own:2380 \
  --client-cert-auth=true --trusted-ca-file=$pki/etcd/ca.crt --cert-file=$pki/etcd/server.crt --key-file=$pki/etcd/server.key \
  --peer-client-cert-auth=true --peer-trusted-ca-file=$pki/etcd/ca.crt --peer-cert-file=$pki/etcd/peer.crt --peer-key-file=$pki/etcd/peer.key
" >/etc/systemd/system/pod-etcd.service
  echo ok >/srv/api/readyz
  echo "$HOSTNAME" >/srv/api/name
  cat >/srv/api.py <<EOF
import http.server, ssl
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("$pki/apiserver.crt", "$pki/apiserver.key")
server = http.server.ThreadingHTTPServer(("", 6443), http.server.SimpleHTTPRequestHandler)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
EOF
  echo "[Service]
WorkingDirectory=/srv/api
StandardError=null
ExecStart=/usr/bin/python3 /srv/api.py" >/etc/systemd/system/pod-api.service
  systemctl start pod-etcd pod-api
}

first=web1=https://192.168.227.11:2380
case $* in
  'init phase certs '*) certs "$4" ;;
  'certs renew etcd-healthcheck-client')
    rm etcd/healthcheck-client.crt
    certs "$3"
    ;;
  "init --control-plane-endpoint=$vip:6443 --upload-certs")
    certs all
    start --initial-cluster=$first
    ask --cacert ca.crt https://$vip:6443/readyz
    tar -cf /srv/api/certs {.,etcd}/ca.{crt,key}
    ;;
  'join --config '*)
    grep -q "apiServerEndpoint: $vip:6443" "$3"
    grep -q '^controlPlane:' "$3"
    ask --insecure https://$vip:6443/certs | tar -x
    certs all
    id=$(member add "{\"peerURLs\": [\"https://$own:2380\"], \"isLearner\": true}" |
      python3 -c 'import json, sys; print(json.load(sys.stdin)["member"]["ID"])')
    start "--initial-cluster=$first,$HOSTNAME=https://$own:2380" --initial-cluster-state=existing
    member promote "{\"ID\": \"$id\"}"
    ;;
  *) exit 64 ;;
esac
