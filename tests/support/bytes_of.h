// Returns the canonical encoding of a model value.
#pragma once

#include "clusterd/base/serialize.h"

namespace clusterd::test {

template <class T>
std::string bytes_of(const T& value) {
  StringSink sink;
  write(sink, value);
  return std::move(sink).take();
}

}  // namespace clusterd::test
