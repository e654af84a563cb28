---
- name: Wait for the copy of an interrupted run
  ansible.builtin.shell: while systemctl is-active --quiet kingbus-copy; do sleep 1; done
  changed_when: false
  when: inventory_hostname not in kb_managed and not kb_new

- name: Inspect the server
  ansible.builtin.import_tasks: inspect.yml

- name: Look for the signs of an interrupted run
  ansible.builtin.shell: ls {{ kb_compare_marker }} {{ kb_start_config }} 2>/dev/null || true
  register: kb_files
  changed_when: false

# A server is stranded if it waits for a cluster that does not know it, as when a site begins a new cluster.
- name: Note whether its setup is unfinished
  ansible.builtin.set_fact:
    kb_unfinished: "{{ inventory_hostname not in kb_managed or kb_compare_marker in kb_files.stdout_lines }}"
    kb_stranded: >-
      {{ (inventory_hostname == kb_source or kb_server.channels) and kb_start_config in kb_files.stdout_lines
      and not kb_managed and kb_status.source.address is not defined }}

- name: Ask what the server needs
  ansible.builtin.command:
    cmd: "{{ kb_install }} --dry-run {{ '--before-copy' if kb_copy else '' }}"
    stdin: "{{ kingbus_dba_password }}"
  register: kb_needs
  when: kb_unfinished and kb_node.setup not in ['init', 'join'] # such a node may not run yet
  changed_when: false
  failed_when: false
  no_log: true

- name: Refuse what could do harm
  ansible.builtin.fail:
    msg: "{{ refusal }}"
  when: refusal | length > 0
  vars:
    refusal: "{{ (lookup('ansible.builtin.template', 'refusal.j2') or '').split() | join(' ') }}"
