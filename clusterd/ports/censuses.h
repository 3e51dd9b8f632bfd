// Censuses: asks clusterd-heartbeat on another node what runs there (R22). No call blocks.
#pragma once

#include "clusterd/model/cluster/census.h"

namespace clusterd {

class Censuses {
 public:
  virtual ~Censuses() = default;

  // Posts ReportCensus only with a census that the node itself has taken after this call. Posts
  // nothing if there is no such reply. May ignore a request while it waits for an earlier reply.
  virtual void take(const TakeCensus& request) = 0;
};

}  // namespace clusterd
