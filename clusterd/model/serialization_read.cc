#include "clusterd/model/message.h"
#include "clusterd/model/serialization.h"
#include "clusterd/model/state.h"

namespace clusterd {

template <>
void Reader::read_parts(ClusterState& value) {
  read_struct(value);
}

template <>
void Reader::read_parts(Message& value) {
  read_struct(value);
}

template <>
void Reader::read_parts(Configuration& value) {
  read_struct(value);
}

template <>
void Reader::read_parts(Declarations& value) {
  read_struct(value);
}

}  // namespace clusterd
