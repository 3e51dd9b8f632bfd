// Which power operations may start, and what their results confirm (R16 to R19).

#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace apply_fencing_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("fencing: the devices of a replaced machine are neither used nor trusted") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.another_machine_joins(n1);
  lab.leaves_ring(n1);
  const Notice replaced = notice::fence_target_replaced("n1");
  CHECK(lab.deliver(lab.power(PowerOpKind::fence, "n1")).rejection == replaced);
  CHECK(lab.deliver(FoundOff{lab.host("n1"), {"bmc-n1"}}).rejection == replaced);
  CHECK(lab.deliver(lab.forced(NodeCommandKind::fence, "n1")).rejection ==
        notice::manual_fence_node_replaced);
  lab.must(lab.forced(NodeCommandKind::confirm_dead, "n1"));
  CHECK_FALSE(is_replaced(lab.state(), n1));
}

TEST_CASE("fencing: entries about another boot do not affect the lost boot") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  const NodeBoot other{n1, another_boot()};
  CHECK(lab.deliver(OperatePower{PowerOpKind::fence, other, n2}).rejection ==
        notice::fence_target_not_lost);
  CHECK(lab.deliver(FoundOff{other, {"bmc-n1"}}).rejection == notice::fence_target_not_lost);
  CHECK(lab.deliver(NodeCommandEntry{other, NodeCommandKind::cancel_fence}).rejection ==
        notice::command_node_not_lost("n1"));
}

TEST_CASE("fencing: a power pre-check must cover all devices of a declared level") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  CHECK(lab.deliver(FoundOff{lab.host("n1"), {}}).rejection == notice::precheck_without_devices);
  SECTION("the level has a second device") {
    lab.node_declaration("n1").fencing = {{"bmc-n1", "pdu"}};
  }
  SECTION("the node is not declared") {
    lab.state().config.nodes.erase("n1");
  }
  CHECK(lab.deliver(FoundOff{lab.host("n1"), {"bmc-n1"}}).rejection ==
        notice::precheck_level_unknown);
}

TEST_CASE("fencing: a fence that was planned before its cancellation does not start") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.forced(NodeCommandKind::cancel_fence, "n1"));
  CHECK(lab.deliver(lab.power(PowerOpKind::fence, "n1")).rejection ==
        notice::fence_cancelled_by_operator);
}

TEST_CASE("fencing: cancelling a fence does not cancel a status query") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::power_status, "n1"));
  lab.must(lab.forced(NodeCommandKind::cancel_fence, "n1"));
  lab.must(lab.bmc_reports("n1", Power::on));
  CHECK(lab.node_state("n1").loss->last_status == Power::on);
}

TEST_CASE("fencing: an inconclusive fence does not release the node's VMs") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  PowerOperationResult end = lab.bmc_reports("n1", Power::off);
  Outcome of_bmc = Outcome::done;
  SECTION("one device of the level has no status") {
    end.level.push_back("pdu");
  }
  SECTION("another node may be off instead") {
    lab.node_state("n1").loss->ambiguous = true;
  }
  SECTION("its agent could not be run") {
    end.statuses["bmc-n1"] = Power::unknown;
    of_bmc = end.outcome = Outcome::failed_without_effect;
  }
  lab.must(end);
  CHECK(holds_vms(lab.state(), lab.host("n1")));
  CHECK(lab.events(EventKind::fence_failed).at(0).devices.at("bmc-n1") == of_bmc);
}

TEST_CASE("fencing: after an unverified off status the node is powered on if that is allowed") {
  LoggedCluster lab;
  lab.node_state("n1").device_status.clear();
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  bool boots = false;
  SECTION("the node is declared and not drained") {
    boots = true;
  }
  SECTION("it is drained") {
    lab.must(lab.forced(NodeCommandKind::drain, "n1"));
  }
  SECTION("it is not declared") {
    lab.state().config.nodes.erase("n1");
  }
  lab.must(lab.bmc_reports("n1", Power::off));
  CHECK(lab.node_state("n1").power_on_due.has_value() == boots);
}

TEST_CASE("fencing: a member without a Hello does not replace a fenced node") {
  LoggedCluster lab;
  const NodeBoot old = lab.host("n1");
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.joins(n1, {}, {});
  lab.must(lab.bmc_reports("n1", Power::off));
  CHECK(lab.host("n1") == old);
}

TEST_CASE("fencing: a request to fence a running node needs its current boot and a device") {
  LoggedCluster lab;
  lab.in_ring_without_daemon(n1);
  CHECK(
      lab.deliver(NodeCommandEntry{{n1, another_boot()}, NodeCommandKind::fence, true}).rejection ==
      notice::command_node_rebooted("n1"));
  SECTION("no device is declared") {
    lab.node_declaration("n1").fencing.clear();
  }
  SECTION("the node is not declared") {
    lab.state().config.nodes.erase("n1");
  }
  CHECK(lab.deliver(lab.forced(NodeCommandKind::fence, "n1")).rejection ==
        notice::manual_fence_no_device("n1"));
}

TEST_CASE("fencing: a request to fence a running node ends") {
  LoggedCluster lab;
  lab.must(lab.forced(NodeCommandKind::fence, "n1"));
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  SECTION("when it is cancelled") {
    lab.must(lab.forced(NodeCommandKind::cancel_fence, "n1"));
    CHECK(lab.node_state("n1").settle_until > lab.now());
  }
  SECTION("when the node stays on") {
    PowerOperationResult end = lab.bmc_reports("n1", Power::on);
    end.detail = GENERATE("", "wrong password");
    lab.must(end);
    const Notice reason = end.detail.empty() ? notice::fence_off_not_reported()
                                             : notice::external_message(end.detail);
    CHECK(lab.events(EventKind::fence_failed).at(0).notice ==
          notice::fence_failed_node_alive("n1", reason));
  }
  CHECK(lab.deliver(lab.power(PowerOpKind::fence, "n1")).rejection ==
        notice::power_target_is_member);
}

TEST_CASE("fencing: a node that stops cleanly before a requested fence keeps its grace period") {
  LoggedCluster lab;
  lab.must(lab.forced(NodeCommandKind::fence, "n1"));
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.leaves_ring(n1);
  CHECK(lab.deliver(lab.power(PowerOpKind::fence, "n1")).rejection ==
        notice::fence_target_left_ring);
}

TEST_CASE("fencing: off confirms nothing for a node in the ring, and restarts its rejoin timeout") {
  LoggedCluster lab;
  lab.state().config.cluster.on_daemon_death = OnDaemonDeath::fence;
  lab.in_ring_without_daemon(n1);
  lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.must(lab.bmc_reports("n1", Power::off));
  CHECK(holds_vms(lab.state(), lab.host("n1")));
  CHECK(lab.deliver(lab.power(PowerOpKind::fence, "n1")).rejection ==
        notice::fence_daemon_may_return);
}

TEST_CASE("fencing: confirm-dead does not need --force for an undeclared node") {
  LoggedCluster lab;
  lab.state().config.nodes.erase("n1");
  lab.leaves_ring(n1);
  lab.must(NodeCommandEntry{lab.host("n1"), NodeCommandKind::confirm_dead});
  CHECK(is_dead(lab.state(), lab.host("n1")));
}

TEST_CASE("fencing: a node is powered on after its death") {
  LoggedCluster lab;
  NodeState& node = lab.node_state("n1");
  lab.leaves_ring(n1);
  lab.must(FoundOff{lab.host("n1"), {"bmc-n1"}});
  lab.must(lab.power(PowerOpKind::power_on, "n1"));
  SECTION("any on status suffices if its devices or its declaration were deleted") {
    lab.node_declaration("n1").fencing.clear();
    if (GENERATE(false, true)) lab.state().config.nodes.erase("n1");
    lab.must(lab.bmc_reports("n1", Power::on));
    CHECK_FALSE(node.power_on_due);
  }
  SECTION("an alarm is raised if only a later level ever reports on") {
    lab.node_declaration("n1").fencing = {{"first"}, {"bmc-n1"}};
    node.power_on_attempts = 4;
    lab.must(lab.bmc_reports("n1", Power::on));
    CHECK(lab.events(EventKind::alarm).at(0).notice ==
          notice::power_on_incomplete("n1", std::vector{"bmc-n1"}));
  }
  SECTION("the result is still accepted after the node has booted twice") {
    lab.joins(n1, another_boot(), node.machine);
    lab.joins(n1, {numbered_uuid(8, 3)}, node.machine);
    CHECK(node.dead.contains(another_boot()));
    lab.must(lab.bmc_reports("n1", Power::on));
  }
}

TEST_CASE("fencing: max_per_hour counts running fences, but no queries or other deaths") {
  LoggedCluster lab;
  lab.node("n4").node("n5").state().config.cluster.max_fences_per_hour = 1;
  lab.dies("n4");
  lab.must(lab.power(PowerOpKind::power_status, "n3"));
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  CHECK(fence_blocker(lab.state(), lab.now()) == notice::fence_rate_limit_reached(1, 1));
}

TEST_CASE("fencing: a node that was removed from corosync.conf is neither lost nor a voter") {
  LoggedCluster lab;
  lab.node("n4").lose("n4").state().view.votes.erase(n4);
  CHECK_FALSE(drain_blocker(lab.state(), {n1}));
  lab.leaves_ring(n1);
  CHECK_FALSE(fence_blocker(lab.state(), lab.now()));
}

}  // namespace apply_fencing_test
