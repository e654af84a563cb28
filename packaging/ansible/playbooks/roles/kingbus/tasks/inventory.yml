---
# These tasks connect to no machine. Ansible ignores a name that nothing reads, and Jinja converts any value.
- name: Look for mistakes in the inventory
  ansible.builtin.set_fact:
    kb_similar: >-
      {{ kb_defined | difference(kb_required) | kb_misspelt(kb_defaults | list | difference(kb_required))
      + groups | list | kb_misspelt(kb_groups | reject('in', groups) | list) }}
    kb_mistakes: "{{ kb_read | zip(query('ansible.builtin.vars', *kb_read)) | kb_mistyped(kb_defaults) }}"
  vars:
    kb_defaults: >-
      {{ lookup('ansible.builtin.file', role_path ~ '/defaults/main.yml') | replace('{' * 2, '') | from_yaml
      | combine({'kingbus_host': ''}) }}
    kb_defined: "{{ query('ansible.builtin.varnames', '.') }}"
    kb_groups: [kingbus_nodes, kingbus_servers, kingbus_applications]
    # If one of these is misspelt, it is reported as missing. So a site may keep similar names of its own.
    kb_required: [kingbus_archive, kingbus_dba_password]
    # A value is checked only where it is used, because it can refer to a variable that only those hosts have.
    # The default of kingbus_unit depends on the server, which is not known yet.
    kb_proxy: [kingbus_haproxy_bind, kingbus_near_node]
    kb_unused: "{{ kb_proxy + ['kingbus_unit'] + ([] if kb_is_server else ['kingbus_dba_password']) }}"
    kb_used: >-
      {{ (kb_defaults | list | difference(kb_unused) if kb_is_node or kb_is_server else [])
      + (kb_proxy + ['kingbus_port'] if 'kingbus_applications' in group_names else []) }}
    kb_read: "{{ kb_used | intersect(kb_defined) | intersect(kb_only | default(kb_used)) }}"

# The name can be the site's own, and must not prevent a repair. Only the first setup refuses it, in survey.yml.
- name: Warn of names that are close to ours
  ansible.builtin.debug:
    msg: "WARNING: {{ kb_similar | join(' ') }}"
  when: kb_similar | length > 0

- name: Refuse an inventory with mistakes
  ansible.builtin.fail:
    msg: "{{ kb_mistakes | join(' ') }} Nothing was changed. docs/ansible.md explains the variables."
  when: kb_mistakes | length > 0
