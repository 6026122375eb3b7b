#!/bin/sh
# After an installation nothing is started: it has to be configured first. After an upgrade, what runs goes on
# with the new program, if that can start. dpkg says `configure OLD-VERSION`, and rpm says how many versions there are.
set -e

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

case "$1 $2" in
  configure\ ?* | [2-9]*) vip-elector-renew --upgrade || true ;;
esac
