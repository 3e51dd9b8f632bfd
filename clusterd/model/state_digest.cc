#include "clusterd/model/state_digest.h"

#include "clusterd/base/serialize.h"

namespace clusterd {

namespace {

// write_packable() compares these without a feature level.
static_assert(!serialize_detail::has_grown<NeedProblem> && !serialize_detail::has_grown<DiskAlias>);

struct Comparison : LevelSink<Hasher> {
  using LevelSink::LevelSink;
  static constexpr bool kCompares = true;
};

}  // namespace

Digest vm_digest(const VmId& id, const VmState& vm, std::uint32_t feature_level) {
  Hasher hasher;
  Comparison sink(hasher, feature_level);
  write(sink, id);
  write(sink, vm);
  return hasher.digest();
}

Digest safety_digest(const ClusterState& state) {
  Hasher hasher;
  Comparison sink(hasher, state.feature_level);
  const auto add = [&](const auto&... parts) { (write(sink, parts), ...); };
  add(state.position, state.time, state.view, state.untrusted_after, state.disarm, state.shut_down,
      state.config.version, state.nodes, state.vms.digest(state.feature_level), state.next_event,
      state.durable_floor);
  if (state.feature_level >= kSatelliteLevel) add(state.satellites);
  return hasher.digest();
}

Digest state_digest(const ClusterState& state) {
  Hasher hasher;
  Comparison sink(hasher, state.feature_level);
  write(sink, state);
  return hasher.digest();
}

}  // namespace clusterd
