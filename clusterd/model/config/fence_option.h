// Rules for the options of a fence agent, which reads them as NAME=VALUE lines. They are checked
// when a configuration is applied, and again before each call, because a stored configuration can
// be older than the rules.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/notice.h"

namespace clusterd {

// Returns why the option is not allowed, or nullopt. The caller shows the option's name before it.
[[nodiscard]] std::optional<Notice> check_fence_option(std::string name, std::string_view value);

// Returns why the agent would not receive the value unchanged, or nullopt. The ClusterLabs library
// removes trailing white space and one pair of quotes, which would alter a password.
[[nodiscard]] std::optional<Notice> check_fence_value(std::string_view value);

// Returns the option name in lower case and with '_' for '-', which the agents treat as equal.
[[nodiscard]] std::string canonical_option_name(std::string_view name);

// Returns true if the option is a credential: a password, an SNMP community, a token, a key, or a
// URL with a password. Such an option must be declared under `secrets`. The agents' metadata has no
// type for credentials, so the rule is derived from the options of fence-agents 4.12.
[[nodiscard]] bool is_secret_option(std::string_view name, std::string_view value);

// Returns true if the value of the option is a command that the agent runs.
[[nodiscard]] bool is_command_option(std::string_view name);

// Returns true if the value must not be shown to unprivileged users: it is a credential, or a
// command line that can contain one.
[[nodiscard]] bool is_confidential_option(std::string_view name, std::string_view value);

}  // namespace clusterd
