#!/bin/sh
# A removal stops what runs, which takes the address off and hands the lock over; an upgrade does not. dpkg
# says `remove` or `upgrade NEW-VERSION`, and rpm says how many versions will be left.
set -e

case "$1" in
  remove | 0)
    if [ -d /run/systemd/system ]; then
      systemctl stop 'vip-elector.service' 'vip-elector@*.service' 'vip-elector-follow@*.service' || true
      systemctl stop vip-elector-etcd.service vip-elector-is-active.socket 'vip-elector-is-active@*.service' || true
    fi
    ;;
esac
