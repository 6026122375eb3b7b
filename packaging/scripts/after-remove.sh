#!/bin/sh
# dpkg keeps configuration after `remove`, and what was enabled is a part of it; after `purge`, and with rpm,
# nothing is left. What the administrator put below /etc/systemd stays.
set -e

case "$1" in
  purge | 0)
    rm -f /etc/systemd/system/multi-user.target.wants/vip-elector.service \
      /etc/systemd/system/multi-user.target.wants/vip-elector-etcd.service \
      /etc/systemd/system/sockets.target.wants/vip-elector-is-active.socket \
      /etc/systemd/system/multi-user.target.wants/vip-elector@*.service \
      /etc/systemd/system/multi-user.target.wants/vip-elector-follow@*.service
    ;;
esac
if [ "$1" = purge ]; then
  rm -rf /etc/vip-elector /var/lib/vip-elector-etcd /etc/sysusers.d/vip-elector-etcd.conf \
    /etc/systemd/system/vip-elector@.service.d/private-etcd.conf
fi
case "$1" in
  remove | purge | 0)
    if [ -d /run/systemd/system ]; then
      systemctl daemon-reload || true
    fi
    # The tables by which the kernel mutes an address in time, and that of earlier versions.
    for family in ip ip6 arp netdev; do
      nft delete table "$family" vip-elector 2>/dev/null || true
    done
    ;;
  upgrade)
    # The installation of an earlier version kills what runs. The address of a killed leader stays mute, and versions
    # before 0.4 do not know how to end that. So the daemons stop in order; the earlier program is unpacked by now.
    if [ -d /run/systemd/system ] && dpkg --compare-versions "$2" lt 0.4; then
      systemctl daemon-reload || true
      systemctl try-restart 'vip-elector.service' 'vip-elector@*.service' 'vip-elector-follow@*.service' || true
    fi
    ;;
esac
