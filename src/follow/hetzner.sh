# Has the failover IP $VIP_ELECTOR_ADDRESS routed to the server $VIP_ELECTOR_SERVER, unless it is already
# (https://robot.hetzner.com/doc/webservice/en.html#failover).
set -eu
credentials=${HETZNER_CREDENTIALS:-/etc/hetzner}
url=${HETZNER_URL:-https://robot-ws.your-server.de}/failover/$VIP_ELECTOR_ADDRESS
fail() { printf '%s\n' "$*" >&2; exit 1; }

# Prints the value of a line like user="name", as it stands between the quotes in a file of curl's.
setting() { sed -n "s/^$1=\"\(.*\)\"[[:space:]]*\$/\1/p" "$credentials" | sed -n '1{s/[\\"]/\\&/g;p;}'; }
# Prints a text of the last answer.
field() { printf '%s' "$answer" | tr -d '\n' | sed -n "s/.*\"$1\" *: *\"\([^\"]*\)\".*/\1/p"; }
# The password goes through a pipe, because everybody can read the arguments of a process.
ask() {
  answer=$(printf 'user = "%s:%s"\n' "$user" "$pass" | curl -q --ipv4 --silent --show-error --connect-timeout 10 --config - "$@" "$url") ||
    fail "cannot reach $url"
  [ -z "$(field code)" ] || fail "Hetzner refuses: $(field code): $(field message)"
  case $answer in *'"active_server_ip"'*) ;; *) fail "the answer of $url names no active server" ;; esac
}

command -v curl >/dev/null || fail "curl is missing; install it"
[ -r "$credentials" ] || fail "cannot read $credentials; write user=\"...\" and pass=\"...\" of the Robot web service into it"
user=$(setting user) pass=$(setting pass)
[ "$user" ] && [ "$pass" ] || fail "$credentials lacks user=\"...\" or pass=\"...\""

ask
[ "$(field active_server_ip)" != "$VIP_ELECTOR_SERVER" ] || exit 0
ask --data "active_server_ip=$VIP_ELECTOR_SERVER"
ask
[ "$(field active_server_ip)" = "$VIP_ELECTOR_SERVER" ] || fail "the address is still routed to $(field active_server_ip)"
