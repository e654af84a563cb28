---
# Names with kb_ are internal. survey.yml and inspect.yml set the others.
kb_nodes: "{{ groups.kingbus_nodes | default([]) }}"
kb_servers: "{{ groups.kingbus_servers | default([]) }}"
kb_is_node: "{{ 'kingbus_nodes' in group_names }}"
kb_is_server: "{{ 'kingbus_servers' in group_names }}"
# Ansible would look for a relative path in the collection.
kb_package: "{{ (kingbus_package or undef('Set kingbus_package to the .deb of kingbus.')) | expanduser | realpath }}"
kb_retries: "{{ kingbus_wait_seconds | int // 3 + 1 }}"
kb_archive_dir: "{{ kingbus_archive | urlsplit('path') | urldecode if kingbus_archive is match('file:') else '' }}"
kb_urls: "{{ {'notify': kingbus_notify_url, 'heartbeat': kingbus_heartbeat_url} | dict2items | selectattr('value') }}"
kb_compare_marker: /etc/kingbus/uncompared-server
kb_difference_codes: [other_settings, lower_limits, other_variables, other_installed]
kb_unfinished_servers: "{{ kb_servers | zip(kb_servers | map('extract', hostvars, 'kb_unfinished')) | selectattr(1) | map('first') | list }}"
kb_options_file: /etc/kingbus/source-options.cnf # only until the copy
kb_copy_marker: /etc/kingbus/unfinished-copy
# The flags override /root/.my.cnf, which may name another server. A server can ignore the character set of a login.
kb_sql_flags: >-
  --host=localhost --protocol=socket --skip-force --batch --raw --skip-column-names
  --default-character-set=utf8mb4 --init-command="SET NAMES utf8mb4"
kb_sql: sh -c 'exec "$(command -v mariadb || echo mysql)" {{ kb_sql_flags }}'
kb_start_config: /etc/mysql/mariadb.conf.d/zz-kingbus-start.cnf
kb_listed: "{{ (kb_list.stdout | default('[]') | from_json or []) | selectattr('name', 'eq', inventory_hostname) | list }}"
kb_install: >-
  kingbus server install --json --unit {{ kingbus_unit | quote }} {{ '--name ' ~ inventory_hostname if kb_listed else '' }}
  {{ '' if kb_is_node else '--no-handover' }}
  --bind-address {{ kingbus_bind_address | quote }} --user {{ kingbus_dba_user }} --password-file -
kb_node_flags: >-
  --node-name {{ inventory_hostname }} --host {{ kb_host }}
  {{ '' if kingbus_node_options | select('match', '--primary-listen') | list else '--primary-listen 0.0.0.0:' ~ kingbus_port }}
  {{ kingbus_node_options | map('quote') | join(' ') }}

# systemd reads the login of a bucket from a file. Ansible's `environment` would put it on a command line.
# A unit also runs to its end if Ansible is interrupted.
kb_run: >-
  systemd-run --quiet --wait --pipe --collect -p LimitNOFILE=524288
  {{ '-p SupplementaryGroups=kingbus-archive' if kb_archive_dir else '' }}
kb_probe: >-
  {{ kb_run }} -p User=kingbus -p EnvironmentFile=-/etc/kingbus/environment
  kingbus archive probe {{ kingbus_archive | quote }}
kb_backup_run: "{{ kb_run }} -p EnvironmentFile=/etc/kingbus-backup/backup.env"
