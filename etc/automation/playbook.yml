# Creates the cluster if necessary, and applies its configuration from the files on the control
# node. A second run changes nothing. With --check, `apply` only reviews the change.
#
#   ansible-playbook playbook.yml -e node=root@n1 -e cluster_name=prod -e files=$PWD/cluster
- name: Configure a clusterd cluster
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    clusterctl: [clusterctl, --json, --host, "{{ node }}"]
  tasks:
    - name: Create the cluster
      ansible.builtin.command:
        argv: "{{ clusterctl + ['init', cluster_name] }}"
      register: created
      changed_when: >-
        'init_done' in (created.stdout_lines[-1] | from_json).notices | map(attribute='code')
      # The daemons need a moment to find each other after they have started.
      until: created is skipped or created.rc == 0
      retries: 10
      delay: 3

    - name: Compare the configuration with the files
      ansible.builtin.command:
        argv: "{{ clusterctl + ['apply', '-f', files, '--dry-run', '--exit-code'] }}"
      check_mode: false
      register: compared
      # The exit code 5 means that they differ.
      changed_when: ansible_check_mode and compared.rc == 5
      failed_when: compared.rc not in [0, 5]

    - name: Apply the configuration
      ansible.builtin.command:
        argv: "{{ clusterctl + ['apply', '-f', files] }}"
      when: compared.rc == 5
      changed_when: true

    - name: Wait until the health is OK or a warning
      ansible.builtin.command:
        argv: "{{ clusterctl + ['health'] }}"
      register: health
      changed_when: false
      failed_when: health.rc not in [0, 1]
      until: health is skipped or health.rc in [0, 1]
      retries: 60
      delay: 3
