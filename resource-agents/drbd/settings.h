// The settings that clusterd gives a DRBD resource. drbd.conf(5) explains each of them, and the
// kernel's linux/drbd.h has the numbers of their values.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"
#include "resource-agents/drbd/netlink.h"

namespace clusterd::drbd {

// The protocol depends on these, so clusterd restores them after any change.
[[nodiscard]] Attributes required_resource_settings();
[[nodiscard]] Attributes required_disk_settings();
[[nodiscard]] Attributes required_net_settings(const std::string& secret);

// These apply from each attachment or connection. An operator may change them afterwards.
[[nodiscard]] Attributes initial_disk_settings();
[[nodiscard]] Attributes initial_net_settings();

// Returns the two socket addresses of the connection. Fails if an IP address is invalid.
[[nodiscard]] Result<Attributes> connection_addresses(const MirrorSetup& setup);

// Derives the mirror's shared secret from Corosync's key. Fails if that is unreadable or too short.
[[nodiscard]] Result<std::string> derive_secret(const std::string& key_file,
                                                const std::string& mirror);

}  // namespace clusterd::drbd
