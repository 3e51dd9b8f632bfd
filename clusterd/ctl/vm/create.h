// `clusterctl vm create` writes the YAML of a new VM and applies it. `vm clone` shares those steps.
#pragma once

#include <optional>
#include <string>

#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

struct NewVmFile {
  std::string name;
  std::string directory = ".";  // receives NAME.yaml
  bool no_wait = false;         // for its first start
  bool reuse_volumes = false;
  config::IdentityChoices identities{};
};

// Returns a rejection if a declared or a running VM has the name, or the failed reply.
[[nodiscard]] std::optional<ControlReply> check_vm_name_free(const Options& options,
                                                             const std::string& name);

// Writes the file, which must not exist, and applies it. The file stays unless it has had no
// effect. If `apply` must continue with it, the result has notice::create_unfinished.
[[nodiscard]] ApplyResult write_and_apply_vm(const Options& options, const NewVmFile& given,
                                             const std::string& yaml);

[[nodiscard]] Command vm_create_command();

}  // namespace clusterd::ctl
