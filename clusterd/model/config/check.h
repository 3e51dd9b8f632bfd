// Checks the consistency of a whole configuration. clusterctl uses it to report errors with line
// numbers, and the engine uses it to reject changes.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

enum class Severity : std::uint8_t { error, warning };

// A problem in a configuration. It is shown as "path: text of the notice".
struct Finding {
  std::string path;  // the location, such as "vms.web1.placement.prefer.nodes[n1]"
  Notice notice;
  Severity severity = Severity::error;
  std::vector<std::string> related = {};  // paths of other declarations that cause the finding

  friend bool operator==(const Finding&, const Finding&) = default;
};

enum class Purpose : std::uint8_t {
  apply,    // `clusterctl apply` and the node that proposes the change
  plan,     // starts no VM, so a VM that declares its own size needs no domain XML
  replica,  // omits the heuristic search for unsatisfiable anti-affinity rules (R27)
  offer,    // like `replica`, for a change that the home site of a recovery plan has sent
};

// Returns the severity of a placement rule of the VM that the declared nodes cannot meet. For the
// VM of another site it is a warning: that site must not prevent changes of this one, and the VM
// must still be replicated. The check of its plan reports the problem to both sites.
[[nodiscard]] Severity severity_of_unmet_rule(const Configuration& config, const std::string& vm);

// Returns all findings, sorted by path. Accepts any configuration and cannot fail.
[[nodiscard]] std::vector<Finding> check(const Configuration& config,
                                         Purpose purpose = Purpose::apply);

// Like check(), but does not examine the VMs again that the differences from the last recheck() of
// `config`, or of its original, cannot affect (check_scope.h). Updates only `config.checked`.
// `purpose` must not be Purpose::plan.
[[nodiscard]] std::vector<Finding> recheck(Configuration& config, Purpose purpose);

}  // namespace clusterd
