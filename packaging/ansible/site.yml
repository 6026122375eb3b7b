# Installs vip-elector and etcd on Debian or Ubuntu, joins each machine that has a file of `vip-elector init`, and makes the
# machines match the files in addresses/. "Set up with Ansible" in docs/setup.md has the steps and the variables.
- name: Set the machines up
  hosts: vip_elector
  become: true
  gather_facts: false
  any_errors_fatal: true
  # A play's variables win over group_vars, so none here has the name of one that you may set.
  vars: &vars
    # Without this, Ansible would write the key into a temporary file on the machine.
    ansible_pipelining: true

    joins: "{{ [playbook_dir, join_folder | default('.')] | path_join }}"
    join_file: "{{ joins }}/{{ inventory_hostname }}.join"
    joiners: "{{ (joins ~ '/*.join') | fileglob | map('basename') | map('splitext') | map('first') }}"

    folder: "{{ [playbook_dir, address_folder | default('addresses')] | path_join }}"
    shared_files: "{{ (folder ~ '/*.yml') | fileglob | sort }}"
    local_files: "{{ (folder ~ '/local/' ~ inventory_hostname ~ '/*.yml') | fileglob | sort }}"
    names: "{{ shared_files | map('basename') | map('splitext') | map('first') }}"
    # Each is a list, or a text with commas.
    removals: "{{ [remove_addresses | default([])] | flatten | join(',') | regex_findall('[^, ]+') }}"
    retirals: "{{ [retire_ips | default([])] | flatten | join(',') | regex_findall('[^, ]+') }}"

    tools: |
      set -eu
      fail() { printf '%s\n' "$@" >&2; exit 1; }
      # Asks the daemon of one address, which answers by what it has in force.
      ask() { RUNTIME_DIRECTORY=/run/$(systemctl show --value -p RuntimeDirectory "vip-elector@$1") vip-elector status --json; }
      of_group() { python3 -c "import json, sys; group = json.load(sys.stdin)['groups'][0]; $1"; }
      # Prints a line for each host, such as "here leader" or "other candidate".
      roles() {
        ask "$1" 2>/dev/null | of_group "
      for it in group['hosts']: print('here' if it['here'] else 'other', 'drained' if it['drained'] else it['role'])" 2>/dev/null
      }
      leads() { roles "$1" | grep -qx 'here leader'; }
      # The verdict is not READY while the machines differ, so the waits look at the roles.
      await() {
        for _ in $(seq 40); do sleep 1; ! "$1" "$2" || return 0; done
        fail "$3" "$(vip-elector status --check 2>&1)"
      }
      runs() { systemctl is-active --quiet "vip-elector@$1"; }
      # The addresses that have been started here. Only by that list is a disabled service told from a new one.
      started=/etc/vip-elector/etcd/started

    # Writes the files of the folder into a temporary one, and goes there.
    unpack: |
      stage=$(mktemp -d); trap 'rm -r "$stage"' EXIT
      mkdir -p "$stage/new/local"; cd "$stage/new"
      {% for path in shared_files + local_files %}
      echo '{{ lookup('file', path, rstrip=false) | b64encode }}' | base64 -d >{{ 'local/' if path in local_files else '' }}{{ path | basename | quote }}
      {% endfor %}

    # Changes nothing. Checks the files, and prints a line for each step that this machine needs.
    survey: |
      {{ tools }}
      {{ unpack }}
      names='{{ names | join(' ') }}' removals='{{ removals | join(' ') }}' etc=/etc/vip-elector
      has_joined() { [ -e $etc/etcd/cert.pem ]; }
      is_filled() { grep -qs '^trigger-key:' "$etc/$1.yml"; }
      is_ours() { grep -qs -e machine-file -e etcd/ca.pem "$etc/$1.yml"; }
      differs() { [ -e "$1" ] && ! cmp -s "$1" "$etc/$1"; }
      # Checks the file of an address as it will be, beside those that are installed or named.
      check() (
        cd "$(mktemp -d -p "$stage")"; mkdir local; ln -s $etc/etcd .
        cp $etc/*.yml . 2>/dev/null || true; cp $etc/local/*.yml local 2>/dev/null || true
        for it; do cp "../new/$it.yml" .; [ ! -e "../new/local/$it.yml" ] || cp "../new/local/$it.yml" local; done
        said=$(vip-elector check-config --config "$1.yml") || exit
        # A file that has no service yet is only warned of.
        for it; do ! echo "$said" | grep "^warning: .* of ./$it.yml too" >&2 || exit; done
      )

      {% if join_file is file %}
      echo 'join this machine'
      {% else %}
      has_joined || [ -z "$names" ] || fail 'this machine has not joined, and has no .join file; name its folder with join_folder'
      {% endif %}
      command -v vip-elector >/dev/null || echo 'install the package'
      for name in $removals; do
        if is_ours "$name"; then echo "remove $name"; else echo "note: there is no address $name to remove"; fi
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
        # A run may have been interrupted before its reload.
        elif differs "$name.yml" || differs "local/$name.yml" || ! runs "$name" || ask "$name" 2>&1 | grep -q 'what it has read before'; then
          check "$name" $names || fail "nothing was installed; correct $name.yml"
          # The addresses take turns, so each file also has to fit the old ones of the others.
          check "$name" || fail "nothing was installed; take that out of the other file first, in a run of its own"
          echo "apply $name"
          ! leads "$name" || echo "last $name"
        fi
      done
      for file in $etc/*.yml; do
        name=$(basename "$file" .yml)
        case " $names $removals " in *" $name "*) continue ;; esac
        [ -z "$names" ] || ! is_filled "$name" || echo "note: $file is not in your folder, and stays as it is"
      done
      for name in $names; do
        [ -e "local/$name.yml" ] || [ ! -e "$etc/local/$name.yml" ] || echo "note: $etc/local/$name.yml is not in your folder, and stays as it is"
      done
      # The package leaves the old process running if the new version refuses its configuration.
      for unit in $(systemctl list-units --plain --no-legend --full --state=active,reloading \
        vip-elector.service 'vip-elector@*.service' 'vip-elector-follow@*.service' | cut -d ' ' -f 1); do
        case $(readlink "/proc/$(systemctl show --value -p MainPID "$unit")/exe") in *' (deleted)') echo "upgrade $unit" ;; esac
      done
      {% for address in retirals if ansible_check_mode %}
      echo retire {{ address | quote }}
      {% endfor %}

  tasks:
    - name: Check the folder of the addresses
      ansible.builtin.fail:
        msg: "{{ problems.splitlines() | map('trim') | select }}"
      # From ansible-core 2.19 on, a template that puts out nothing is None.
      when: problems | default('', true) | trim | length > 0
      vars:
        problems: |
          {% if address_folder is defined and not names %}
            address_folder is set, but {{ folder }} has no file NAME.yml
          {% endif %}
          {% for name in (names + removals) | reject('match', '[A-Za-z0-9][A-Za-z0-9_.-]*$') %}
            '{{ name }}' cannot be the name of an address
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
              {{ path }} has {{ address }}; take it out of that file, or out of retire_ips
            {% endfor %}
          {% endfor %}
          {% for path in (folder ~ '/*.yaml') | fileglob + (folder ~ '/local/*.y*ml') | fileglob + (folder ~ '/local/*/*.y*ml') | fileglob %}
            {% if path | dirname | basename not in groups.vip_elector or [folder, path | basename] | path_join not in shared_files %}
              no machine would get {{ path }}; the files are NAME.yml, and local/HOST/NAME.yml beside it
            {% endif %}
          {% endfor %}

    # A fresh machine may lack what apt needs to answer under --check.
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

    # An upgrade restarts the daemon, so the machines take turns.
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/vip-elector.deb
      throttle: 1
      when: not (ansible_check_mode and package is changed)

    # The package leaves such a daemon running, and the tasks below might restart it. The script of
    # 0.8.0 does not know the flag and exits with 64, which lets the play upgrade a site to 0.8.0.
    - name: Refuse running daemons that are older than 0.8
      ansible.builtin.command: vip-elector-renew --check-version
      register: versions
      changed_when: false
      failed_when: versions.rc not in [0, 64]

    - name: Prepare the joins
      when: names | length > 0 and joiners | length > 0
      block:
        - name: Check the files before any machine joins
          ansible.builtin.shell:
            cmd: "{{ survey }}"
          register: result
          changed_when: false
          failed_when: false
          check_mode: false

        # Ansible itself would print the whole script before the reason.
        - &stop
          name: Stop if that has failed
          ansible.builtin.fail:
            msg: "{{ result.stderr_lines | default([]) or result.msg | default('') }}"
          when: result is not skipped and result.rc | default(1) != 0

        # There, join checks them, and starts their daemons.
        - name: Install the files on a new machine
          ansible.builtin.copy: &copy
            src: "{{ item }}"
            dest: /etc/vip-elector/{{ 'local/' if item in local_files else '' }}
            owner: root
            group: root
            mode: "0644"
            directory_mode: "0755"
          loop: "{{ local_files + shared_files }}"
          when: "'prepare ' ~ (item | basename | splitext | first) in result.stdout_lines"

    # The file holds a private key. The task after the next shows what join has printed, which holds none.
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

    - name: Refuse a folder whose .join files are for nobody
      ansible.builtin.fail:
        msg: >-
          {{ joins }} has no file HOST.join for a machine of the group vip_elector. Correct join_folder or the names.
          If an earlier run has used the files up, leave join_folder out.
      when: (join_folder is defined or joiners | length > 0) and joiners | intersect(groups.vip_elector) | length == 0

    - name: Show what join has printed
      ansible.builtin.debug:
        msg: "{{ joined.stdout_lines + joined.stderr_lines }}"
      when: joined is not skipped
      failed_when: joined.rc != 0

    - name: Delete the file from the workstation
      ansible.builtin.file:
        path: "{{ join_file }}"
        state: absent
      when: joined is not skipped
      delegate_to: localhost
      become: false

    - name: Check the files, and compare the machine with them
      ansible.builtin.shell:
        cmd: "{{ survey }}"
      register: result
      changed_when: ansible_check_mode and result.stdout_lines | default([]) | reject('match', 'note:') | length > 0
      failed_when: false
      check_mode: false

    - *stop

    - name: Keep the plan
      ansible.builtin.set_fact:
        plan: "{{ result }}"

    - name: Show what is to do
      ansible.builtin.debug:
        var: plan.stdout_lines
      when: plan.stdout | length > 0

# In this play and the next, a failure on one machine spares all further ones.
- name: Change the addresses that a machine does not lead
  hosts: vip_elector
  become: true
  gather_facts: false
  serial: 1
  vars:
    <<: *vars
    # The lines of the plan for this play, which the scripts below run as commands.
    lines: &lines |
      {% for line in plan.stdout_lines | select('match', '(apply|remove) ') if ('last ' ~ line.split()[1] in plan.stdout_lines) == is_last %}
      {{ line }}
      {% endfor %}
    steps: &steps "{{ lines | default('', true) }}"
    is_last: false
  tasks: &turn
    # The lead may have moved since the plan was made, so this asks in both plays.
    - name: Wait until another host could take over
      when: "'apply ' in steps"
      register: result
      changed_when: false
      failed_when: false
      ansible.builtin.shell:
        cmd: |
          {{ tools }}
          # A trial's only host has nobody to wait for.
          can_hand_over() { roles "$1" | grep -qx 'other candidate' || ! roles "$1" | grep -vx '.* \(leader\|witness\)' >/dev/null; }
          apply() { ! leads "$1" || await can_hand_over "$1" "$1 stays as it is on its leader, because no other host could take over"; }
          remove() { :; }
          {{ steps }}

    - *stop

    # The next task installs each just before its reload. A file that waited for its turn would make the verdict AT RISK.
    - name: Show how the files change
      ansible.builtin.copy: *copy
      check_mode: true
      loop: "{{ local_files + shared_files }}"
      when: "'apply ' ~ (item | basename | splitext | first) in steps.splitlines()"

    - name: Put the changes into force
      when: steps | trim | length > 0
      register: result
      changed_when: true
      failed_when: false
      ansible.builtin.shell:
        cmd: |
          {{ tools }}
          takes_part() { roles "$1" | grep -qx 'here \(leader\|candidate\|witness\|drained\)'; }
          {{ unpack }}
          apply() {
            unit=vip-elector@$1
            for file in "local/$1.yml" "$1.yml"; do
              [ -e "$file" ] || continue
              install -D -m 644 "$file" "/etc/vip-elector/$file.new"; mv "/etc/vip-elector/$file.new" "/etc/vip-elector/$file"
            done
            if ! runs "$1"; then
              systemctl enable --quiet "$unit"
              [ ! -e $started ] || grep -qxF "$1" $started || echo "$1" >>$started
              systemctl start "$unit"
              return
            fi
            if ! said=$(vip-elector reload "$(systemctl show --value -p MainPID "$unit")" 2>&1); then
              case $said in *'needs a restart'*) systemctl restart "$unit" ;; *) fail "$said" ;; esac
            fi
            # The host turns unfit only after some tries.
            case $said in *'cannot lead until'*) fail "$1: $said" ;; esac
            await takes_part "$1" "with the new $1.yml, this host cannot lead"
          }

          remove() {
            file=/etc/vip-elector/$1.yml
            ips=$(vip-elector status --json --config "$file" | of_group "print(*group['addresses'])")
            for ip in $ips; do vip-elector retire --ip "$ip" --config "$file"; done
            systemctl disable --quiet --now "vip-elector@$1"
            [ ! -e $started ] || sed -i "/^$1\$/d" $started
            rm "$file"
          }

          {{ steps }}

    - *stop

- name: Change the addresses that a machine leads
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
    # Only now, because the new files may have mended what the new version has refused.
    - name: Replace the daemons that an upgrade has left running
      ansible.builtin.command: vip-elector-renew --upgrade {{ units | join(' ') }}
      vars:
        units: "{{ plan.stdout | regex_findall('(?m)^upgrade (.*)') }}"
      when: units | length > 0
      changed_when: true
      throttle: 1

    - name: Mark the IPs of retire_ips as removed
      ansible.builtin.command: vip-elector retire --ip {{ item | quote }}
      loop: "{{ retirals }}"
      register: retired
      changed_when: retired.rc == 0 and 'removed already' not in retired.stdout
      # The IP may be left over from an address that has been removed since.
      failed_when: retired.rc != 0 and 'no group here has had' not in retired.stderr
      run_once: true

    - name: Show what that has printed
      ansible.builtin.debug:
        msg: "{{ retired.results | map(attribute='stdout_lines') | flatten + retired.results | map(attribute='stderr_lines') | flatten }}"
      when: retirals | length > 0 and not ansible_check_mode
      run_once: true

    # Under --check, the verdict may be bad for lack of the changes.
    - name: Ask for the verdict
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
