# Installs vip-elector and etcd on Debian or Ubuntu, joins each machine for which `vip-elector init`
# wrote a .join file, and deploys the VIP config files in addresses/. See "Set up with Ansible" in
# docs/setup.md for the first run.
#
# To add or change a VIP, edit addresses/vip.yml and run the playbook again; `--check --diff` shows
# what it would do. Settings for a single host go into addresses/local/HOST/vip.yml.
#
# The playbook validates the files, and then reloads or restarts the affected daemons one machine at
# a time, the leader last. It stops if a reloaded host is unable to take the VIP. If a daemon
# refuses the reload, the playbook stops too, and restores that machine's previous files. After a
# failure or an interruption, fix the cause and run the playbook again. It never starts a service
# that you have disabled or masked. It deletes each .join file after using it.
#
# Set these variables in group_vars or with --extra-vars:
#
#   retire_ips
#     VIPs that you have taken out of a file. The playbook marks them as removed, so that no host
#     adds them again. For an IP address that no group knows, it only prints a note. To allow a VIP
#     again, run `sudo vip-elector resume --ip ADDRESS`; the playbook never does that.
#   remove_addresses
#     The names, such as `api`, of files that you have deleted from the directory. The playbook
#     marks all their VIPs as removed, stops their services and deletes their files.
#   join_folder (default: .)
#     The directory with the .join files from `init --update`, for example for a replaced or added
#     host. Set it only for that run.
#   address_folder (default: addresses)
#     The directory with the VIPs' files. If the default directory does not exist, the files on the
#     machines are left unchanged.
#   package_file (default: vip-elector.deb)
#     The package to install; a newer one upgrades the machines. The play fails if the new version
#     rejects a daemon's configuration, or if a running daemon is older than 0.9.
#   etcd_packages (default: [etcd-server])
#     Set this to [] if you install etcd yourself.
- name: Set up the machines
  hosts: vip_elector
  become: true
  gather_facts: false
  any_errors_fatal: true
  # Play variables override group_vars, so these names differ from those of the user's settings.
  vars: &vars
    # Without pipelining, Ansible would write the private key to a temporary file on the target.
    ansible_pipelining: true

    joins: "{{ [playbook_dir, join_folder | default('.')] | path_join }}"
    join_file: "{{ joins }}/{{ inventory_hostname }}.join"
    joiners: "{{ (joins ~ '/*.join') | fileglob | map('basename') | map('splitext') | map('first') }}"

    folder: "{{ [playbook_dir, address_folder | default('addresses')] | path_join }}"
    shared_files: "{{ (folder ~ '/*.yml') | fileglob | sort }}"
    local_files: "{{ (folder ~ '/local/' ~ inventory_hostname ~ '/*.yml') | fileglob | sort }}"
    names: "{{ shared_files | map('basename') | map('splitext') | map('first') }}"
    # remove_addresses and retire_ips each accept a list or a comma-separated string.
    removals: "{{ [remove_addresses | default([])] | flatten | join(',') | regex_findall('[^, ]+') }}"
    retirals: "{{ [retire_ips | default([])] | flatten | join(',') | regex_findall('[^, ]+') }}"

    tools: |
      set -eu
      fail() { printf '%s\n' "$@" >&2; exit 1; }
      # Queries the running daemon of the file $1.yml, so the status reflects its active configuration.
      ask() { RUNTIME_DIRECTORY=/run/$(systemctl show --value -p RuntimeDirectory "vip-elector@$1") vip-elector status --json; }
      # Runs the Python code $1 on a status. `groups` has the groups whose trigger keys are the lines
      # of $2, or all groups if there is no $2.
      of_groups() {
        python3 -c "
      import json, sys
      keys = sys.argv[1].splitlines() if sys.argv[1:] else None
      groups = [group for group in json.load(sys.stdin)['groups'] if keys is None or group['group'] in keys]
      def roles(group, here): return {'drained' if host['drained'] else host['role'] for host in group['hosts'] if bool(host['here']) == here}
      $1" ${2+"$2"}
      }
      addresses() { of_groups "print(*(address for group in groups for address in group['addresses']))"; }
      # Succeeds if the Python expression $2 is true for the daemon of $1.yml; $3 selects the groups.
      holds() { ask "$1" 2>/dev/null | of_groups "sys.exit(not ($2))" ${3+"$3"} 2>/dev/null; }
      leads() { holds "$1" "any('leader' in roles(group, True) for group in groups)" ${2+"$2"}; }
      # Waits up to 40 s for the command $1 $2 to succeed, or fails with message $3. Callers poll
      # host roles, because the status check is not READY while the config files differ between
      # hosts.
      await() {
        for _ in $(seq 40); do sleep 1; ! "$1" "$2" || return 0; done
        fail "$3" "$(vip-elector status --check 2>&1)"
      }
      runs() { systemctl is-active --quiet "vip-elector@$1"; }
      # Lists the VIP groups that have been started on this host. Only this file distinguishes a
      # deliberately disabled service from a new one.
      started=/etc/vip-elector/etcd/started

    # The config files, one per line. They may contain passwords, so the scripts get them on stdin,
    # which other users cannot see, and their tasks have no_log.
    packed: |
      {% for path in shared_files + local_files %}
      {{ lookup('file', path, rstrip=false) | b64encode }}:{{ 'local/' if path in local_files else '' }}{{ path | basename }}
      {% endfor %}
      :

    # Shell snippet that writes the packed files into a temporary directory, changes into it, and
    # defines the functions that examine them.
    unpack: |
      stage=$(mktemp -d); trap 'rm -r "$stage"' EXIT
      mkdir -p "$stage/new/local"; cd "$stage/new"
      while IFS=: read -r content file && [ -n "$file" ]; do echo "$content" | base64 -d >"$file"; done
      etc=/etc/vip-elector
      # Validates the new $1.yml in a copy of the installed configuration, in which all files in the
      # arguments are replaced by their new versions. Prints the settings.
      check() (
        cd "$(mktemp -d -p "$stage")"; mkdir local; ln -s $etc/etcd .
        cp $etc/*.yml . 2>/dev/null || true; cp $etc/local/*.yml local 2>/dev/null || true
        for name; do cp "../new/$name.yml" .; [ ! -e "../new/local/$name.yml" ] || cp "../new/local/$name.yml" local; done
        said=$(vip-elector check-config --config "$1.yml") || exit
        # check-config only warns about a conflict with a file that has no service yet. Fail on that
        # too.
        for name; do ! printf '%s\n' "$said" | grep "^warning: .* of ./$name.yml too" >&2 || exit; done
        printf '%s\n' "$said"
      )
      # Prints the trigger keys of the installed groups that the new $1.yml changes, so that an edit
      # of one entry does not wait for the other groups. With `removed` as $2, also prints those that
      # the file removes. If a setting of the whole daemon changes, or no change is visible, every
      # group counts as changed.
      changed() {
        vip-elector check-config --config "$etc/$1.yml" >"$stage/old" 2>/dev/null || true
        check "$1" 2>/dev/null | python3 -c "
      import sys
      def read(lines):
        groups, key = {None: []}, None
        for line in lines:
          setting, has_origin, _ = line.rpartition('  # ')
          if setting.startswith('trigger-key: '): key = setting.split(': ', 1)[1].rstrip()
          if has_origin: groups.setdefault(key, []).append(setting.rstrip())
        return groups
      new = read(sys.stdin)
      old = read(open(sys.argv[1]))
      if len(old) == 1: old = new
      is_for_all = old == new or old[None] != new[None]
      for key in old:
        if key and (key in new or sys.argv[2]) and (is_for_all or old[key] != new.get(key)): print(key)" "$stage/old" "${2:-}"
      }

    # Read-only script that validates the config files, and prints one line for each step that this
    # machine needs.
    survey: |
      {{ tools }}
      {{ unpack }}
      names='{{ names | join(' ') }}' removals='{{ removals | join(' ') }}'
      has_joined() { [ -e $etc/etcd/cert.pem ]; }
      is_filled() { grep -qs '^trigger-key:' "$etc/$1.yml"; }
      is_ours() { grep -qs -e machine-file -e etcd/ca.pem "$etc/$1.yml"; }
      differs() { [ -e "$1" ] && ! cmp -s "$1" "$etc/$1"; }

      {% if join_file is file %}
      echo 'join this machine'
      {% else %}
      has_joined || [ -z "$names" ] || fail 'this machine has not joined, and has no .join file; set join_folder to the directory that has the file'
      {% endif %}
      command -v vip-elector >/dev/null || echo 'install the package'
      for name in $removals; do
        if is_ours "$name"; then echo "remove $name"; else echo "note: there is no VIP group $name to remove"; fi
        ! leads "$name" || echo "last $name"
      done
      for name in $names; do
        is_ours "$name" || ! is_filled "$name" || fail "$etc/$name.yml is for another store; give your file another name"
        case $(systemctl is-enabled "vip-elector@$name" 2>/dev/null) in
          masked*) echo "note: $name stays off, because its service is masked"; continue ;;
          disabled) if is_ours "$name" && grep -qsxF "$name" $started; then
            echo "note: $name stays off, because its service is disabled"; continue
          fi ;;
        esac
        if ! has_joined; then
          echo "prepare $name"
        # Also check for a stale daemon, since an earlier run may have been interrupted before the
        # reload.
        elif differs "$name.yml" || differs "local/$name.yml" || ! runs "$name" || ask "$name" 2>&1 | grep -q 'what it has read before'; then
          check "$name" $names >/dev/null || fail "nothing was installed; correct $name.yml"
          # Groups are updated one at a time, so each new file must also be compatible with the old
          # files of the other groups.
          check "$name" >/dev/null || fail "nothing was installed; remove the conflicting setting from the other file first, in a separate run"
          echo "apply $name"
          ! leads "$name" "$(changed "$name" removed)" || echo "last $name"
        fi
      done
      for file in $etc/*.yml; do
        name=$(basename "$file" .yml)
        case " $names $removals " in *" $name "*) continue ;; esac
        [ -z "$names" ] || ! is_filled "$name" || echo "note: $file is not in address_folder, and is left unchanged"
      done
      for name in $names; do
        [ -e "local/$name.yml" ] || [ ! -e "$etc/local/$name.yml" ] || echo "note: $etc/local/$name.yml is not in address_folder, and is left unchanged"
      done
      # Find the site's files and backups that are not restricted to root and the daemon.
      for shared in $etc/*; do
        has_joined && [ -f "$shared" ] && grep -q '^[^#]*etcd/\(machine.yml\|ca.pem\)' "$shared" || continue
        for file in "$shared" "$etc/local/$(basename "$shared")"*; do
          [ ! -f "$file" ] || [ "$(stat -L -c %a:%G "$file")" = 640:vip-elector-etcd ] || echo "protect $file"
        done
      done
      # Find the directories whose new files do not inherit the daemon's group. A directory that the
      # operator has given another group is left alone.
      for directory in $etc $etc/local; do
        has_joined && [ -d $directory ] || continue
        case $(stat -L -c %G:%a $directory) in
          vip-elector-etcd:2???) ;;
          root:* | vip-elector-etcd:*) echo "setgid $directory" ;;
        esac
      done
      # Find daemons that still run the old binary. An upgrade leaves them running if the new
      # version rejects their configuration.
      for unit in $(systemctl list-units --plain --no-legend --full --state=active,reloading \
        vip-elector.service 'vip-elector@*.service' 'vip-elector-follow@*.service' | cut -d ' ' -f 1); do
        case $(readlink "/proc/$(systemctl show --value -p MainPID "$unit")/exe") in *' (deleted)') echo "upgrade $unit" ;; esac
      done
      {% for address in retirals if ansible_check_mode %}
      echo retire {{ address | quote }}
      {% endfor %}

  tasks:
    - name: Check the directory of VIP config files
      ansible.builtin.fail:
        msg: "{{ problems.splitlines() | map('trim') | select }}"
      # Since ansible-core 2.19, a template with empty output evaluates to None.
      when: problems | default('', true) | trim | length > 0
      vars:
        problems: |
          {% if address_folder is defined and not names %}
            address_folder is set, but {{ folder }} has no file NAME.yml
          {% endif %}
          {% for name in (names + removals) | reject('match', '[A-Za-z0-9][A-Za-z0-9_.-]*$') %}
            '{{ name }}' is not a valid name for a VIP group
          {% endfor %}
          {% for name in removals | intersect(names) %}
            to remove {{ name }}, also delete {{ folder }}/{{ name }}.yml
          {% endfor %}
          {% for path in shared_files %}
            {% set settings = lookup('file', path) | regex_replace('#.*', '') %}
            {% if 'machine-file' not in settings %}
              {{ path }} lacks machine-file, so it is for one machine only; see "Convert a site to shared files" in the changelog
            {% endif %}
            {% for address in retirals | intersect(settings | regex_findall('[0-9A-Fa-f.:]+')) %}
              {{ path }} has {{ address }}; remove it from that file or from retire_ips
            {% endfor %}
          {% endfor %}
          {% for path in (folder ~ '/*.yaml') | fileglob + (folder ~ '/local/*.y*ml') | fileglob + (folder ~ '/local/*/*.y*ml') | fileglob %}
            {% if path | dirname | basename not in groups.vip_elector or [folder, path | basename] | path_join not in shared_files %}
              {{ path }} would not be installed on any machine; name the files NAME.yml or local/HOST/NAME.yml
            {% endif %}
          {% endfor %}

    # Errors are ignored under --check, because a fresh machine may lack what the apt module needs.
    - name: Install etcd
      ansible.builtin.apt:
        name: "{{ etcd_packages | default(['etcd-server']) }}"
        update_cache: true
      when: etcd_packages | default(['etcd-server']) | length > 0
      ignore_errors: "{{ ansible_check_mode }}"

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ package_file | default('vip-elector.deb') }}"
        dest: /var/cache/vip-elector.deb
        mode: "0644"
      diff: false
      register: package

    # An upgrade restarts the daemon, so install on one machine at a time.
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/vip-elector.deb
      throttle: 1
      when: not (ansible_check_mode and package is changed)

    # The package leaves a daemon older than 0.9 running, and the tasks below might restart it.
    - name: Refuse running daemons that are older than 0.9
      ansible.builtin.command: vip-elector-renew --check-version
      changed_when: false

    - name: Prepare the joins
      when: names | length > 0 and joiners | length > 0
      block:
        - name: Check the files before any machine joins
          ansible.builtin.shell:
            cmd: "{{ survey }}"
            stdin: "{{ packed }}"
          no_log: true
          register: result
          changed_when: false
          failed_when: false
          check_mode: false

        # Report the failure in a separate task, because a failed shell task prints its whole script
        # before the error.
        - &stop
          name: Stop if the previous task failed
          ansible.builtin.fail:
            msg: "{{ result.stderr_lines | default([]) or result.msg | default('') }}"
          when: result is not skipped and result.rc | default(1) != 0

        # `vip-elector join` later validates these config files, gives them the daemon's group, and
        # starts their daemons.
        - name: Install the files on a new machine
          ansible.builtin.copy: &copy
            src: "{{ item }}"
            dest: /etc/vip-elector/{{ 'local/' if item in local_files else '' }}
            owner: root
            group: root
            mode: "0640"
            directory_mode: "0755"
          loop: "{{ local_files + shared_files }}"
          when: "'prepare ' ~ (item | basename | splitext | first) in result.stdout_lines"

    # The .join file contains a private key, hence no_log. A later task shows the output of `join`,
    # which contains no key.
    - name: Join
      ansible.builtin.command:
        cmd: vip-elector join /dev/stdin
        stdin: "{{ lookup('ansible.builtin.file', join_file) | string }}"
      register: joined
      when: join_file is file and not ansible_check_mode
      changed_when: "'wrote ' in joined.stdout | default('')"
      failed_when: false
      no_log: true
      throttle: 1

    - name: Check that the .join files match the inventory
      ansible.builtin.fail:
        msg: >-
          {{ joins }} has no file HOST.join for a machine of the group vip_elector. Correct join_folder or the host names.
          If an earlier run has already used and deleted the files, omit join_folder.
      when: (join_folder is defined or joiners | length > 0) and joiners | intersect(groups.vip_elector) | length == 0

    - name: Show the output of join
      ansible.builtin.debug:
        msg: "{{ joined.stdout_lines + joined.stderr_lines }}"
      when: joined is not skipped
      failed_when: joined.rc != 0

    - name: Delete the .join file from the workstation
      ansible.builtin.file:
        path: "{{ join_file }}"
        state: absent
      when: joined is not skipped
      delegate_to: localhost
      become: false

    - name: Validate the config files and plan the changes
      ansible.builtin.shell:
        cmd: "{{ survey }}"
        stdin: "{{ packed }}"
      no_log: true
      register: result
      changed_when: ansible_check_mode and result.stdout_lines | default([]) | reject('match', 'note:') | length > 0
      failed_when: false
      check_mode: false

    - *stop

    - name: Save the plan
      ansible.builtin.set_fact:
        plan: "{{ result }}"

    - name: Show the plan
      ansible.builtin.debug:
        var: plan.stdout_lines
      when: plan.stdout | length > 0

    - name: Let only root and the daemon read the config files
      ansible.builtin.file:
        path: "{{ item }}"
        group: vip-elector-etcd
        mode: "0640"
      loop: "{{ plan.stdout | regex_findall('(?m)^protect (.*)') }}"

    - name: Give new config files the daemon's group
      ansible.builtin.file:
        path: "{{ item }}"
        group: vip-elector-etcd
        mode: g+s,g-w
      loop: "{{ plan.stdout | regex_findall('(?m)^setgid (.*)') }}"

# This play and the next run on one machine at a time, and stop at the first failure.
- name: Update the VIP groups on their standbys
  hosts: vip_elector
  become: true
  gather_facts: false
  serial: 1
  vars:
    <<: *vars
    # The planned `apply` and `remove` steps for this play. The scripts below run them as shell
    # commands.
    lines: &lines |
      {% for line in plan.stdout_lines | select('match', '(apply|remove) ') if ('last ' ~ line.split()[1] in plan.stdout_lines) == is_last %}
      {{ line }}
      {% endfor %}
    steps: &steps "{{ lines | default('', true) }}"
    is_last: false
  tasks: &turn
    # Leadership may have moved since the plan was made, so both plays run this check.
    - name: Wait until another host could take over
      when: "'apply ' in steps"
      register: result
      changed_when: false
      failed_when: false
      no_log: true
      ansible.builtin.shell:
        stdin: "{{ packed }}"
        cmd: |
          {{ tools }}
          {{ unpack }}
          # In a single-host trial setup, there is no standby to wait for.
          can_hand_over() {
            holds "$1" "all('candidate' in roles(group, False) or roles(group, False) <= {'witness'} for group in groups if 'leader' in roles(group, True))" "$keys"
          }
          apply() {
            keys=$(changed "$1")
            ! leads "$1" "$keys" || await can_hand_over "$1" "$1 was not updated on its leader, because no other host could take over"
          }
          remove() { :; }
          {{ steps }}

    - *stop

    # Only show the diff. The next task installs each file just before reloading its daemon, because
    # an installed file that is not yet loaded makes the status check report AT RISK.
    - name: Show how the files change
      ansible.builtin.copy:
        <<: *copy
        group: vip-elector-etcd
      check_mode: true
      loop: "{{ local_files + shared_files }}"
      when: "'apply ' ~ (item | basename | splitext | first) in steps.splitlines()"

    - name: Apply the changes
      when: steps | trim | length > 0
      register: result
      changed_when: true
      failed_when: false
      no_log: true
      ansible.builtin.shell:
        stdin: "{{ packed }}"
        cmd: |
          {{ tools }}
          takes_part() {
            holds "$1" "len(groups) == len(keys) and all(roles(group, True) & {'leader', 'candidate', 'witness', 'drained'} for group in groups)" "$keys"
          }
          {{ unpack }}
          # Undoes the installation of files that a reload has refused, because the next start of the
          # daemon would use them.
          restore() {
            for file in "local/$1.yml" "$1.yml"; do
              if [ -e "$stage/previous/$file" ]; then
                cp -p "$stage/previous/$file" "$etc/$file.new"; mv "$etc/$file.new" "$etc/$file"
              elif [ "$file" != "$1.yml" ] && [ -e "$file" ]; then
                rm "$etc/$file"
              fi
            done
            # Clear the refusal from the daemon's verdict.
            systemctl reload "vip-elector@$1" || true
          }
          apply() {
            unit=vip-elector@$1 keys=$(changed "$1")
            mkdir -p "$stage/previous/local"
            for file in "local/$1.yml" "$1.yml"; do
              [ -e "$file" ] || continue
              [ ! -e "$etc/$file" ] || cp -p "$etc/$file" "$stage/previous/$file"
              install -D -m 640 -g vip-elector-etcd "$file" "/etc/vip-elector/$file.new"; mv "/etc/vip-elector/$file.new" "/etc/vip-elector/$file"
            done
            if ! runs "$1"; then
              systemctl enable --quiet "$unit"
              [ ! -e $started ] || grep -qxF "$1" $started || echo "$1" >>$started
              systemctl start "$unit"
              return
            fi
            if ! said=$(vip-elector reload "$(systemctl show --value -p MainPID "$unit")" 2>&1); then
              case $said in *'needs a restart'*) systemctl restart "$unit" ;; *) restore "$1"; fail "$said" ;; esac
            fi
            # Fail early on this warning, because the role of the host changes only after several
            # attempts.
            case $said in *'cannot become the leader until'*) fail "$1: $said" ;; esac
            await takes_part "$1" "with the new $1.yml, this host cannot become the leader"
          }

          remove() {
            file=/etc/vip-elector/$1.yml
            ips=$(vip-elector status --json --config "$file" | addresses)
            # Do not retire a VIP that has moved into an entry of another file.
            kept=$(for other in $etc/*.yml; do
              name=$(basename "$other" .yml)
              [ "$name" = "$1" ] || ! runs "$name" || ask "$name" | addresses
            done)
            for ip in $ips; do
              printf '%s\n' $kept | grep -qxF "$ip" || vip-elector retire --ip "$ip" --config "$file"
            done
            systemctl disable --quiet --now "vip-elector@$1"
            [ ! -e $started ] || sed -i "/^$1\$/d" $started
            rm "$file"
          }

          {{ steps }}

    - *stop

- name: Update the VIP groups on their leaders
  hosts: vip_elector
  become: true
  gather_facts: false
  serial: 1
  vars:
    <<: *vars
    lines: *lines
    steps: *steps
    is_last: true
  tasks: *turn

- name: Finish
  hosts: vip_elector
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *vars
  tasks:
    # This runs after the config files are updated, because the update may have fixed a
    # configuration that the new version rejected.
    - name: Replace the daemons that an upgrade has left running
      ansible.builtin.command: vip-elector-renew --upgrade {{ units | join(' ') }}
      vars:
        units: "{{ plan.stdout | regex_findall('(?m)^upgrade (.*)') }}"
      when: units | length > 0
      changed_when: true
      throttle: 1

    - name: Retire the VIPs in retire_ips
      ansible.builtin.command: vip-elector retire --ip {{ item | quote }}
      loop: "{{ retirals }}"
      register: retired
      changed_when: retired.rc == 0 and 'removed already' not in retired.stdout
      # Ignore an unknown IP, which may belong to a VIP group that has since been removed.
      failed_when: retired.rc != 0 and 'no group here has had' not in retired.stderr
      run_once: true

    - name: Show the output of retire
      ansible.builtin.debug:
        msg: "{{ retired.results | map(attribute='stdout_lines') | flatten + retired.results | map(attribute='stderr_lines') | flatten }}"
      when: retirals | length > 0 and not ansible_check_mode
      run_once: true

    # Skip the status check if --check found pending changes, since it may fail until they are
    # applied.
    - name: Check failover readiness
      when: ansible_play_hosts | map('extract', hostvars, 'plan') | select('changed') | length == 0
      block:
        - name: Wait until a failover would work
          ansible.builtin.shell:
            cmd: for _ in $(seq 25); do ! vip-elector status --check 2>/dev/null | grep ^READY || exit 0; sleep 2; done; vip-elector status --check
          register: verdict
          changed_when: false
          failed_when: false
          check_mode: false

        - name: Show the verdict
          ansible.builtin.debug:
            var: verdict.stdout
          failed_when: verdict.rc != 0
