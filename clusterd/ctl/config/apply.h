// `clusterctl apply` as a step of other commands.
#pragma once

#include <optional>
#include <string>

#include "clusterd/ctl/core/session.h"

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
};

// Does what `apply -f` does. Prints the findings and, without --json, the changes.
[[nodiscard]] ApplyResult apply_file(const Options& options, const std::string& file,
                                     const ApplyMode& mode);

// The same for objects without domain XML. See ApplyMode for `base`.
[[nodiscard]] ApplyResult apply_declarations(const Options& options,
                                             const Declarations& declarations, ConfigVersion base);

}  // namespace clusterd::ctl
