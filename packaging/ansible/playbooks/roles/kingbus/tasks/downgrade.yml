---
- name: Copy the package
  ansible.builtin.copy: {src: "{{ kb_package }}", dest: /var/cache/kingbus.deb, mode: "0644"}

- name: Wait for a quiet moment
  ansible.builtin.import_tasks: idle.yml

- name: Install the old package
  ansible.builtin.apt: {deb: /var/cache/kingbus.deb, allow_downgrade: true}

- name: Wait for the node
  ansible.builtin.import_tasks: ready.yml
