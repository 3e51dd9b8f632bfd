// Tests what daemons of different feature levels encode and accept (R29).

#include "clusterd/base/serialize.h"
#include "clusterd/codec/site_message.h"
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

// One struct in three releases.
struct First {
  int a = 0;
  CLUSTERD_FIELDS(s.a);
};
struct Second {
  int a = 0, b = 7;
  CLUSTERD_FIELDS(s.a, s.b);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 2 ? 1 : 2; }
};
struct Third {
  int a = 0, b = 7, c = 7;
  CLUSTERD_FIELDS(s.a, s.b, s.c);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 3 ? level : 3; }
};

template <class T>
Digest hashed(const T& value) {
  Hasher hasher;
  write(hasher, value);
  return hasher.digest();
}

}  // namespace

TEST_CASE("feature levels: a value keeps its digest when its struct gains a member") {
  CHECK(hashed(First{1}) == hashed(Third{1}));
  CHECK(hashed(Second{1, 2}) == hashed(Third{1, 2}));
  CHECK(hashed(Third{1, 2}) != hashed(Third{1}));
  CHECK(hashed(Third{1, 2, 7}) != hashed(Third{1, 7, 2}));
}

TEST_CASE("feature levels: an older site reads every message without a newer setting") {
  SiteMessage message;
  auto& health = message.offers.offer.emplace().declarations.vms["web"].policy.health.emplace();
  CHECK(decode_site_message(encode(message), 1).ok());
  health.memory_dump = Duration(2000);
  CHECK_FALSE(decode_site_message(encode(message), 1).ok());
  CHECK(decode_site_message(encode(message), 2).value().offers.offer->declarations ==
        message.offers.offer->declarations);
}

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
