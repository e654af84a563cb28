---
# 0.6.0 would not start with the variables that the setup writes.
- name: Ask for the installed version
  ansible.builtin.command: kingbus version --json
  register: kb_version
  changed_when: false

- name: Note whether it can set a server up, as 0.9.0 and later can
  ansible.builtin.set_fact:
    kb_can_install: "{{ (kb_version.stdout | from_json).data_format >= 11 }}"

- name: Require 0.7.0 or later
  ansible.builtin.assert:
    that: (kb_version.stdout | from_json).data_format >= 9
    fail_msg: >-
      This playbook needs kingbus 0.7.0 or later on each machine. First run kingbus.cluster.patch with the new package.
      If a machine is lost, follow docs/add-machine.md#replace-only-a-node instead.
    quiet: true
