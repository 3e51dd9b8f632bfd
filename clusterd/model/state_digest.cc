#include "clusterd/model/state_digest.h"

#include "clusterd/base/serialize.h"

namespace clusterd {

namespace {

struct Comparison : LevelSink<Hasher> {
  using LevelSink::LevelSink;
  static constexpr bool kCompares = true;
};

}  // namespace

Digest state_digest(const ClusterState& state) {
  Hasher hasher;
  Comparison sink(hasher, state.feature_level);
  write(sink, state);
  return hasher.digest();
}

}  // namespace clusterd
