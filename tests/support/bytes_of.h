// The canonical encoding of any value of the model.
#pragma once

#include "clusterd/base/archive.h"

namespace clusterd::test {

template <class T>
std::string bytes_of(const T& value) {
  StringSink sink;
  write(sink, value);
  return std::move(sink).take();
}

}  // namespace clusterd::test
