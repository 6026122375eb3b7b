#!/bin/sh
# A first installation starts nothing, because there is no configuration yet. An upgrade moves each
# running daemon to the new binary, unless vip-elector-renew finds a reason not to. dpkg passes
# `configure OLD-VERSION`, and rpm passes the number of installed versions.
set -e

# The deb does not own this file, so no upgrade asks about it, or brings it back. The rpm has installed it.
if [ "$1 ${2:-}" = "configure " ] && [ ! -e /etc/vip-elector/vip.yml ] && [ ! -L /etc/vip-elector/vip.yml ]; then
  install -m 644 /usr/share/vip-elector/vip.yml /etc/vip-elector/vip.yml
fi

# The scripts.conf that 0.4 installed lacks KillMode=process, so every restart of the daemon would
# kill the services that its hooks have started.
for drop_in in /etc/systemd/system/vip-elector*.service.d/scripts.conf; do
  if [ -f "$drop_in" ] && [ ! -L "$drop_in" ] && ! grep -q KillMode "$drop_in"; then
    sed -i '/^Environment=VIP_ELECTOR_KEEP_PRIVILEGES=true$/a KillMode=process' "$drop_in" || true
  fi
done

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

case "$1 $2" in
  configure\ ?* | [2-9]*)
    # The private etcd is not restarted: all machines may be upgraded at once, and one may be off.
    vip-elector-renew --upgrade || true
    ;;
esac
