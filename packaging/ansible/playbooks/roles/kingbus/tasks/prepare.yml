---
# The source's host runs these tasks, for the servers in kb_prepared.
- name: Run kingbus server prepare
  ansible.builtin.command:
    cmd: >-
      kingbus server prepare --yes --json --user {{ kingbus_dba_user }} --password-file -
      --backup-password-file /etc/kingbus-backup/backup.pw {{ '--confirm-gtids' if kingbus_confirm_gtids | bool else '' }}
      {{ '--full-row-metadata' if kingbus_full_row_metadata | bool and not kb_status.source.address | default('') else '' }}
      {{ kingbus_prepare_options | map('quote') | join(' ') }}
      {% for name in ([kb_source] + kb_prepared) | unique %} {{ name }}={{ hostvars[name].kb_address }}{% endfor %}
    stdin: "{{ kingbus_dba_password }}"
  register: kb_plan
  delegate_to: "{{ kb_ask }}"
  changed_when: kb_plan.rc != 0 or (kb_plan.stdout | from_json).steps | length > 0
  failed_when: false
  no_log: true

- name: Stop with the error of prepare
  ansible.builtin.fail:
    msg: >-
      {{ kb_plan.stderr_lines | map('replace', '--confirm-gtids', '-e kingbus_confirm_gtids=true')
      | map('replace', 'with --reset-passwords', 'with --reset-passwords in kingbus_prepare_options') }}
  when: kb_plan.rc != 0

- name: Show what is left for you
  ansible.builtin.debug:
    msg: "{{ notes }}"
  vars:
    notes: "{{ (kb_plan.stdout | from_json).left + (kb_plan.stdout | from_json).warnings | default([]) }}"
  when: notes | length > 0 and not kb_again | default(false)
