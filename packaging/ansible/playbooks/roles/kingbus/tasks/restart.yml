---
# The source comes last, so that an error at a replica spares it its restart.
- name: Configure the replicas
  ansible.builtin.include_tasks: install_server.yml
  vars:
    kb_flags: --no-handover --restart {{ kb_more_flags }}
  when: kb_due and inventory_hostname != kb_source

- name: Configure the source
  ansible.builtin.include_tasks: install_server.yml
  vars:
    kb_flags: --no-handover {{ '--restart' if kingbus_restart_source | bool else '--restart-node' }} {{ kb_more_flags }}
  when: kb_due and inventory_hostname == kb_source
