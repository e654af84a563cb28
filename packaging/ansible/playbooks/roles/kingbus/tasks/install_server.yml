---
# kb_flags are further flags. The result is kb_installed. A finished server must not prevent the repair of another.
- name: Ask whether kingbus manages the server by now
  ansible.builtin.command: kingbus server list --json
  register: kb_list
  delegate_to: "{{ kb_ask }}"
  changed_when: false

- name: Run kingbus server install
  ansible.builtin.command:
    cmd: "{{ kb_run }} --uid root --unit kingbus-restart {{ kb_install }} {{ kb_flags }}"
    stdin: "{{ kingbus_dba_password }}"
  register: kb_installed
  throttle: 1
  changed_when: kb_installed.rc == 0 and (kb_installed.stdout | from_json).changed
  failed_when: false
  no_log: true

- name: Show its error, or its warnings
  ansible.builtin.debug:
    msg: "{{ ['WARNING'] + notes if kb_installed.rc == 0 or not kb_unfinished else notes }}"
  vars:
    result: "{{ kb_installed.stdout | from_json }}"
    left: "{{ [result.next] if kb_last | default(false) and (result.pending or result.server_restart == 'needed') else [] }}"
    notes: "{{ kb_installed.stderr_lines if kb_installed.rc != 0 else result.warnings + left }}"
  when: kb_installed.rc != 0 or notes | length > 0
  failed_when: kb_installed.rc != 0 and kb_unfinished
