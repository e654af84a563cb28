---
- name: Check the inventory
  ansible.builtin.import_playbook: validate.yml
  vars:
    kb_only: [kingbus_package, kingbus_goals, kingbus_wait_seconds] # the values to check

- name: Find the order of the machines
  hosts: kingbus_nodes:kingbus_servers
  become: true
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  tasks:
    - name: Ask the cluster
      ansible.builtin.import_role: {name: kingbus, tasks_from: survey}

    - name: Require replicas that behave like the source
      ansible.builtin.import_role: {name: kingbus, tasks_from: alike}
      when: kb_source in kb_managed

    # A replica must not be older than its source.
    - name: Put the leader and the source last
      ansible.builtin.add_host: {name: "{{ item }}", groups: kingbus_patch_order}
      loop: "{{ (last + ansible_play_hosts) | select('in', ansible_play_hosts) | unique | reverse | list }}"
      vars:
        last: ["{{ kb_source }}", "{{ kb_status.cluster.leader | default('') }}"]
      changed_when: false

- name: Patch one machine at a time
  hosts: kingbus_patch_order
  become: true
  gather_facts: false
  serial: 1
  strategy: linear
  any_errors_fatal: true
  tasks:
    - name: Patch the machine
      ansible.builtin.import_role: {name: kingbus, tasks_from: patch}
