// Finds the programs that a declaration makes the nodes run as root.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

struct RootCommand {
  std::string path;                  // of the key, as in the changes of a review
  std::vector<std::string> command;  // the program with its arguments or options, or an XML element

  friend bool operator==(const RootCommand&, const RootCommand&) = default;
};

// Returns the script probes, fence agents, resource agents, storage adapters and programs of
// repositories in `declarations`, and the elements of their domains that name a program or change
// how QEMU runs. It returns only those at, above or below one of the paths in `changed`, and
// the probes that a VM begins to inherit from a profile through such a change.
[[nodiscard]] std::vector<RootCommand> root_commands(const Declarations& declarations,
                                                     const std::vector<std::string>& changed);

}  // namespace clusterd::config
