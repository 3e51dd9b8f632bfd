// A sink for encodings of many megabytes.
#pragma once

#include <cstddef>

#include "clusterd/base/serialize.h"

namespace clusterd {

// Reserves address space, so that growing does not copy the bytes. Touching new pages for each copy
// takes longer than the encoding. An estimate that is too high costs no memory.
class LargeSink : public SizedSink {
 public:
  explicit LargeSink(std::size_t estimate) { out_.reserve(estimate); }
};

// A generous estimate of the encoded declaration, XML and state of one VM.
inline constexpr std::size_t kEstimatedVmBytes = 8 * 1024;

}  // namespace clusterd
