// ResourceChecker: checks whether this host has the resources that VMs need. No call blocks, even
// if a mount hangs; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/vm/readiness.h"

namespace clusterd {

using ResourceCheckerEvent = std::variant<ResourcesChecked>;

class ResourceChecker {
 public:
  virtual ~ResourceChecker() = default;

  // Each need in `request.check` gets a result from a check that began after this call, or else
  // CheckCause::timeout. Later results are posted only if they differ.
  virtual void check(const CheckResources& request) = 0;
};

}  // namespace clusterd
