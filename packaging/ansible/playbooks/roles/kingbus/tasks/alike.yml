---
# patch moves the source to a replica.
- name: Look for differences between the servers
  ansible.builtin.import_tasks: differences.yml
  vars:
    kb_among: "{{ kb_managed }}"

- name: Refuse to move the source to a replica that behaves differently
  ansible.builtin.fail:
    msg: "{{ [danger] + kb_differences | kb_describe + [advice] + kb_differences | kb_accept_commands }}"
  when: kb_differences | length > 0
  run_once: true
  vars:
    danger: >-
      Nothing was patched. The playbook would move the source away from {{ kb_source }}, and applications would then
      meet these differences:
    advice: >-
      Give each replica the values that {{ kb_source }} has now, in its option files, restart it, and run the playbook again.
      See "The settings of the replica" in docs/ansible.md. If the differences are intended, run this on a node instead:
