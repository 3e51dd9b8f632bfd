// The steps of a drill that affect nothing but its canary.
#pragma once

#include "clusterd/ctl/drill/canary.h"

namespace clusterd::ctl::drill {

// Creates the canary. Then migrates it to each node, crashes it there and checks its networks.
// Finally tests a takeover if the plan has one, and backs it up and restores it. The results are in
// `session`, and the proofs of the nodes in the cluster. A node that fails does not keep the others
// from being tested.
void run_vm_steps(DrillSession& session, Canary& canary, const DrillPlan& plan,
                  const std::string& self);

}  // namespace clusterd::ctl::drill
