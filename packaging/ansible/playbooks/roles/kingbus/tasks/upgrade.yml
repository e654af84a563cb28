---
- name: Require the goals
  ansible.builtin.import_tasks: goals.yml

- name: Wait for a quiet moment
  ansible.builtin.import_tasks: idle.yml

- name: Begin the maintenance
  ansible.builtin.command: timeout {{ kingbus_wait_seconds }} kingbus maintenance
  when: kb_is_node and kb_status.cluster.format >= 13
  changed_when: true

# This remains for a server without a node, and for a cluster that holds an earlier data format.
- name: Move the source away
  when: kb_is_server
  delegate_to: "{{ kb_ask }}"
  vars:
    listed: "{{ kb_list.stdout | from_json }}"
    able: "{{ listed | rejectattr('source') | selectattr('state', 'defined') | rejectattr('obstacle', 'defined') }}"
    ranked: "{{ able | map(attribute='priority', default=50) | map('int') | zip(able | map(attribute='name')) }}"
  block:
    - name: Ask who the source is now
      ansible.builtin.command: kingbus server list --json
      register: kb_list
      until: kb_list.rc == 0 and able | length > 0
      retries: "{{ kb_retries }}"
      delay: 3
      changed_when: false

    - name: Switch over
      ansible.builtin.command: kingbus source switch {{ ranked | max | last | quote }}
      when: inventory_hostname in listed | selectattr('source') | map(attribute='name')
      changed_when: true

- name: Upgrade
  when: kb_upgrades
  block:
    - name: Remember the reboot, in case this run is interrupted
      ansible.builtin.copy: {content: "", dest: /run/reboot-required, mode: "0644", force: false}
      when: kingbus_reboot != 'never'

    - name: Hold the data format, so that the upgrade can be taken back
      ansible.builtin.lineinfile:
        path: /etc/kingbus/environment
        regexp: ^HOLD_DATA_FORMAT=
        line: HOLD_DATA_FORMAT={{ kb_status.cluster.format }}
        create: true
        mode: "0600"
      when: kb_is_node and kb_pending.stdout_lines | select('match', 'Inst kingbus( |$)') | length > 0
      diff: false

    - name: Upgrade the packages
      ansible.builtin.apt: {upgrade: safe, force_apt_get: true}

    - name: Upgrade kingbus
      ansible.builtin.apt: {deb: /var/cache/kingbus.deb}
      when: "'Inst kingbus' in kb_pending.stdout_lines"

- name: Reboot
  ansible.builtin.reboot: {reboot_timeout: 1800}
  when: kingbus_reboot != 'never'

- name: Wait for the node
  ansible.builtin.import_tasks: ready.yml

- name: Wait until the server replicates
  ansible.builtin.command: kingbus server list --json
  register: kb_list
  delegate_to: "{{ kb_ask }}"
  vars:
    server: "{{ kb_list.stdout | from_json | selectattr('name', 'eq', inventory_hostname) | first }}"
  until: kb_list.rc == 0 and server.state.replicating | default(false)
  retries: "{{ kb_retries }}"
  delay: 3
  when: kb_is_server
  changed_when: false

- name: End the maintenance
  ansible.builtin.command: timeout {{ kingbus_wait_seconds }} kingbus maintenance --end
  when: kb_is_node and kb_status.cluster.format >= 13
  changed_when: true

- name: Wait for the goals again
  ansible.builtin.import_tasks: goals.yml
