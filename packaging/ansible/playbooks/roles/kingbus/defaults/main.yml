---
# Required: the .deb on the controller, the URL of the archive, and the password of kingbus_dba_user.
kingbus_package: ""
kingbus_archive: ""
kingbus_dba_password: ""

# Give these with -e, for one run.
kingbus_first_source: "" # ignored once the cluster has a source
kingbus_restart_source: false
kingbus_confirm_gtids: false
kingbus_overwrite: "" # servers whose data a copy may replace, with commas; ignored for managed servers
kingbus_lost: "" # for replace
kingbus_reboot: auto # for patch: always, never, or auto for after an upgrade

# These apply only to a new node, or to a new cluster. Each host can also have kingbus_host, the name or
# address at which the others reach it. Its default is the name in the inventory.
kingbus_port: 6446 # of primary-listen; HAProxy uses it in each run
kingbus_node_options: [] # flags for init and join, such as --data-dir=/mnt/kingbus
kingbus_init_options: [] # flags for init, such as --reads
kingbus_full_row_metadata: true # binlog_row_metadata=FULL, which stops Maxwell 1.22
kingbus_archive_gid: 2500
kingbus_bind_address: 0.0.0.0 # for a server that listens only on a loopback address

kingbus_settings: {} # for `kingbus config set`; a new cluster needs primary-networks
kingbus_accept: [] # for `kingbus finding accept`
kingbus_environment: {} # for the nodes and the backups, such as AWS_ACCESS_KEY_ID
kingbus_notify_url: ""
kingbus_heartbeat_url: ""
kingbus_key_file: "{{ inventory_dir }}/archive.key"
kingbus_dba_user: kingbus_dba
kingbus_prepare_options: [] # flags for `kingbus server prepare`, such as --ignore-client=cdc
kingbus_unit: "{{ 'mariadb' if kb_server.mariadb else 'mysql' }}"
kingbus_haproxy_bind: 127.0.0.1:3306
kingbus_near_node: "{{ inventory_hostname }}" # HAProxy prefers this node
kingbus_goals: no-loss,failover,recovery
kingbus_wait_seconds: 300 # for the goals
