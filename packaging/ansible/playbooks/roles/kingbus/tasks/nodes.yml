---
- name: Require the archive of the cluster
  ansible.builtin.assert:
    that: not kb_status or (kb_status.archive.url | default('')).split('?')[0].rstrip('/') == wanted
    fail_msg: The cluster has the archive {{ kb_status.archive.url | default('none') }}. Correct kingbus_archive.
    quiet: true
  vars:
    wanted: "{{ kingbus_archive.split('?')[0].rstrip('/') }}"
  run_once: true

# The module would change the id of an existing group.
- name: Create the group of the archive's directory
  ansible.builtin.shell: getent group kingbus-archive || groupadd --gid {{ kingbus_archive_gid | int }} kingbus-archive
  register: kb_group
  when: kb_archive_dir | length > 0
  changed_when: not kb_group.stdout

- name: Add kingbus to that group
  ansible.builtin.user: {name: kingbus, groups: kingbus-archive, append: true, create_home: false}
  when: kb_archive_dir | length > 0 and kb_node.setup == 'none'

- name: Write the addresses for notifications
  ansible.builtin.copy:
    content: "{{ item.value }}\n"
    dest: /etc/kingbus/{{ item.key }}-url
    owner: kingbus
    mode: "0600"
  loop: "{{ kb_urls }}"
  when: kb_is_node
  no_log: true
  diff: false

- name: Write the environment of the node
  ansible.builtin.blockinfile:
    path: /etc/kingbus/environment
    block: |
      {{ lookup('ansible.builtin.template', 'environment.j2') or '' }}
      {% for url in kb_urls %}
      KINGBUS_{{ url.key | upper }}_URL_FILE=/etc/kingbus/{{ url.key }}-url
      {% endfor %}
    create: true
    mode: "0600"
  when: kingbus_environment | length + kb_urls | length > 0
  no_log: true
  diff: false

- name: Check the archive of a new cluster
  ansible.builtin.include_tasks: probe.yml
  when: kb_new

- name: Begin the cluster
  ansible.builtin.command: >-
    kingbus init --production --archive {{ kingbus_archive | quote }}
    --primary-networks {{ [networks] | flatten | join(',') | quote }}
    {{ kb_node_flags }} {{ kingbus_init_options | map('quote') | join(' ') }} --json
  vars:
    networks: "{{ ({} | combine(kingbus_settings))['primary-networks'] | default('') }}"
  when: (kb_new and inventory_hostname == kb_ask) or kb_node.setup == 'init'
  changed_when: true

- name: Add the other nodes
  ansible.builtin.include_tasks: join.yml
  when: kb_is_node and inventory_hostname != kb_ask and kb_node.setup in ['none', 'join']

- name: Restart each node that is older than its environment
  ansible.builtin.shell: |
    set -e
    [ -n "$(find /etc/kingbus -name environment -newermt {{ kb_node.status.started | quote }})" ] || exit 0
    timeout 30 sh -c 'until kingbus instances --can-stop kingbus; do sleep 1; done'
    systemctl restart kingbus
    timeout {{ kingbus_wait_seconds }} sh -c 'until kingbus health --ready; do sleep 1; done'
  register: kb_restarted
  throttle: 1
  when: kb_node.status is defined and kingbus_environment | length + kb_urls | length > 0
  changed_when: kb_restarted.stdout | length > 0

- name: Change the settings of the cluster
  ansible.builtin.command: >-
    kingbus config set --json
    {% for name, value in settings.items() %}
    {{ (name ~ '=' ~ [value] | flatten(skip_nulls=false) | join(',')) | quote }}
    {% endfor %}
  vars:
    # init has chosen these, unless the cluster was begun by hand.
    first: {rejoin: rewind, failover-limit: 3, inject-empty: "true"}
    settings: "{{ ({} if kb_managed or kb_new else first) | combine(kingbus_settings) }}"
  register: kb_set
  when: inventory_hostname == kb_ask and settings | length > 0
  changed_when: kb_set.rc == 0 and (kb_set.stdout | from_json).changed

- name: Show the warnings about the settings
  ansible.builtin.debug:
    msg: "{{ kb_set.stderr_lines }}"
  when: kb_set.stderr | default('') | length > 0
