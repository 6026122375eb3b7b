#!/bin/sh
# After an installation nothing is started: it has to be configured first. After an upgrade, what runs goes on
# with the new program, if that can start. dpkg says `configure OLD-VERSION`, and rpm says how many versions there are.
set -e

# The deb does not own this file, so no upgrade asks about it, or brings it back. The rpm has installed it.
if [ "$1 ${2:-}" = "configure " ] && [ ! -e /etc/vip-elector/vip.yml ] && [ ! -L /etc/vip-elector/vip.yml ]; then
  install -m 644 /usr/share/vip-elector/vip.yml /etc/vip-elector/vip.yml
fi

# With the scripts.conf of 0.4, this very upgrade would kill what hooks have started.
for drop_in in /etc/systemd/system/vip-elector*.service.d/scripts.conf; do
  if [ -f "$drop_in" ] && [ ! -L "$drop_in" ] && ! grep -q KillMode "$drop_in"; then
    sed -i '/^Environment=VIP_ELECTOR_KEEP_PRIVILEGES=true$/a KillMode=process' "$drop_in" || true
  fi
done

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

case "$1 $2" in
  configure\ ?* | [2-9]*)
    vip-elector-renew --upgrade || true
    # The private etcd is not restarted: all machines may be upgraded at once, and one may be off.
    etcd=$(systemctl show --value --property=MainPID vip-elector-etcd.service) || exit 0
    if grep -qsxz ETCD_LOG_LEVEL=warn "/proc/$etcd/environ"; then
      echo "vip-elector: the private etcd logs less from its next start on. To have that now, run on one machine at a time:"
      echo "  sudo vip-elector status --check && sudo systemctl restart vip-elector-etcd"
    fi
    ;;
esac
