---
- name: Ask the cluster
  ansible.builtin.import_tasks: survey.yml

- name: Check the version
  ansible.builtin.import_tasks: current.yml

- name: Require a lost machine, and a cluster that works without it
  ansible.builtin.assert:
    that:
      - not kb_new and kingbus_lost | length > 0 and kb_source not in kb_silent
      - kingbus_lost in kb_nodes or kingbus_lost not in kb_status.cluster.members | selectattr('up') | map(attribute='name')
    fail_msg: >-
      Name a machine that is down with -e kingbus_lost=NAME. The cluster must run, and its source must answer.
      Otherwise, first follow docs/outage.md.
    quiet: true
  run_once: true

- name: Inspect the new server
  ansible.builtin.include_tasks: inspect.yml
  when: inventory_hostname == kingbus_lost and kingbus_lost in kb_silent and kb_is_server

# A repeated run finds the new server and the new node, and removes neither.
- name: Remove what is lost
  when: inventory_hostname == kb_ask
  block:
    - name: Remove the lost server
      ansible.builtin.command: kingbus server remove {{ kingbus_lost | quote }}
      when: kingbus_lost in kb_silent and hostvars[kingbus_lost].kb_server.empty | default(true) | bool
      changed_when: true

    - name: Remove the lost node
      ansible.builtin.command: kingbus node remove {{ kingbus_lost | quote }}
      when:
        - kingbus_lost in kb_status.cluster.members | rejectattr('up') | map(attribute='name')
        - hostvars[kingbus_lost].kb_node.setup | default('none') == 'none'
      changed_when: true
