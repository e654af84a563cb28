---
- name: Read the key of the archive
  ansible.builtin.slurp: {src: /etc/kingbus/keys/archive.key}
  register: kb_key
  delegate_to: "{{ kb_ask }}"
  run_once: true
  no_log: true

- name: Save the key on the controller
  ansible.builtin.copy:
    content: "{{ kb_key.content | b64decode }}"
    dest: "{{ kingbus_key_file | expanduser | realpath }}"
    mode: "0600"
    force: false
  vars: {ansible_become: false}
  delegate_to: localhost
  run_once: true
  no_log: true
  diff: false

- name: Compare the saved key
  ansible.builtin.assert:
    that: kb_key.content | b64decode | trim in lookup('ansible.builtin.file', kingbus_key_file | expanduser | realpath)
    fail_msg: "{{ kingbus_key_file }} lacks the key of this cluster. Keep that file, and set another kingbus_key_file."
    quiet: true
  run_once: true

# Each machine keeps this password, so that any of them can be lost.
- name: Read the password for backups
  ansible.builtin.slurp: {src: /etc/kingbus-backup/backup.pw}
  register: kb_stored
  failed_when: false
  no_log: true

- name: Store the password for backups
  when: kb_stored.content is not defined
  block:
    - name: Create the directory for the settings of backups
      ansible.builtin.file:
        path: /etc/kingbus-backup
        state: directory
        group: "{{ 'mysql' if kb_is_server else 'root' }}"
        mode: "0750"

    - name: Write the password for backups
      ansible.builtin.copy:
        content: "{{ stored[0].content | b64decode if stored else derived }}"
        dest: /etc/kingbus-backup/backup.pw
        owner: "{{ 'mysql' if kb_is_server else 'root' }}"
        mode: "0400"
        force: false
      vars:
        stored: "{{ ansible_play_hosts | map('extract', hostvars, 'kb_stored') | selectattr('content', 'defined') }}"
        # The key reads all backups anyway. The saved file also gives the same password after a disaster.
        saved: "{{ lookup('ansible.builtin.file', kingbus_key_file | expanduser | realpath, rstrip=false) }}"
        derived: "Kb1-{{ (('backup' + saved | b64encode) | hash('sha256'))[:28] }}"
      no_log: true
      diff: false
