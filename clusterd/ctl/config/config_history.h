// `clusterctl config history`, `config diff` and `config rollback`.
#pragma once

#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/config/rollback.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command config_history_command();
[[nodiscard]] Command config_diff_command();
[[nodiscard]] Command config_rollback_command();

// Returns that version of the configuration, or else the current one, or the failed reply.
[[nodiscard]] std::variant<Configuration, ControlReply> fetch_version(
    const Options& options, std::optional<std::uint64_t> version);

// Does what `apply` does for the request of a rollback, unless the configuration has changed since
// `mode.origin`.
[[nodiscard]] ApplyResult apply_rollback(const Options& options, const Rollback& rollback,
                                         const ApplyMode& mode);

}  // namespace clusterd::ctl
