// Tests the encoding and the digest of the cluster state.
#include "clusterd/codec/snapshot.h"

#include "clusterd/base/prng.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace state_snapshot_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

ClusterState sample() {
  return ClusterBuilder()
      .node("n1")
      .node("n2")
      .backup("n3")
      .vm("web1", {.on = "n1"})
      .vm("web2", {.on = "n2"})
      .lose("n1")
      .build();
}

}  // namespace

TEST_CASE("snapshot: a state and its digest survive a round trip") {
  const ClusterState state = sample();
  const auto decoded = decode_state(encode_state(state));
  REQUIRE(std::holds_alternative<ClusterState>(decoded));
  CHECK(std::get<ClusterState>(decoded) == state);
  CHECK(state_digest(std::get<ClusterState>(decoded)) == state_digest(state));
  ClusterState other = state;
  other.vms.edit_all().begin()->second.generation = other.vms.begin()->second.generation.next();
  CHECK(state_digest(other) != state_digest(state));
}

TEST_CASE("snapshot: the digest covers the presence of a notice, but not its content") {
  const ClusterState state = sample();
  ClusterState other = state;
  other.vms.edit_all().begin()->second.failures.reason =
      notice::external_message("its start failed");
  const Digest digest = state_digest(other);
  CHECK(digest != state_digest(state));
  other.vms.edit_all().begin()->second.failures.reason = notice::cause_desired();
  CHECK(state_digest(other) == digest);
}

TEST_CASE("snapshot: notices are shortened if they exceed a limit or make the snapshot too large") {
  ClusterState state = sample();
  const auto [events, names, length] = GENERATE(table<std::uint64_t, std::size_t, std::size_t>(
      {{1, limits::kNoticeParts, 0}, {1, 1, limits::kText + 1}, {110, 10, limits::kText}}));
  const Notice notice = NoticeType<1>{{"many_names"}}(std::vector(names, std::string(length, 'n')));
  for (std::uint64_t i = 1; i <= events; ++i) state.history[i].notice = notice;
  const auto decoded = decode_state(encode_state(state));
  REQUIRE(std::holds_alternative<ClusterState>(decoded));
  const auto& shortened = std::get<ClusterState>(decoded);
  CHECK(state_digest(shortened) == state_digest(state));
  CHECK(shortened.history.begin()->second.notice.code() == "many_names");
}

TEST_CASE("snapshot: every truncation and every flipped bit is detected") {
  const std::string bytes = encode_state(sample());
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    if (std::holds_alternative<ClusterState>(decode_state(bytes.substr(0, size)))) {
      FAIL("cut to " << size << " bytes and accepted");
    }
  }
  Prng prng(4);
  for (int i = 0; i < 2000; ++i) {
    std::string damaged = bytes;
    const std::size_t at = prng.below(damaged.size());
    damaged[at] = static_cast<char>(damaged[at] ^ (1 << prng.below(8)));
    if (std::holds_alternative<ClusterState>(decode_state(damaged))) {
      FAIL("bit flip at " << at << " accepted");
    }
  }
}

}  // namespace state_snapshot_test
