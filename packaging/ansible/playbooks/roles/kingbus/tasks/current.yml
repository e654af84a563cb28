---
- name: Ask for the installed version
  ansible.builtin.command: kingbus version --json
  register: kb_version
  changed_when: false

- name: Require 0.10.0 or later
  ansible.builtin.assert:
    that: (kb_version.stdout | from_json).data_format >= 12
    fail_msg: >-
      This playbook needs kingbus 0.10.0 or later on each machine. First upgrade to 0.10.0, with the collection of
      that release. If a machine is lost, follow docs/add-machine.md#replace-only-a-node instead.
    quiet: true
