---
# Only a server whose setup is unfinished can fail here. For the others, the final check shows a warning.
- name: Look for differences between the servers
  ansible.builtin.import_tasks: differences.yml
  vars:
    kb_among: "{{ kb_servers if kb_source in kb_unfinished_servers else kb_unfinished_servers }}"

- name: List the accepted findings
  ansible.builtin.command: kingbus finding list --json
  register: kb_accepted
  delegate_to: "{{ kb_ask }}"
  run_once: true
  changed_when: false

- name: Require that each replica behaves like the source
  ansible.builtin.fail:
    msg: "{{ [danger] + differences | kb_describe + [advice] + differences | kb_accept_commands }}"
  when: differences | length > 0
  run_once: true
  vars:
    # At the end of the run, check.yml accepts each code of kingbus_accept that has no acceptance yet.
    promised: "{{ kingbus_accept | difference((kb_accepted.stdout | from_json or []) | map(attribute='id')) }}"
    differences: "{{ kb_differences | rejectattr('id', 'in', promised) | list }}"
    danger: >-
      A replica would treat applications differently from the source. kingbus already manages it, so a crash of
      {{ kb_source }} would promote it with these differences:
    advice: >-
      The setup has stopped before it installs the handover and the nightly backup. Run
      `kingbus server options --all --show-secrets` on {{ kb_source }}, give its output to
      `kingbus server install --options - --restart --no-handover` on the replica, and run the playbook again.
      If the differences are intended, run this on a node instead:
