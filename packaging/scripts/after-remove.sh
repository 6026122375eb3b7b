#!/bin/sh
# After dpkg's `remove`, the configuration is kept and the units stay enabled. After `purge`, or
# removal of the rpm (argument 0), the units are disabled; `purge` also deletes the configuration
# and etcd's data. The administrator's own files under /etc/systemd are kept.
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
    # Delete the nftables tables that vip-elector creates to block traffic to an expired VIP.
    # Versions before 0.4 used the netdev family.
    for family in ip ip6 arp netdev; do
      nft delete table "$family" vip-elector 2>/dev/null || true
    done
    ;;
esac
