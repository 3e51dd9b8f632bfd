// CLUSTERD_ASSERT checks an internal invariant, in every build configuration.
//
// Never use it on external input (the network, YAML, libvirt, agents or operators). Validate such
// input and reject it with a message.
#pragma once

namespace clusterd {

// Prints `file:line: assertion failed: condition` to stderr and aborts.
[[noreturn]] void assertion_failed(const char* condition, const char* file, int line);

}  // namespace clusterd

#define CLUSTERD_ASSERT(condition)    \
  ((condition) ? static_cast<void>(0) \
               : ::clusterd::assertion_failed(#condition, __FILE__, __LINE__))
