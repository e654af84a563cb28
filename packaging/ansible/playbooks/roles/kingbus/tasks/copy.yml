---
- name: Provide a backup that reaches the present
  when: inventory_hostname == kb_source
  block:
    - name: Look for a backup
      ansible.builtin.command: "{{ kb_backup_run }} kingbus backup list --json"
      register: kb_backups
      changed_when: false

    # prepare recognizes a copy by its GTIDs, and an idle source may have none yet.
    - name: Log a transaction, and make a backup of the source
      vars:
        summary: "{{ (kb_backups.stdout | from_json).summary }}"
      when: summary.ranges is not defined or summary.limit is defined
      block:
        - name: Log a transaction
          ansible.builtin.import_tasks: sql.yml
          vars:
            kb_statements: SET SESSION TRANSACTION READ WRITE; ANALYZE TABLE mysql.help_category;
            kb_script: sql

        - name: Make a backup of the source
          ansible.builtin.command: >-
            {{ kb_backup_run }} -p User=mysql
            kingbus backup create --from {{ kb_address }} --password-file /etc/kingbus-backup/backup.pw
          changed_when: true

- name: Inspect the server again, because a backup can take hours
  ansible.builtin.include_tasks: inspect.yml
  when: kb_copy

- name: Give the options of the source to the copy
  ansible.builtin.include_tasks: options.yml
  when: kb_copy

# One unit runs all steps, so they continue if Ansible is interrupted.
- name: Move the files of the server aside, and restore the backup
  ansible.builtin.command:
    cmd: "{{ kb_backup_run }} --unit kingbus-copy sh -e"
    stdin: "{{ lookup('ansible.builtin.template', 'copy.sh.j2') }}"
  when: kb_copy
  changed_when: true
