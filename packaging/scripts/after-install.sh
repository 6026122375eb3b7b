#!/bin/sh
# After an installation nothing is started: it has to be configured first. After an upgrade, what runs goes on
# with the new program, if that can start. dpkg says `configure OLD-VERSION`, and rpm says how many versions there are.
set -e

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

said=/run/vip-elector-check.log

# Prints a unit whose command is that of unit $1 with `check-config`: systemd runs it as the same user, and with the
# files, secrets and variables that the next process would get. Nothing else of the unit is done.
check_of() {
  systemctl cat "$1" | while IFS= read -r line; do
    case "$line" in '['*) section=$line ;; esac
    [ "$section" = '[Service]' ] || continue
    case "$line" in
      ExecStart=) ;;
      ExecStart=*)
        program=${line#ExecStart=}
        program=${program%% *}
        arguments=${line#"ExecStart=$program"}
        case "$arguments " in ' follow '*) arguments=" --follow${arguments# follow}" ;; esac
        case "$program" in
          */vip-elector) line="ExecStart=$program check-config$arguments" ;;
          *) line='ExecStart=/bin/sh -c "echo its ExecStart= runs another program, which cannot be checked >&2; exit 1"' ;;
        esac
        ;;
      # A comment, or written in a way that is not understood here: it must not start the daemon itself.
      *ExecStart*) continue ;;
    esac
    printf '%s\n' "$line"
  done
  cat <<EOF

[Service]
Type=oneshot
Restart=no
ExecReload=
ExecStop=
ExecStopPost=
RuntimeDirectory=
WatchdogSec=0
TimeoutStartSec=30s
StandardOutput=null
StandardError=file:$said
EOF
}

# Whether the new program takes the configuration of a unit. What is wrong with it is in $said.
can_start() {
  check="vip-elector-check${1#vip-elector}"
  rm -f "$said"
  check_of "$1" >"/run/systemd/system/$check"
  failed=0
  systemctl start "$check" 2>/dev/null || failed=1
  rm -f "/run/systemd/system/$check"
  systemctl reset-failed "$check" 2>/dev/null || true
  [ "$failed" = 0 ] || [ -s "$said" ] || echo "see: journalctl --unit='$check'" >"$said"
  return "$failed"
}

case "$1 $2" in
  configure\ ?* | [2-9]*)
    for unit in $(systemctl list-units --plain --no-legend --state=active \
      'vip-elector.service' 'vip-elector@*.service' 'vip-elector-follow@*.service' | cut -d ' ' -f 1); do
      if can_start "$unit"; then
        # A stop would hand the lock to another host. This signal ends the process as a kill does, but is no failure to
        # the unit. systemd starts another process at once, and that goes on with the lock; the address stays where it is.
        systemctl kill --kill-who=main --signal=USR2 "$unit" || true
      else
        cat - "$said" >&2 <<EOF
vip-elector: $unit goes on with the old version: the new one cannot start with its configuration.
Mend that before anything restarts it, and then run: systemctl restart '$unit'
EOF
      fi
      rm -f "$said"
    done
    ;;
esac
