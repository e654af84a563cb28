---
- name: Ask for the installed version
  ansible.builtin.command: kingbus version --json
  register: kb_version
  changed_when: false

- name: Require 0.9.0 or later
  ansible.builtin.assert:
    that: (kb_version.stdout | from_json).data_format >= 11
    fail_msg: >-
      This playbook needs kingbus 0.9.0 or later on each machine. First upgrade to 0.9.0, with the collection of that
      release. If a machine is lost, follow docs/add-machine.md#replace-only-a-node instead.
    quiet: true
