// `clusterctl apply` as a step of other commands.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/config/identity.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

struct ApplyResult {
  ControlReply reply;
  Json details = Json::object();
  bool differs = false;                 // the plan has found a change or drift
  std::set<std::string> removals = {};  // the names of those in the plan
};

// Prints the result, and returns its exit code.
[[nodiscard]] inline int finish_apply(const Options& options, const ApplyResult& result) {
  return finish(options, result.reply, result.details);
}

struct ApplyMode {
  std::optional<Configuration> origin{};  // see ChangeIntent
  bool dry_run = false;
  bool skip_schema = false;
  std::set<std::string> allowed_removals{};  // the command asks about any others
  bool reuse_volumes = false;                // a new disk may be a volume that has data
  std::string new_vm{};                      // this VM must not be declared yet
  bool hides_warnings = false;               // unless there is also an error
  bool hides_plan = false;                   // the user has seen its dry run
  config::IdentityChoices identity{};
};

// Does what `apply -f` does. Prints the findings and, without --json, the changes.
[[nodiscard]] ApplyResult apply_file(const Options& options, const std::string& file,
                                     const ApplyMode& mode);

// The same for declarations that are in no file.
[[nodiscard]] ApplyResult apply_declarations(const Options& options,
                                             const Declarations& declarations,
                                             const ApplyMode& mode,
                                             const std::set<ObjectName>& deletions = {});

// Returns the option --allow-removal, which fills `target`.
[[nodiscard]] Argument allow_removal_argument(std::set<std::string>& target);
// Returns the option --reuse-volumes, which sets `target`.
[[nodiscard]] Argument reuse_volumes_argument(bool& target);

}  // namespace clusterd::ctl
