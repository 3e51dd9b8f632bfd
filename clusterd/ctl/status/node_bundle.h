// One node's part of `clusterctl support-bundle` (docs/design/interfaces.md#support-bundles).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/base/compressed_text.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

struct NodeBundle {
  std::string name;             // of the node or, if no node has that name, of the host
  std::set<std::string> nodes;  // all that the status and corosync.conf list
  std::map<std::string, CompressedText> files;  // by relative path
  std::vector<Notice> problems;                 // one for each missing or incomplete file

  CLUSTERD_FIELDS(s.name, s.nodes, s.files, s.problems);
};

// Collects the files of options.host, or of this host if that is empty. The secrets are removed on
// that host. Returns the cause instead if the host cannot be reached, or if its reply is invalid.
// No name or path in the result leads out of a directory.
[[nodiscard]] std::variant<NodeBundle, Notice> collect_node_bundle(const Options& options);

// Serves the processes that collect_node_bundle() starts. `product` is this program's version.
// Returns the exit code, or nullopt if `arguments` is an ordinary command line.
[[nodiscard]] std::optional<int> serve_bundle_call(const std::vector<std::string>& arguments,
                                                   std::string_view product);

}  // namespace clusterd::ctl
