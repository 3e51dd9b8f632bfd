// Enters the hardware watchdog of each host in its clusterd.yaml, with the choice whether the
// cluster arms it by default (docs/design/watchdogs.md#arming-by-default).
#pragma once

#include <string>

#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/setup/setup_plan.h"

namespace clusterd::ctl::setup {

// Returns the meaning of a value of --watchdog or of `arm_watchdog`. Cannot fail.
[[nodiscard]] Arming arming_of(const std::string& word);

// Returns the choice for those of `hosts` that have none yet: that of the others, or else
// `automatic` if every voter of `conf` has two links. Cannot fail.
[[nodiscard]] Arming default_arming(const Targets& hosts, const CorosyncConf& conf);

// Adds the steps that configure the watchdogs of `hosts`, and notes on those that stay off. A step
// restarts a running daemon, so these come before other changes. `choice` is the value of
// --watchdog, or empty. If there is neither a choice nor a default, it asks on a terminal.
// Satellites are ignored, because they never arm a watchdog.
void add_watchdogs(Plan& plan, const Options& options, const Targets& hosts,
                   const CorosyncConf& conf, const std::string& choice);

// Returns the option --watchdog, which stores its value in `choice`.
[[nodiscard]] Argument watchdog_option(std::string* choice);

// Returns options with which a dry run asks no question.
[[nodiscard]] inline Options for_planning(Options options, bool dry_run) {
  options.terminal = options.terminal && !dry_run;
  return options;
}

}  // namespace clusterd::ctl::setup
