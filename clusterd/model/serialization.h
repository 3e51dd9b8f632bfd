// The canonical encoding (base/serialize.h) of the largest types of the model. Instantiating it
// takes seconds for each pair of type and sink, so the pairs that several files need are compiled
// once, in serialization_*.cc. Include this header instead of base/serialize.h to encode or decode
// one of these types, or a type that contains one.
#pragma once

#include <string>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/model/api/control.h"

namespace clusterd {

struct ClusterState;
struct Message;

// These are specializations because `extern template` has no effect on an inline member function.
template <>
void Reader::read_parts(ClusterState& value);
template <>
void Reader::read_parts(Message& value);
template <>
void Reader::read_parts(Configuration& value);
template <>
void Reader::read_parts(Declarations& value);

extern template void write_parts(LevelSink<StringSink>&, const Message&);
extern template void write_parts(LevelSink<StringSink>&, const Configuration&);
extern template void write_parts(LevelSink<StringSink>&, const Declarations&);

extern template void write_parts(SizedSink&, const ClusterState&);
extern template void write_parts(SizedSink&, const Message&);
extern template void write_parts(SizedSink&, const Declarations&);

// Returns the encoding of `value` with the fields of all feature levels. Cannot fail.
template <class T>
[[nodiscard]] std::string serialized(const T& value) {
  StringSink bytes;
  LevelSink sink(bytes, Reader::kNewest);
  write(sink, value);
  return std::move(bytes).take();
}

}  // namespace clusterd
