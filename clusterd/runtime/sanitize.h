// Sanitizes the output of agents, libvirt and the system before the engine receives it. Otherwise,
// one invalid byte in an error message would make every member reject the result of an operation,
// and the operation would never complete.
#pragma once

#include "clusterd/model/event.h"

namespace clusterd {

// Replaces invalid characters and applies the limits of codec/validate.h. Cannot fail.
void sanitize(Event& event);

}  // namespace clusterd
