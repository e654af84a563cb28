---
- name: Check the variables
  ansible.builtin.assert:
    that:
      - kingbus_archive is match('(file|s3)://')
      - kingbus_dba_user is match('[A-Za-z0-9_]+$')
      - kingbus_dba_password | string | length > 0
    fail_msg: Set kingbus_archive and kingbus_dba_password, as in docs/ansible.md.
    quiet: true
  run_once: true

- name: Ask the cluster
  ansible.builtin.import_tasks: survey.yml

- name: Check the version
  ansible.builtin.import_tasks: current.yml

- name: Decide what each server needs
  ansible.builtin.include_tasks: plan.yml
  when: kb_is_server

- name: Set up the nodes
  ansible.builtin.import_tasks: nodes.yml

- name: Distribute the keys
  ansible.builtin.import_tasks: keys.yml

- name: Set up the servers and their backups
  ansible.builtin.include_tasks: servers.yml
  when: kb_is_server
