// `clusterctl apply` as a step of other commands.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/ctl/core/command.h"
#include "clusterd/model/api/review.h"

namespace clusterd::ctl {

struct ApplyResult {
  ControlReply reply;
  Json details = Json::object();
};

// Prints the result, and returns its exit code.
[[nodiscard]] inline int finish_apply(const Options& options, const ApplyResult& result) {
  return finish(options, result.reply, result.details);
}

struct ApplyMode {
  std::optional<ConfigVersion> base{};  // another stored version is a notice::ctl_edit_conflict
  bool dry_run = false;
  bool skip_schema = false;
  std::set<std::string> allowed_removals{};  // the command asks about any others
  bool reuse_volumes = false;                // a new disk may be a volume that has data
  std::string new_vm{};                      // this VM must not be declared yet
  bool hides_warnings = false;               // unless there is also an error
};

// Does what `apply -f` does. Prints the findings and, without --json, the changes.
[[nodiscard]] ApplyResult apply_file(const Options& options, const std::string& file,
                                     const ApplyMode& mode);

// The same for objects without domain XML. See ApplyMode for the last two arguments.
[[nodiscard]] ApplyResult apply_declarations(const Options& options,
                                             const Declarations& declarations, ConfigVersion base,
                                             const std::set<std::string>& allowed_removals = {});

// Returns the option --allow-removal, which fills `target`.
[[nodiscard]] Argument allow_removal_argument(std::set<std::string>& target);
// Returns the option --reuse-volumes, which sets `target`.
[[nodiscard]] Argument reuse_volumes_argument(bool& target);
// Returns the names of the removals in the JSON of a review.
[[nodiscard]] std::set<std::string> removal_names(const Json& review);
// Returns one line for each removal.
[[nodiscard]] std::string format_removals(const std::vector<Removal>& removals);

}  // namespace clusterd::ctl
