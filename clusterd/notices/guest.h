// Findings about what cloud-init gives to a guest. None quotes the data, which is confidential.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- User data and network configurations ----

CLUSTERD_NOTICE(guest_data_is_path, (key),
                "this is the name of a file, but cloud-init needs the content. Use `{key}_file`");
CLUSTERD_NOTICE(guest_data_no_header, (),
                "cloud-init ignores data without a header. Its very first line must be "
                "#cloud-config, or begin with #! for a script");
CLUSTERD_NOTICE(guest_data_one_line, (),
                "everything after #cloud-config is on the same line, and so is a comment. Write "
                "`user_data: |`, which keeps line breaks");
CLUSTERD_NOTICE(guest_script_indented, (), "a script runs only if #! is its very first text");
CLUSTERD_NOTICE(guest_data_invalid, (line, problem),
                "cloud-init ignores this data because of invalid YAML in its line {line}: "
                "{problem}");
CLUSTERD_NOTICE(guest_data_no_mapping, (),
                "cloud-init ignores this data, because it is not a mapping of keys to values");
CLUSTERD_NOTICE(guest_data_repeated_key, (line),
                "line {line} of this data repeats a key, so cloud-init ignores the earlier value. "
                "Merge the two");
CLUSTERD_NOTICE(guest_network_in_user_data, (),
                "cloud-init ignores the key `network` in user data. Move it to `network_config`");
CLUSTERD_NOTICE(guest_no_default_user, (key),
                "`{key}` is for the default user, but `users` in the user data omits it. Add "
                "`default` to that list, or move the value to one of its users");
CLUSTERD_NOTICE(guest_keys_disallowed, (),
                "cloud-init ignores `ssh_keys`, because the user data turns "
                "`allow_public_ssh_keys` off");
CLUSTERD_NOTICE(
    guest_network_version, (),
    "cloud-init needs `version: 2` without quotes, or `version: 1` with a list `config`");
CLUSTERD_NOTICE(guest_network_unknown_key, (line),
                "line {line} of this data has a key that version 2 lacks. Expected one such as "
                "`ethernets` or `vlans`");
CLUSTERD_NOTICE(guest_mac_is_number, (line),
                "cloud-init reads the MAC address in line {line} of this data as a number. Put it "
                "in quotes");
CLUSTERD_NOTICE(guest_mac_unknown, (line),
                "no interface of the VM has the MAC address in line {line} of this data. Declare "
                "it as the `mac` of a network, and write it in lower case");

// ---- Addresses ----

CLUSTERD_NOTICE(guest_address_unusable, (address), "a host cannot have the address {address}");
CLUSTERD_NOTICE(guest_address_reserved, (address),
                "{address} is the network or broadcast address of its subnet");
CLUSTERD_NOTICE(guest_address_in_use, (address, vm, network),
                "{address} is also the address of {network} of {vm}, on the same bridge and VLAN");
CLUSTERD_NOTICE(guest_gateway_family, (gateway),
                "the gateway {gateway} needs an `address` of the same IP version");
CLUSTERD_NOTICE(guest_gateway_unusable, (gateway),
                "{gateway} cannot be a gateway: expected the address of another host");

// ---- Clones ----

CLUSTERD_NOTICE(guest_not_inherited, (source, keys),
                "the disk comes from {source}, but cloud-init does not get {keys} of that VM. The "
                "guest has only what {source} had applied before the snapshot");
CLUSTERD_NOTICE(guest_network_not_inherited, (source),
                "the disk comes from {source}, but the guest does not get the network_config of "
                "that VM. An interface without an `address` uses DHCP");
CLUSTERD_NOTICE(guest_identity_inherited, (source, keys),
                "the user data sets {keys}, so this guest gets the same as {source}");
CLUSTERD_NOTICE(guest_clone_needs_gateway, (source, gateway),
                "The gateway {gateway} of {source} is outside the subnet of the new address. Give "
                "--gateway");

}  // namespace clusterd::notice
