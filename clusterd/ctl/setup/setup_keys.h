// The steps that replace the Corosync key and the migration certificates
// (docs/design/setup.md#replacing-keys). Each host first receives the new key beside the current
// one. That file marks an unfinished replacement.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/ctl/setup/setup_plan.h"

namespace clusterd::ctl::setup {

// These return whether a replacement has begun and is unfinished.
[[nodiscard]] bool has_next_key(const Targets& members);
[[nodiscard]] bool has_next_authority(const Targets& members);

// Returns whether Corosync authenticates its messages with /etc/corosync/authkey.
[[nodiscard]] bool uses_authkey(const CorosyncConf& conf);

// These return why the replacement is impossible, or nullopt. `members` must not be empty.
[[nodiscard]] std::optional<Notice> key_obstacle(const Targets& members);
[[nodiscard]] std::optional<Notice> certificate_obstacle(const Targets& members);

// These add the steps that complete an unfinished replacement, or else carry out a new one.
// `members` must include every host that runs Corosync by then, and every satellite that is not
// confirmed dead. With `may_resume` false, earlier steps of the plan have completed any unfinished
// replacement.
void add_key_replacement(Plan& plan, const Targets& members, bool may_resume = true);
void add_certificate_replacement(Plan& plan, const Targets& nodes);

// Maps each secret file of the configuration to the keys that name it, such as
// "repositories.vault.secrets.password".
[[nodiscard]] std::map<std::string, std::vector<std::string>> secret_users(
    const Configuration& config);

}  // namespace clusterd::ctl::setup
