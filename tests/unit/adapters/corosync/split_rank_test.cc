// Which of two nodes fails the heuristic of a quorum device. The lab test qdevice_heuristic.py
// shows that the device follows it.
#include "clusterd/daemon/monitors/split_rank.h"

#include <filesystem>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::node_daemon::split_rank_test {
namespace {

const NodeId kSelf(1);
const NodeId kPeer(2);

struct RankedNode {
  test::TemporaryFolder folder;
  ClusterState state;
  SplitRank rank{folder.path};

  void mirror(const std::string& name, CopyState own, CopyState other) {
    Mirror& one = state.mirrors[name];
    one.vm = VmId{};
    one.copies[kSelf].state = own;
    one.copies[kPeer].state = other;
  }
  [[nodiscard]] bool yields(bool has_left_ring) {
    REQUIRE(rank.publish(state, kSelf, has_left_ring));
    return std::filesystem::exists(folder.path + "/" + corosync::kYieldFile);
  }
};

TEST_CASE("split rank: a node yields the quorum device while it has left the ring") {
  RankedNode node;
  node.mirror("data", CopyState::current, CopyState::current);
  CHECK_FALSE(node.yields(false));
  CHECK(node.yields(true));
  CHECK_FALSE(node.yields(false));
}

TEST_CASE("split rank: a node yields to the only current copy of a VM, unless it has one too") {
  RankedNode node;
  node.mirror("data", CopyState::stale, CopyState::current);
  CHECK(node.yields(true));
  CHECK(node.yields(false));
  SECTION("its copy has caught up") {
    node.mirror("data", CopyState::current, CopyState::current);
  }
  SECTION("no VM uses the mirror") {
    node.state.mirrors["data"].vm.reset();
  }
  SECTION("it has the only current copy of another mirror") {
    node.mirror("logs", CopyState::current, CopyState::stale);
  }
  CHECK_FALSE(node.yields(false));
}

TEST_CASE("split rank: a new daemon withdraws what its predecessor has published") {
  RankedNode node;
  REQUIRE(node.yields(true));
  node.rank = SplitRank(node.folder.path);
  CHECK_FALSE(node.yields(false));
}

TEST_CASE("split rank: a file that cannot be written is reported once") {
  const RankedNode node;
  SplitRank rank(node.folder.path + "/missing");
  CHECK_FALSE(rank.publish(node.state, kSelf, true));
  CHECK(rank.publish(node.state, kSelf, true));
}

}  // namespace
}  // namespace clusterd::node_daemon::split_rank_test
