---
# During a copy, the server is down, and the marker has its description.
- name: Inspect the server
  ansible.builtin.import_tasks: sql.yml
  vars:
    kb_statements: "{{ lookup('ansible.builtin.template', 'server.sql.j2') }}"
    kb_script: |
      sql && exec rm -f {{ kb_copy_marker }}
      ! pidof -q mysqld mariadbd && cat {{ kb_copy_marker }} 2>/dev/null

- name: Note the server
  ansible.builtin.set_fact:
    kb_server: "{{ found | combine({'channels': kb_queried.stdout_lines | length > 1}) }}"
    kb_address: "{{ kb_host }}:{{ found.port }}"
    kb_copy: "{{ inventory_hostname not in kb_managed + [kb_source] and (named or unused) }}"
  vars:
    found: "{{ kb_queried.stdout_lines[0] | from_json }}"
    names: "{{ kingbus_overwrite.split(',') if kingbus_overwrite is string else kingbus_overwrite }}"
    named: "{{ inventory_hostname in names }}"
    unused: "{{ found.empty | bool and kb_queried.stdout_lines | length == 1 }}"
