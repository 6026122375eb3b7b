# Installs vip-elector and etcd on Debian or Ubuntu, and joins each machine for which
# `vip-elector init` has written a file. "Set up with Ansible" in docs/setup.md has the steps.
- name: Set up vip-elector
  hosts: vip_elector
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    # Both paths are on the workstation, and relative to this playbook.
    package_file: vip-elector.deb
    join_folder: .
    etcd_packages: [etcd-server]
    join_file: "{{ [playbook_dir, join_folder, inventory_hostname ~ '.join'] | path_join }}"
    # Without this, Ansible would write the key into a temporary file on the machine.
    ansible_pipelining: true

  tasks:
    - name: Install etcd
      ansible.builtin.apt:
        name: "{{ etcd_packages }}"
        update_cache: true
      when: etcd_packages | length > 0

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ package_file }}"
        dest: /var/cache/vip-elector.deb
        mode: "0644"

    # An upgrade restarts the daemon, so the machines take turns.
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/vip-elector.deb
      throttle: 1

    - name: Use the machine's file, if there is one
      when: join_file is file and not ansible_check_mode
      block:
        # The file holds a private key. The next task shows what join has printed, which holds none.
        - name: Join
          ansible.builtin.command:
            cmd: vip-elector join /dev/stdin
            stdin: "{{ lookup('ansible.builtin.file', join_file) | string }}"
          register: joined
          changed_when: "'wrote ' in joined.stdout | default('')"
          failed_when: false
          no_log: true
          throttle: 1

        - name: Show what join has printed
          ansible.builtin.debug:
            msg: "{{ joined.stdout_lines + joined.stderr_lines }}"
          failed_when: joined.rc != 0

        - name: Delete the file from the workstation
          ansible.builtin.file:
            path: "{{ join_file }}"
            state: absent
          delegate_to: localhost
          become: false

    - name: Wait until a failover would work
      ansible.builtin.command: vip-elector status --check
      register: verdict
      until: verdict.rc == 0
      retries: 15
      delay: 2
      changed_when: false
      check_mode: false

    - name: Show the verdict
      ansible.builtin.debug:
        var: verdict.stdout
