---
# No block may have `always` here: with it, Ansible 2.14 ignores any_errors_fatal, and downgrades the other machines.
- name: Require a cluster
  ansible.builtin.assert:
    that: kb_status.cluster is defined
    fail_msg: These machines have no cluster. Check the inventory.
    quiet: true

- name: Copy the package
  ansible.builtin.copy: {src: "{{ kb_package }}", dest: /var/cache/kingbus-old.deb, mode: "0644"}
  changed_when: false

- name: Try it with the data format and the settings
  ansible.builtin.shell: "{{ lookup('ansible.builtin.template', 'older.sh.j2') }}" # noqa: command-instead-of-shell
  register: kb_old
  failed_when: false
  changed_when: false

- name: Refuse a package that cannot run here
  ansible.builtin.fail:
    msg: "{{ kb_old.stderr_lines }}"
  when: kb_old.rc != 0

- name: Require that it is older
  ansible.builtin.assert:
    that: ansible_play_hosts | map('extract', hostvars, ['kb_old', 'stdout']) | map('from_json') | map(attribute='older') is any
    fail_msg: No machine has a newer version than this package. Set kingbus_package to the old .deb of kingbus.
    quiet: true

- name: Remove what setup has added for 0.7.0
  when: (kb_old.stdout | from_json).data_format < 9
  block:
    - name: Remove the notifications
      ansible.builtin.lineinfile:
        path: /etc/kingbus/environment
        regexp: ^\s*KINGBUS_(NOTIFY|HEARTBEAT)_URL_FILE\s*=
        state: absent
      diff: false

    - name: Remove those that a new node has got from the cluster
      ansible.builtin.lineinfile: {path: /etc/kingbus/kingbus.yaml, regexp: "^(notify|heartbeat)-url-file:", state: absent}
      diff: false

    - name: Let a MariaDB start its replication by itself
      ansible.builtin.lineinfile:
        path: /etc/mysql/mariadb.conf.d/zz-kingbus-start.cnf
        regexp: ^(skip_slave_start|init_slave) =
        state: absent

    # The unit hands over only if its server stops, too.
    - name: Remove the handover
      ansible.builtin.shell: |
        set -e
        find /etc/systemd/system -name kingbus-handover.conf -print -delete
        systemctl daemon-reload
        systemctl stop 'kingbus-handover@*'
        systemctl reset-failed 'kingbus-handover@*'
      register: kb_removed
      changed_when: kb_removed.stdout | length > 0
