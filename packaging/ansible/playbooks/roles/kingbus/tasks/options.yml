---
# Only the source's machine can read its option files.
# The output can contain secrets, but the warnings and errors cannot.
- name: Read the options of the source
  ansible.builtin.command:
    cmd: kingbus server options --all --show-secrets --user {{ kingbus_dba_user }} --password-file -
    stdin: "{{ kingbus_dba_password }}"
  register: kb_options
  delegate_to: "{{ kb_source }}"
  changed_when: false
  failed_when: false
  no_log: true

- name: Report an error, or the options that are not copied
  ansible.builtin.debug:
    msg: "{{ kb_options.stderr_lines }}"
  when: kb_options.rc != 0 or kb_options.stderr | length > 0
  failed_when: kb_options.rc != 0

- name: Bring them to this machine
  ansible.builtin.copy: {content: "{{ kb_options.stdout }}\n", dest: "{{ kb_options_file }}", mode: "0600"}
  no_log: true
  diff: false

- name: Configure the server for the copy
  ansible.builtin.import_tasks: install_server.yml
  vars:
    kb_flags: --no-handover --restart-node --before-copy --options {{ kb_options_file }}
