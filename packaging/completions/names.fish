# Completes host and group names, which come from the running daemon.
complete -c vip-elector -n '__fish_seen_subcommand_from switchover drain resume retire' -f -a '(vip-elector --complete hosts 2>/dev/null)'
complete -c vip-elector -n '__fish_seen_subcommand_from status history switchover failover pause unpause' -f -a '(vip-elector --complete groups 2>/dev/null)'
complete -c vip-elector -l to -x -a '(vip-elector --complete hosts 2>/dev/null)'
complete -c vip-elector -l daemon -x -a '(vip-elector --complete groups 2>/dev/null)'
complete -c vip-elector -l trigger-key -x -a '(vip-elector --complete groups 2>/dev/null)'
