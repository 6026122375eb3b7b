#!/bin/sh
# A first installation starts nothing, because there is no configuration yet. An upgrade moves each
# running daemon to the new binary, unless vip-elector-renew finds a reason not to. dpkg passes
# `configure OLD-VERSION`, and rpm passes the number of installed versions.
set -e

# Install the default config file on the first installation of the deb. The deb does not own the
# file, so upgrades neither prompt about it nor restore it. The rpm ships the file itself.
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
    # Do not restart the private etcd. It could lose its quorum, because all machines may be
    # upgraded at once, or one may be down.
    vip-elector-renew --upgrade || true
    ;;
esac
