---
- name: Ask each machine for its node
  ansible.builtin.shell: if command -v kingbus >/dev/null; then kingbus instances --json; fi
  register: kb_instances
  changed_when: false

- name: Require all machines
  ansible.builtin.assert:
    that:
      - kb_nodes | length >= 3 and kb_servers | length >= 2
      - (kb_nodes + kb_servers) is subset(ansible_play_hosts)
      - not ansible_check_mode
    fail_msg: >-
      The playbook needs at least three kingbus_nodes and two kingbus_servers, and all must answer.
      Give neither --limit nor --check.
    quiet: true
  run_once: true

- name: Refuse to begin a cluster with a name that may be misspelt
  ansible.builtin.fail:
    msg: "{{ similar | join(' ') }} If a name is your own, choose a less similar one. Nothing was changed."
  when: kb_may_begin | default(false) and similar | length > 0 and setups | reject('eq', 'none') | list | length == 0
  vars:
    similar: "{{ groups.all | map('extract', hostvars, 'kb_similar') | select('defined') | flatten | unique }}"
    outputs: "{{ ansible_play_hosts | map('extract', hostvars, ['kb_instances', 'stdout']) | select | list }}"
    setups: "{{ outputs | map('from_json') | flatten | map(attribute='setup', default='done') | list }}"
  run_once: true

- name: Refuse to begin a cluster whose port would admit nobody
  ansible.builtin.fail:
    msg: >-
      A new cluster needs the networks of your applications, like kingbus_settings: {primary-networks: 10.0.1.0/24}.
      To admit everybody, give [0.0.0.0/0, "::/0"]. Nothing was changed.
  when:
    - kb_may_begin | default(false) and setups | reject('eq', 'none') | list | length == 0
    - ({} | combine(settings))['primary-networks'] | default('', true) == ''
    - ('--primary-networks' not in options | join(' '))
  vars:
    settings: "{{ hostvars[kb_nodes[0]].kingbus_settings | default(kingbus_settings) or {} }}"
    options: "{{ hostvars[kb_nodes[0]].kingbus_init_options | default(kingbus_init_options) or [] }}"
    outputs: "{{ ansible_play_hosts | map('extract', hostvars, ['kb_instances', 'stdout']) | select | list }}"
    setups: "{{ outputs | map('from_json') | flatten | map(attribute='setup', default='done') | list }}"
  run_once: true

- name: Install kingbus where it is missing
  ansible.builtin.include_tasks: install.yml
  when: kb_instances.stdout in ['', '[]']

- name: Note the node
  ansible.builtin.set_fact:
    kb_host: "{{ kingbus_host | default(inventory_hostname) }}"
    kb_node: "{{ {'host': inventory_hostname, 'setup': 'done'} | combine(found) }}"
  vars:
    found: "{{ kb_instances.stdout | from_json | selectattr('name', 'eq', 'kingbus') | first }}"

- name: Choose a node for the commands
  ansible.builtin.set_fact:
    kb_new: "{{ not used }}"
    kb_ask: "{{ (members + used) | map(attribute='host') | first | default(kb_nodes[0]) }}"
    kb_status: "{{ members[0].status | default({}) }}"
    kb_clusters: "{{ members | map(attribute='status.cluster.id') | unique }}"
  vars:
    used: "{{ ansible_play_hosts | map('extract', hostvars, 'kb_node') | rejectattr('setup', 'eq', 'none') }}"
    members: "{{ used | selectattr('status.cluster.leader', 'defined') | sort(attribute='setup') }}"
  run_once: true

- name: Require one cluster, or none
  ansible.builtin.assert:
    that: kb_new or kb_clusters | length == 1 or (not kb_clusters and hostvars[kb_ask].kb_node.setup == 'init')
    fail_msg: >-
      {{ kb_ask }} has settings or data of a node, but the machines form {{ kb_clusters | length }} clusters with a
      leader. Run `kingbus status` on each, and see docs/outage.md.
    quiet: true
  run_once: true

- name: List the managed servers
  ansible.builtin.command: kingbus server list --json
  register: kb_list
  delegate_to: "{{ kb_ask }}"
  run_once: true
  changed_when: false
  when: kb_clusters | length > 0

# The inventory names the source only while the cluster has none.
- name: Note the source
  ansible.builtin.set_fact:
    kb_managed: "{{ listed | map(attribute='name') }}"
    kb_silent: "{{ listed | rejectattr('state', 'defined') | map(attribute='name') }}"
    kb_source: "{{ (listed | selectattr('source') | map(attribute='name') + [unmanaged]) | first }}"
  vars:
    listed: "{{ kb_list.stdout | default('[]') | from_json or [] }}"
    followed: "{{ kb_status.source.address | default('') | regex_replace(':[0-9]+$', '') }}"
    names: "{{ dict(kb_servers | map('extract', hostvars, 'kb_host') | zip(kb_servers)) }}"
    unmanaged: "{{ names.get(followed, followed) if followed or listed else kingbus_first_source }}"
  run_once: true
