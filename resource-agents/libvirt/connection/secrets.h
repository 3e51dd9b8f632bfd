// Reads the values of libvirt's secrets, and defines temporary ones.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

inline constexpr const char* kSecretsDirectory = "/etc/libvirt/secrets";

// Returns the value in base64 of a private secret, or nullopt if it has none. Opens a connection
// with the identity of libvirt's own daemons (docs/design/vms.md#checks-of-libvirt), and so fails
// unless run as root.
[[nodiscard]] Result<std::optional<std::string>> read_private_secret(virSecretPtr secret);

// Returns the value in base64 of the secret with this `uuid`, or else with this `type` and `usage`.
// `directory` is where libvirt stores unencrypted secrets. Precondition: `session` is connected.
[[nodiscard]] Result<std::string> read_secret(Session& session, const std::string& uuid,
                                              virSecretUsageType type, const std::string& usage,
                                              const std::string& directory = kSecretsDirectory);

// Returns a value in base64, as read_secret() does.
[[nodiscard]] Result<std::string> encode_secret(const std::string& value);

// Calls `use` while libvirt has a private secret with this `uuid` and `value`, which it keeps only
// in memory. Fails if libvirt or `use` does. Precondition: `session` is connected.
[[nodiscard]] Status with_temporary_secret(Session& session, const std::string& uuid,
                                           const std::string& value,
                                           const std::function<Status()>& use);

}  // namespace clusterd::libvirt
