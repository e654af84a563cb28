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
