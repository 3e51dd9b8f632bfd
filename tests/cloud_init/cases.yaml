# The unit tests compare clusterd with these cases, and oracle.py compares cloud-init with them.

# `config` is what clusterd generates. `gateways` has the default routes, the preferred one first.
networks:
  gateway in the subnet:
    declared:
      eth0: {bridge: br0, mac: "52:54:00:00:00:10", address: ["2001:db8::10/64", 192.0.2.10/24],
             gateway: [192.0.2.1, "2001:db8::1"], dns: 192.0.2.53}
    gateways: [[eth0, 192.0.2.1], [eth0, "2001:db8::1"]]
    config: |
      version: 2
      ethernets:
        eth0:
          match: {macaddress: "52:54:00:00:00:10"}
          set-name: eth0
          addresses: ["192.0.2.10/24", "2001:db8::10/64"]
          nameservers: {addresses: ["192.0.2.53"]}
          gateway6: "2001:db8::1"
          routes:
            - {to: "0.0.0.0/0", via: "192.0.2.1"}
  gateway outside the subnet:
    declared:
      eth0: {bridge: br0, mac: "52:54:00:00:00:10", address: [203.0.113.7/32, "2001:db8::7/128"],
             gateway: [198.51.100.254, "2001:db8:1::ff"]}
    gateways: [[eth0, 198.51.100.254], [eth0, "2001:db8:1::ff"]]
    config: |
      version: 2
      ethernets:
        eth0:
          match: {macaddress: "52:54:00:00:00:10"}
          set-name: eth0
          addresses: ["203.0.113.7/32", "2001:db8::7/128"]
          gateway4: "198.51.100.254"
          gateway6: "2001:db8:1::ff"
          routes:
            - {to: "198.51.100.254/32", via: "0.0.0.0", scope: link}
            - {to: "2001:db8:1::ff/128", via: "::"}
  link-local gateway:
    declared:
      eth0: {bridge: br0, mac: "52:54:00:00:00:10", address: "2001:db8::7/64", gateway: "fe80::1"}
    gateways: [[eth0, "fe80::1"]]
    config: |
      version: 2
      ethernets:
        eth0:
          match: {macaddress: "52:54:00:00:00:10"}
          set-name: eth0
          addresses: ["2001:db8::7/64"]
          gateway6: "fe80::1"
          routes:
            - {to: "fe80::1/128", via: "::"}
  DHCP on all interfaces:
    declared:
      eth0: {bridge: br0, mac: "52:54:00:00:00:10"}
      eth1: {bridge: br1, mac: "52:54:00:00:00:11"}
    gateways: []
    config: |
      version: 2
      ethernets:
        eth0:
          match: {macaddress: "52:54:00:00:00:10"}
          set-name: eth0
          dhcp4: true
        eth1:
          match: {macaddress: "52:54:00:00:00:11"}
          set-name: eth1
          dhcp4: true
          dhcp4-overrides: {route-metric: 2001}
  several default routes:
    declared:
      eth0: {bridge: br0, mac: "52:54:00:00:00:10"}
      eth1: {bridge: br1, mac: "52:54:00:00:00:11", address: [192.0.2.10/24, "2001:db8::10/64"],
             gateway: [192.0.2.1, "2001:db8::1"]}
      eth3: {bridge: br3, mac: "52:54:00:00:00:13", address: [203.0.113.7/32, "2001:db8:3::7/64"],
             gateway: [198.51.100.254, "fe80::1"]}
    gateways: [[eth1, 192.0.2.1], [eth1, "2001:db8::1"], [eth3, 198.51.100.254], [eth3, "fe80::1"]]
    config: |
      version: 2
      ethernets:
        eth0:
          match: {macaddress: "52:54:00:00:00:10"}
          set-name: eth0
          dhcp4: true
          dhcp4-overrides: {route-metric: 2002}
        eth1:
          match: {macaddress: "52:54:00:00:00:11"}
          set-name: eth1
          addresses: ["192.0.2.10/24", "2001:db8::10/64"]
          gateway6: "2001:db8::1"
          routes:
            - {to: "0.0.0.0/0", via: "192.0.2.1"}
        eth3:
          match: {macaddress: "52:54:00:00:00:13"}
          set-name: eth3
          addresses: ["203.0.113.7/32", "2001:db8:3::7/64"]
          routes:
            - {to: "198.51.100.254/32", via: "0.0.0.0", scope: link}
            - {to: "0.0.0.0/0", via: "198.51.100.254", metric: 2001}
            - {to: "fe80::1/128", via: "::"}
            - {to: "::/0", via: "fe80::1", metric: 2001}

# `problem` is the notice of clusterd. With it, cloud-init ignores the text or a part of it.
user_data:
  - {text: "#cloud-config\ntimezone: UTC\n"}
  - {text: "\n  #Cloud-Config\ntimezone: UTC"}
  - {text: "#cloud-config\n---\ntimezone: UTC\n...\n"}
  - {text: "#cloud-config\ntimezone: UTC\nwrite_files: [{path: /a, content: !!binary aGk=}]\n"}
  - {text: "#cloud-config\nx: &a {timezone: UTC}\ny: &b {z: 1}\n<<: *a\n<<: *b\n"}
  - {text: "#cloud-config\ntimezone: UTC\nruncmd:\n- echo \"a\" > /b\n- [curl, 'http://a/?b']\n"}
  - {text: "#cloud-config\n#\ta\ntimezone: UTC\nb: \"\t\"\nc: |\n  all:\n  \ttrue\n"}
  - {text: "#!/bin/sh\ntrue\n"}
  - {text: "#cloud-boothook\n#!/bin/sh\ntrue\n"}
  - {text: "#cloud-config-archive\n- \"#!/bin/sh\\ntrue\"\n"}
  - {text: "## template: jinja\n#cloud-config\nhostname: {{ v1.local_hostname }}\n"}
  - {text: "Content-Type: text/cloud-config\nMIME-Version: 1.0\n\ntimezone: UTC\n"}
  - {text: ./user-data.yaml, problem: guest_data_is_path}
  - {text: "timezone: UTC\n", problem: guest_data_no_header}
  - {text: "# cloud-config\ntimezone: UTC\n", problem: guest_data_no_header}
  - {text: "---\n#cloud-config\ntimezone: UTC\n", problem: guest_data_no_header}
  - {text: "#ps1\nhostname\n", problem: guest_data_no_header}
  - {text: "#cloud-config timezone: UTC\n", problem: guest_data_one_line}
  - {text: "#cloud-config\n- timezone: UTC\n", problem: guest_data_no_mapping}
  - {text: "#cloud-config\ntimezone UTC\n", problem: guest_data_no_mapping}
  - {text: "#cloud-config\ntimezone: UTC\n  locale: C\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\nlocale: \"C\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\nruncmd: [a\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\nruncmd:\n\t- a\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone:\tUTC\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\t# a\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: \"UTC\"\t\nlocale: C\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\npassword: !secret\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\npassword: *secret\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\npassword: @secret\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\n---\nlocale: C\n", problem: guest_data_invalid}
  - {text: "#cloud-config\n{timezone: UTC},\n", problem: guest_data_invalid}
  - {text: "#cloud-config\ntimezone: UTC\ntimezone: CET\n", problem: guest_data_repeated_key}

# User data, and whether the default user of the image, who gets `ssh_keys`, exists with it.
default_user:
  "packages: [git]": true
  "users: [default, {name: anna}]": true
  "users: [{name: default}]": true
  "users: [{shell: /bin/sh}]": true
  "users: anna, default": true
  "users: {default: true}": true
  "{user: anna, users: [bert]}": true
  "users: [{name: anna}]": false
  "users: [{name: debian}]": false
  "users: [anna]": false
  "users: []": false
  "users:": false

# The vendor data of a clone.
clone_vendor_data: |
  #cloud-config-archive
  ["#cloud-config\npackages: [qemu-guest-agent]\nruncmd:\n  - [systemctl, start, --no-block, qemu-guest-agent]\n", "#!/bin/sh\nif command -v systemd-machine-id-setup >/dev/null; then\n  [ -L /var/lib/dbus/machine-id ] || rm -f /var/lib/dbus/machine-id\n  rm -f /etc/machine-id\n  systemd-machine-id-setup\nfi\n"]
