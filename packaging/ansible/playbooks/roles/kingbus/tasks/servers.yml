---
- name: Give the key to the backups
  ansible.builtin.copy:
    content: "{{ kb_key.content | b64decode }}"
    dest: /etc/kingbus-backup/archive.key
    owner: mysql
    mode: "0400"
    force: false
  no_log: true
  diff: false

# `backup schedule` keeps an existing file, but each run must apply the inventory.
- name: Write the settings of the backups
  ansible.builtin.blockinfile:
    path: /etc/kingbus-backup/backup.env
    block: "{{ lookup('ansible.builtin.template', 'backup.env.j2') }}"
    insertbefore: BOF # the operator's own lines override the block
    create: true
    mode: "0600"
  no_log: true
  diff: false

- name: Note that the setup of a new server has begun
  ansible.builtin.copy: {content: "", dest: "{{ kb_compare_marker }}", mode: "0644"}
  when: inventory_hostname not in kb_managed

- name: Give each new server its administrator and its tools
  ansible.builtin.include_tasks: configure.yml
  when: inventory_hostname not in kb_managed

- name: Configure the servers that keep their data
  ansible.builtin.import_tasks: restart.yml
  vars:
    kb_due: "{{ kb_unfinished and not kb_copy }}"
    kb_more_flags: ""

- name: Note what is left after the first prepare
  ansible.builtin.set_fact:
    kb_halfway: "{{ kb_unfinished and not kb_copy and (kb_installed.stdout | from_json).pending }}"

- name: Set up the replication
  vars:
    kb_copies: "{{ kb_servers | map('extract', hostvars, 'kb_copy') | list }}"
    kb_more: "{{ kb_copies is any or kb_servers | map('extract', hostvars, 'kb_halfway') is any }}"
  block:
    - name: Prepare the servers that keep their data
      ansible.builtin.include_tasks: prepare.yml
      vars:
        kb_prepared: "{{ kb_servers | zip(kb_copies) | rejectattr(1) | map('first') }}"
        kb_again: "{{ kb_more }}"
      when: inventory_hostname == kb_source

    - name: Require that kingbus follows the source, and can acknowledge its commits
      ansible.builtin.command: kingbus source show --json
      register: kb_followed
      delegate_to: "{{ kb_ask }}"
      vars:
        source: "{{ (kb_followed.stdout | from_json).link }}"
      until: kb_followed.rc == 0 and (source.leader_semi_sync | default(source.semi_sync)).code in ['waiting', 'disabled']
      retries: "{{ kb_retries }}"
      delay: 3
      when: kb_halfway and inventory_hostname == kb_source
      changed_when: false

    - name: Make each MariaDB wait for kingbus after a start, now that kingbus manages it
      ansible.builtin.import_tasks: restart.yml
      vars:
        kb_due: "{{ kb_halfway }}"
        # This flag counts only on a machine without a node.
        kb_more_flags: "{{ '--followed' if kb_listed | rejectattr('unguarded', 'defined') | list else '' }}"

    - name: Copy the data to the other servers
      ansible.builtin.include_tasks: copy.yml
      when: kb_copies is any

    - name: Prepare all servers
      ansible.builtin.include_tasks: prepare.yml
      vars:
        kb_prepared: "{{ kb_servers }}"
      when: inventory_hostname == kb_source and kb_more

- name: Compare the settings of the servers
  ansible.builtin.include_tasks: compare.yml
  when: kb_unfinished_servers | length > 0

# A finished server keeps its files, so its node gets no memory limit.
- name: Add the handover, and whatever else is missing
  ansible.builtin.include_tasks: install_server.yml
  vars:
    kb_flags: --memory-limit none
    kb_last: true

# `kingbus server install` does this on a machine with a node.
- name: Let a server without a node verify the nodes
  when: not kb_is_node and (kb_version.stdout | from_json).data_format >= 12
  block:
    - name: Read the CA of the cluster
      ansible.builtin.slurp: {src: /etc/kingbus/keys/ca.pem}
      register: kb_ca
      delegate_to: "{{ kb_ask }}"

    - name: Copy the CA
      ansible.builtin.copy:
        content: "{{ kb_ca.content | b64decode }}"
        dest: /etc/mysql/kingbus-cluster-ca.pem
        mode: "0644"

    - name: Tell the cluster
      ansible.builtin.command: >-
        kingbus server change {{ inventory_hostname }} --cluster-ca /etc/mysql/kingbus-cluster-ca.pem
      delegate_to: "{{ kb_ask }}"
      throttle: 1
      changed_when: false

- name: Ask whether the site compares its servers each week # noqa: command-instead-of-module
  ansible.builtin.command: systemctl is-enabled kingbus-compare.service
  register: kb_weekly
  changed_when: false
  failed_when: false

# The comparison reads all tables, so an existing site does not get it unasked.
- name: Schedule the backups
  ansible.builtin.command: >-
    kingbus backup schedule --json --archive {{ kingbus_archive | quote }}
    --archive-identity-file /etc/kingbus-backup/archive.key {{ '--compare' if compares else '--compare=false' }}
  vars:
    compares: >-
      {{ kb_is_node and kb_unfinished
      and (kb_source in kb_unfinished_servers or 0 in kb_servers | map('extract', hostvars, ['kb_weekly', 'rc'])) }}
  register: kb_scheduled
  changed_when: kb_scheduled.rc == 0 and (kb_scheduled.stdout | from_json).changed

- name: Note that the setup of the server is finished
  ansible.builtin.file: {path: "{{ kb_compare_marker }}", state: absent}

- name: Run the nightly backup once, on a replica
  when: inventory_hostname == kb_servers | reject('eq', kb_source) | first
  block:
    - name: List the backups
      ansible.builtin.command: "{{ kb_backup_run }} kingbus backup list --json"
      register: kb_backups
      changed_when: false

    - name: Make and test a backup
      ansible.builtin.systemd: {name: kingbus-backup.service, state: restarted}
      when: (kb_backups.stdout | from_json).summary.proven is not defined
