---
# The package checks the same, but only on its own machine, and only after other machines may have been changed.
- name: Require a cluster in which the package would serve
  vars:
    asked: "{{ ansible_play_hosts_all | map('extract', hostvars, ['kb_instances', 'stdout']) | select('defined') }}"
    nodes: "{{ asked | select | map('from_json') | flatten | selectattr('status.cluster.format', 'defined') }}"
    # A node that waits to be added has format 0.
    older: "{{ nodes | map(attribute='status.cluster.format') | select('in', range(1, 12)) | list }}"
    # 0.10.0 keeps the open defaults of an older cluster. An archive without a key needs no permission there.
    defaults: "{{ nodes | selectattr('status.defaults', 'defined') | map(attribute='status.defaults') | flatten }}"
    relied_on: "{{ defaults | selectattr('permitted') | list + defaults | selectattr('kind', 'eq', 'archive') | list }}"
    ways:
      link: >-
        kingbus does not verify the MySQL servers (unverified_link). Give each server a certificate that outlasts its
        restart, and run `kingbus config set source-tls=pinned`. Or, to go on without verification, run
        `kingbus config set source-tls=preferred`.
      archive: >-
        The archive has no key (plain_archive). Create one with `kingbus archive key`, name it in archive-identity-file
        of each node, and restart one node at a time. Or, to let everybody with access to the archive read all rows,
        run `kingbus config set archive-unencrypted=true`.
      port: >-
        primary-listen admits all networks (open_port). Name those of your applications with
        `kingbus config set primary-networks=NETWORKS`. Or, to admit everybody, run
        `kingbus config set primary-networks=0.0.0.0/0,::/0`.
  when: older | length > 0 or relied_on | length > 0
  block:
    - name: Read the version of the package
      ansible.builtin.command: dpkg-deb --field /var/cache/kingbus.deb Version
      register: kb_offered
      changed_when: false

    - name: Refuse an old data format
      ansible.builtin.fail:
        msg: >-
          The cluster has data format {{ older | min }}, but kingbus {{ kb_offered.stdout }} needs 12. Upgrade all nodes
          to 0.10.0 if they are older, run `kingbus upgrade finish`, and then repeat this playbook. kingbus was not
          installed.
      when: older | length > 0 and kb_offered.stdout is version('0.11', '>=')

    - name: Refuse open defaults
      ansible.builtin.fail:
        msg: >-
          The cluster relies on an open default that kingbus {{ kb_offered.stdout }} lacks.
          {{ relied_on | map(attribute='kind') | unique | map('extract', ways) | join(' ') }}
          Then repeat this playbook. kingbus was not installed.
      when: kb_offered.stdout is version('0.11', '>=')
