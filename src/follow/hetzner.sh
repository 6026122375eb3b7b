# Succeeds if the failover IP $VIP_ELECTOR_ADDRESS is routed to the server $VIP_ELECTOR_SERVER. If $VIP_ELECTOR_STEP is "move", it
# asks for that first (https://robot.hetzner.com/doc/webservice/en.html#failover).
set -eu
credentials=${HETZNER_CREDENTIALS:-/etc/hetzner}
url=${HETZNER_URL:-https://robot-ws.your-server.de}/failover/$VIP_ELECTOR_ADDRESS
# The times of these files are those of the last two refused logins. They outlast the daemon.
last=$VIP_ELECTOR_REFUSAL earlier=$VIP_ELECTOR_REFUSAL-before
refused="Hetzner refuses the login (UNAUTHORIZED)"
# The daemon acts on these exit statuses.
elsewhere=10 not_noted=11
fail() { printf '%s\n' "$1" >&2; exit "${2:-1}"; }

# Prints the value of a line like user="name", as it stands between the quotes in a file of curl's.
setting() { sed -n "s/^$1=\"\(.*\)\"[[:space:]]*\$/\1/p" "$credentials" | sed -n '1{s/[\\"]/\\&/g;p;}'; }
# Prints a text of the last answer.
field() { printf '%s' "$answer" | tr -d '\n' | sed -n "s/.*\"$1\" *: *\"\([^\"]*\)\".*/\1/p"; }
is_recent() { [ -e "$1" ] && [ $(($(date +%s) - $(date -r "$1" +%s))) -le 600 ]; }
note_refusal() { { [ ! -e "$last" ] || mv -f "$last" "$earlier"; } && touch "$last"; }
# The password goes through a pipe, because everybody can read the arguments of a process.
ask() {
  answer=$(printf 'user = "%s:%s"\n' "$user" "$pass" |
    curl -q --ipv4 --silent --show-error --connect-timeout 10 --write-out ' %{http_code}' --config - "$@" "$url") || fail "cannot reach $url"
  if [ "${answer##* }" = 401 ]; then
    note_refusal || fail "$refused, which cannot be noted in the runtime directory; correct $credentials" "$not_noted"
    fail "$refused; correct $credentials"
  fi
  [ -z "$(field code)" ] || fail "Hetzner refuses: $(field code): $(field message)"
  case $answer in *'"active_server_ip"'*) ;; *) fail "the answer of $url names no active server" ;; esac
}

[ "$VIP_ELECTOR_SERVER" ] || fail "the default route has no IPv4 source address that is this server's own"
command -v curl >/dev/null || fail "curl is missing; install it"
[ -r "$credentials" ] || fail "cannot read $credentials; write user=\"...\" and pass=\"...\" of the Robot web service into it"
user=$(setting user) pass=$(setting pass)
[ "$user" ] && [ "$pass" ] || fail "$credentials lacks user=\"...\" or pass=\"...\""

# The third refused login would block this host for ten minutes. The second is kept for a corrected file.
! is_recent "$earlier" || fail "$refused, twice by now; correct $credentials, which is tried again within 12 minutes"
! is_recent "$last" || [ "$credentials" -nt "$last" ] || fail "$refused; correct $credentials"

[ "$VIP_ELECTOR_STEP" != move ] || ask --data "active_server_ip=$VIP_ELECTOR_SERVER"
ask
active=$(field active_server_ip)
[ "$active" = "$VIP_ELECTOR_SERVER" ] || fail "Hetzner routes it to ${active:-no server}; a move takes about a minute" "$elsewhere"
