---
# From 0.10.0 on, a node serves only in a cluster with data format 11 or later. A node that waits to be added has 0.
- name: Require a data format that the package can write
  vars:
    asked: "{{ ansible_play_hosts_all | map('extract', hostvars, ['kb_instances', 'stdout']) | select('defined') }}"
    nodes: "{{ asked | select | map('from_json') | flatten | selectattr('status.cluster.format', 'defined') }}"
    older: "{{ nodes | map(attribute='status.cluster.format') | select('in', range(1, 11)) | list }}"
  when: older | length > 0
  block:
    - name: Read the version of the package
      ansible.builtin.command: dpkg-deb --field /var/cache/kingbus.deb Version
      register: kb_offered
      changed_when: false

    - name: Refuse the package
      ansible.builtin.fail:
        msg: >-
          The cluster has data format {{ older | min }}, but kingbus {{ kb_offered.stdout }} needs 11. Upgrade all nodes
          to 0.9.0 if they are older, run `kingbus upgrade finish`, and then repeat this playbook. kingbus was not
          installed.
      when: kb_offered.stdout is version('0.10', '>=')
