---
# Sets kb_differences to the findings, not yet accepted, in which a replica of kb_among differs from the source.
# A server that cannot be read shows no differences, so this waits until all of them respond.
- name: Compare the replicas with the source
  ansible.builtin.command: kingbus check --json
  register: kb_compared
  delegate_to: "{{ kb_ask }}"
  run_once: true
  until: complete
  retries: "{{ kb_retries }}"
  delay: 3
  changed_when: false
  failed_when: not complete
  vars:
    complete: >-
      {{ kb_compared.rc in [0, 7, 8] and not kb_compared.stdout | kb_findings(['not_inspected'], kb_among + [kb_source]) }}

- name: Note the differences
  ansible.builtin.set_fact:
    kb_differences: "{{ kb_compared.stdout | kb_findings(kb_difference_codes, kb_among) }}"
  run_once: true
