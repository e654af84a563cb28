---
- name: Require a cluster
  ansible.builtin.assert:
    that: [kb_source in kb_managed, kb_source in kb_servers, "kingbus_reboot in ['always', 'auto', 'never']"]
    fail_msg: >-
      Give kingbus_servers the names of `kingbus server list`. If it is empty, run kingbus.cluster.setup first.
      kingbus_reboot must be always, auto or never.
    quiet: true

- name: Copy the package
  ansible.builtin.copy: {src: "{{ kb_package }}", dest: /var/cache/kingbus.deb, mode: "0644"}

- name: Check the data format and the open defaults
  ansible.builtin.import_tasks: format.yml

- name: Look for upgrades
  ansible.builtin.shell: |
    set -e
    apt-get update --error-on=any >&2
    apt-get upgrade --with-new-pkgs --simulate
    new=$(dpkg-deb --field /var/cache/kingbus.deb Version)
    if dpkg --compare-versions "$new" gt "$(dpkg-query -Wf '${Version}' kingbus)"; then echo Inst kingbus; fi
    if [ -e /run/reboot-required ]; then echo Reboot; fi
  register: kb_pending
  changed_when: false

- name: Upgrade and reboot
  ansible.builtin.include_tasks: upgrade.yml
  vars:
    kb_upgrades: "{{ kb_pending.stdout_lines | select('match', '(Inst|Conf) ') | length > 0 }}"
  when: kb_upgrades or kingbus_reboot == 'always' or (kingbus_reboot == 'auto' and 'Reboot' in kb_pending.stdout_lines)
