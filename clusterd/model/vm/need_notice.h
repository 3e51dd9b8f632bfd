// The text for the result of a readiness check (R33).
#pragma once

#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/vm/readiness.h"

namespace clusterd {

// Returns why a node cannot provide a need of the VM with this name, or why that is not known.
[[nodiscard]] Notice describe_need(const Need& need, CheckCause cause, const std::string& detail,
                                   const std::string& vm);

}  // namespace clusterd
