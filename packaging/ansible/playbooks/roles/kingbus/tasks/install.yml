---
- name: Copy the package
  ansible.builtin.copy: {src: "{{ kb_package }}", dest: /var/cache/kingbus.deb, mode: "0644"}

- name: Check the data format and the open defaults
  ansible.builtin.import_tasks: format.yml

- name: Install the package
  ansible.builtin.command: dpkg --install /var/cache/kingbus.deb
  register: kb_dpkg
  until: "'lock' not in kb_dpkg.stderr"
  retries: "{{ kb_retries }}"
  delay: 3
  changed_when: true

- name: Look for the data of an earlier node
  ansible.builtin.command: kingbus instances --json
  register: kb_instances
  changed_when: false
