// The measured load in the status. It omits the nodes and VMs that have no fresh sample.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/placement/load.h"

namespace clusterd {

struct LoadReport {
  struct Node {
    std::string name;
    LoadShares use;  // by domains, of the capacity without `host_reserved` and overcommit
    LoadShares pressure;
    bool overloaded = false;
    CLUSTERD_FIELDS(s.name, s.use, s.pressure, s.overloaded);
  };
  struct Vm {
    std::string name;
    MeasuredUse use;
    CLUSTERD_FIELDS(s.name, s.use);
  };
  std::vector<Node> nodes;
  std::vector<Vm> vms;
  CLUSTERD_FIELDS(s.nodes, s.vms);
};

}  // namespace clusterd
