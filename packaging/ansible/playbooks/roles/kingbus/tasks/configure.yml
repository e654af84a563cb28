---
# The cluster has neither a source nor a managed server, so it cannot have promoted another server.
- name: Let a server commit again that waits in vain for kingbus
  ansible.builtin.import_tasks: sql.yml
  vars:
    kb_statements: >-
      SET GLOBAL rpl_semi_sync_master_enabled = OFF; {{ 'SET GLOBAL read_only = OFF;' if inventory_hostname == kb_source else '' }}
    kb_script: sql && mv {{ kb_start_config }} {{ kb_start_config | splitext | first }}.pending
  when: kb_stranded

- name: Create the administrator
  ansible.builtin.command:
    cmd: "{{ kb_sql }}"
    stdin: "{{ lookup('ansible.builtin.template', 'dba.sql.j2') }}"
  register: kb_created
  when: not kb_server.dba and not kb_copy
  changed_when: true
  failed_when: false
  no_log: true

- name: Report a refused administrator # the client's own message can contain the password
  ansible.builtin.fail:
    msg: >-
      Creating {{ kingbus_dba_user }} has failed with {{ kb_created.stderr | regex_search('ERROR [0-9]+') }}.
      Create the account by hand, as in docs/production.md#prepare-the-servers.
  when: kb_created.rc | default(0) != 0

# Another version would upgrade the server, too, and restart it.
- name: Install mariadb-backup # noqa: command-instead-of-module
  ansible.builtin.shell:
    cmd: |
      version=$(dpkg-query -Wf '${Version}' mariadb-server)
      apt-get install --yes --no-remove "mariadb-backup=$version" && exit
      echo "The backups need mariadb-backup $version, the version of this server. If your mirror no longer has it," \
        "install it from the archive of your distribution, or first upgrade MariaDB on all servers, which" \
        "restarts them. Then run the playbook again." >&2
      exit 1
    creates: /usr/bin/mariadb-backup
  environment: {DEBIAN_FRONTEND: noninteractive, NEEDRESTART_SUSPEND: "1"}
  when: kb_server.mariadb | bool
