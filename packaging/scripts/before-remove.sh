#!/bin/sh
# Stops the daemons when the package is removed, so that a leader releases the virtual IP and hands
# over. Does nothing on an upgrade. dpkg passes `remove` or `upgrade NEW-VERSION`, and rpm passes
# the number of versions that will remain installed.
set -e

case "$1" in
  remove | 0)
    if [ -d /run/systemd/system ]; then
      systemctl stop 'vip-elector.service' 'vip-elector@*.service' 'vip-elector-follow@*.service' || true
      systemctl stop vip-elector-etcd.service vip-elector-is-active.socket 'vip-elector-is-active@*.service' || true
    fi
    ;;
esac
