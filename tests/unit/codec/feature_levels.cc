// Tests what daemons of different feature levels encode and accept (R29).

#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/wire.h"
#include "clusterd/model/state_digest.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace feature_levels_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Sets a field that was added in level 2.
void set_new(ClusterState& state, Duration value) {
  state.config.vms["web"].policy.health.emplace().memory_dump = value;
}

ClusterState sample(std::uint32_t level) {
  ClusterState state = ClusterBuilder().node("n1").vm("web", {.on = "n1"}).build();
  state.feature_level = level;
  set_new(state, Duration(2000));
  return state;
}

Message change(Duration dump) {
  ChangeConfiguration body;
  body.upsert.vms["web"].policy.health.emplace().memory_dump = dump;
  return Message{Epoch(1), Incarnation(1), ClusterTime{}, body};
}

template <class T>
WireFault fault(const std::variant<T, WireError>& decoded) {
  REQUIRE(std::holds_alternative<WireError>(decoded));
  return std::get<WireError>(decoded).fault;
}

}  // namespace

TEST_CASE("feature levels: a snapshot and its digest cover only the fields of the level in use") {
  ClusterState old = sample(1);
  const auto read = decode_state(encode_state(old), 1);
  REQUIRE(std::holds_alternative<ClusterState>(read));
  const Digest before = state_digest(old);
  set_new(old, Duration(0));
  CHECK(std::get<ClusterState>(read) == old);
  CHECK(state_digest(old) == before);

  ClusterState state = sample(2);
  CHECK(std::get<ClusterState>(decode_state(encode_state(state))) == state);
  const Digest digest = state_digest(state);
  set_new(state, Duration(0));
  CHECK(state_digest(state) != digest);
}

TEST_CASE("feature levels: an old daemon rejects data of a higher level") {
  CHECK(fault(decode_state(encode_state(sample(2)), 1)) == WireFault::version);
  CHECK(fault(decode(encode(change(Duration(2000))), 1)) == WireFault::version);
}

TEST_CASE("feature levels: a message is encoded at the lowest level that can represent it") {
  CHECK(encode(change(Duration(0)), 2) == encode(change(Duration(0)), 1));
  CHECK(std::holds_alternative<Message>(decode(encode(change(Duration(0))), 1)));
  CHECK(std::holds_alternative<Message>(decode(encode(change(Duration(2000))), 2)));
  // In a cluster that uses the old level, newer fields are omitted.
  CHECK(encode(change(Duration(2000)), 1) == encode(change(Duration(0))));
}

}  // namespace feature_levels_test
