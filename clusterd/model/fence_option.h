// What may be declared of a fence agent's input, which is lines NAME=VALUE. Asked when declarations
// are applied, and again before each call, as what is stored may be older than these rules.
#pragma once

#include <string>
#include <string_view>

namespace clusterd {

// What is wrong with an option, to be read after its name; empty: nothing.
[[nodiscard]] std::string unfit_fence_option(std::string name, std::string_view value);

// The same for a value alone. ClusterLabs' library strips white space at the end of a line and one
// pair of quotes around a value, so a password of that kind would be altered.
[[nodiscard]] std::string unfit_fence_value(std::string_view value);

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
