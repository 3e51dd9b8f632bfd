// LoadSampler: measures the load of this host and of its domains. It posts LoadSampled every
// kLoadInterval from its creation on, and omits a sample that fails. No call blocks.
#pragma once

#include <variant>

#include "clusterd/model/placement/load.h"

namespace clusterd {

using LoadEvent = std::variant<LoadSampled>;

class LoadSampler {
 public:
  virtual ~LoadSampler() = default;

  virtual void set_interval(const SetLoadInterval& request) = 0;
};

}  // namespace clusterd
