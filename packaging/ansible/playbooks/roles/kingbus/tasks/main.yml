---
- name: Wait for the restart of an interrupted run
  ansible.builtin.shell: while systemctl is-active --quiet kingbus-restart; do sleep 1; done
  changed_when: false
  when: kb_is_server

- name: Check the tables of the first source
  ansible.builtin.import_tasks: engines.yml
  when: inventory_hostname == kingbus_first_source

- name: Ask the cluster
  ansible.builtin.import_tasks: survey.yml
  vars:
    kb_may_begin: true

- name: Check the version
  ansible.builtin.import_tasks: current.yml

- name: Decide what each server needs
  ansible.builtin.include_tasks: plan.yml
  when: kb_is_server

- name: Set up the nodes
  ansible.builtin.import_tasks: nodes.yml

# init and join enable the unit, but a node that was recovered from the archive has run neither.
- name: Start the node at each boot
  ansible.builtin.systemd: {name: kingbus.service, enabled: true}
  when: kb_is_node

- name: Distribute the keys
  ansible.builtin.import_tasks: keys.yml

- name: Set up the servers and their backups
  ansible.builtin.include_tasks: servers.yml
  when: kb_is_server
