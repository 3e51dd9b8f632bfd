// `clusterctl audit`, and the records of the privileged work that clusterctl does itself.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands audit_commands();  // audit

// Runs the command with the full name `path`, and returns its exit code. A command that acts
// without the daemon is reported to the audit trail before and afterwards. If that fails, it still
// runs, and is recorded in the system log.
[[nodiscard]] int run_audited(const Options& options, const Command& command,
                              const std::string& path);

// Parses the options --since and --until, each empty, a time, or a duration that is counted back
// from now. Returns a failure for other text.
[[nodiscard]] std::optional<ControlReply> parse_period(const std::string& since,
                                                       const std::string& until,
                                                       std::optional<ClusterTime>& from,
                                                       std::optional<ClusterTime>& to);

}  // namespace clusterd::ctl
