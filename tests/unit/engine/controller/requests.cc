// Replies to clients that wait for a command, tested with three complete controllers.
#include "clusterd/notices/requests.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/watchdog.h"
#include "tests/unit/engine/controller/bench.h"

namespace requests_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

const NodeCommand kDrain{"n2", NodeCommandKind::drain, false, true};

// A running VM can be deleted only while its node is absent.
void delete_web(ControllerBench& bench) {
  bench.form({n1, n3});
  bench.apply({.deletions = {{ConfigSection::vms, "web"}}, .confirmed_removals = {"vms.web"}});
  bench.form({n1, n2, n3});
}

}  // namespace

TEST_CASE_METHOD(ControllerBench,
                 "controller: a stop reports that it waits for quorum on its node") {
  post(n2, QuorumChanged{quorum(false)});
  CHECK(request(VmCommand{"web", VmCommandKind::stop}).notices ==
        Notices{notice::progress_no_quorum("web", "n2")});
  CHECK(count<DispatchStop>(n2) == 0);
  post(n2, QuorumChanged{quorum(true)});
  CHECK(count<DispatchStop>(n2) == 1);
}

TEST_CASE_METHOD(ControllerBench, "controller: a stop is rejected if a start overtakes it") {
  const ControlReply& reply = request(VmCommand{"web", VmCommandKind::stop});
  REQUIRE(reply.more);
  request(VmCommand{"web", VmCommandKind::start});
  CHECK_FALSE(reply.more);
  CHECK(reply.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a forced stop ends the wait of an earlier stop once") {
  const ControlReply& graceful = request(VmCommand{"web", VmCommandKind::stop});
  CHECK(last<DispatchStop>(n2).shutdown_timeout > Duration(0));
  post(n2, QuorumChanged{quorum(false)});
  const ControlReply& forced = request(VmCommand{"web", VmCommandKind::force_stop});
  CHECK(count<SkipShutdown>(n2) == 0);
  post(n2, QuorumChanged{quorum(true)});
  request(VmCommand{"web", VmCommandKind::force_stop});
  CHECK(count<DispatchStop>(n2) == 1);
  CHECK(count<SkipShutdown>(n2) == 1);
  CHECK(last<SkipShutdown>(n2).op == last<DispatchStop>(n2).op);
  finish<DispatchStop>(n2, Outcome::done, DomainState::absent);
  CHECK(graceful.notices == Notices{notice::reply_vm_stopped("web")});
  CHECK(forced.notices == graceful.notices);
  CHECK_FALSE(web().restraints.forced_off);
  CHECK(request(VmCommand{"web", VmCommandKind::force_stop}).notices == graceful.notices);
  CHECK_FALSE(web().restraints.forced_off);
}

TEST_CASE_METHOD(ControllerBench, "controller: a stop is forced until that command is replaced") {
  request(ClusterCommand{ClusterCommandKind::disarm});
  request(VmCommand{"web", VmCommandKind::force_stop});
  bool forced = false;
  SECTION("not replaced") {
    forced = true;
  }
  SECTION("by a plain stop") {
    request(VmCommand{"web", VmCommandKind::stop});
  }
  SECTION("by a declaration") {
    ApplyConfiguration change;
    change.upsert.vms["web"] = state().config.vms.at("web");
    change.upsert.vms["web"].policy.state = DesiredState::stopped;
    apply(std::move(change));
  }
  CHECK(count<DispatchStop>(n2) == 0);
  request(ClusterCommand{ClusterCommandKind::arm});
  CHECK((last<DispatchStop>(n2).shutdown_timeout == Duration(0)) == forced);
  CHECK(count<SkipShutdown>(n2) == 0);
}

TEST_CASE("controller: a repeated disarm warns again about the watchdog of a lost node") {
  ClusterBuilder cluster = three_nodes().node("n4").lose("n4");
  NodeState& lost = cluster.node_state("n4");
  lost.watchdog = WatchdogStatus{.boot = lost.boot, .armed = true, .lease = 60s, .timeout = 60s};
  ControllerBench bench(cluster);
  const ClusterCommand disarm{ClusterCommandKind::disarm};
  const Notice warning = notice::watchdog_cannot_be_disarmed(std::vector<std::string>{"n4"});
  CHECK(mentions(bench.request(disarm), notice::watchdog_cannot_be_disarmed));
  CHECK(bench.request(disarm).notices == Notices{notice::cluster_disarmed(std::string()), warning});
}

TEST_CASE("controller: an impossible command is rejected with its reason") {
  ClusterBuilder cluster = three_nodes().command("web", DesiredState::unmanaged);
  cluster.declaration("web").policy.group = "shop";
  ControllerBench bench(cluster);
  CHECK(bench.request(VmCommand{"shop", VmCommandKind::stop, true, "", true}).notices ==
        Notices{notice::group_all_unmanaged("shop", std::vector<std::string>{"web"})});
  CHECK(bench.request(VmCommand{"web", VmCommandKind::migrate, true, "n7"}).notices ==
        Notices{notice::unknown_node("n7", std::vector<std::string>{"n1", "n2", "n3"})});
  delete_web(bench);
  CHECK(bench.request(VmCommand{"web", VmCommandKind::start}).notices ==
        Notices{notice::unknown_vm("web")});
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a client keeps waiting for a stop that began before a disarm") {
  const ControlReply& reply = request(VmCommand{"web", VmCommandKind::stop});
  request(ClusterCommand{ClusterCommandKind::disarm});
  CHECK(reply.more);
  finish<DispatchStop>(n2, Outcome::done, DomainState::absent);
  CHECK(reply.notices == Notices{notice::reply_vm_stopped("web")});
}

TEST_CASE_METHOD(ControllerBench, "controller: a shutdown that cannot finish is rejected") {
  const ControlReply& reply = request(ClusterCommand{ClusterCommandKind::shutdown, "", true});
  REQUIRE(reply.more);
  SECTION("the cluster is started again") {
    request(ClusterCommand{ClusterCommandKind::start});
    CHECK(reply.notices == Notices{notice::reply_shutdown_superseded()});
  }
  SECTION("a stop fails") {
    finish<DispatchStop>(n2, Outcome::unknown, DomainState::running);
    CHECK(mentions(reply, notice::reply_stop_failed));
    CHECK(mentions(reply, notice::external_message));
  }
  SECTION("the cluster is disarmed") {
    request(ClusterCommand{ClusterCommandKind::disarm});
    CHECK(mentions(reply, notice::cluster_disarmed));
  }
  CHECK(reply.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a shutdown does not list an unmanaged VM that is off") {
  request(VmCommand{"web", VmCommandKind::unmanage});
  set_domain(n2, DomainState::absent);
  CHECK(request(ClusterCommand{ClusterCommandKind::shutdown, "", true}).notices ==
        Notices{notice::reply_shutdown_done()});
}

TEST_CASE_METHOD(ControllerBench, "controller: a drain lists the VMs that remain on the node") {
  Notice line;
  SECTION("deleted") {
    delete_web(*this);
    line = notice::remains_deleted("web");
  }
  SECTION("not stopped yet") {
    request(VmCommand{"web", VmCommandKind::stop});
    finish<DispatchStop>(n2, Outcome::unknown, DomainState::running);
    line = notice::remains_stopping("web");
  }
  SECTION("not declared") {
    set_domain(n2, DomainState::absent, StopCause::guest_shutdown);
    set_domain(n2, DomainState::running, StopCause::none, kUndeclared);
    line = notice::remains_undeclared("undeclared");
  }
  const ControlReply& reply = request(kDrain);
  CHECK(reply.code == ReplyCode::rejected);
  CHECK(reply.notices == Notices{notice::reply_drain_partial("n2", Notices{line})});
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a client waits for a drain until the node is undrained") {
  const ControlReply& reply = request(kDrain);
  CHECK(reply.notices == Notices{notice::progress_drain("n2", std::vector<std::string>{"web"})});
  CHECK(request(NodeCommand{"", NodeCommandKind::undrain}, n2).code == ReplyCode::rejected);
  request(NodeCommand{.kind = NodeCommandKind::undrain, .this_node = true}, n2);
  CHECK(reply.notices == Notices{notice::reply_drain_superseded("n2")});
}

TEST_CASE("controller: a drain does not list VMs that remain on another node") {
  ClusterBuilder cluster = three_nodes();
  cluster.declaration("web").policy.migration = MigrationPolicy::never;
  ControllerBench bench(cluster);
  CHECK(mentions(bench.request(kDrain), notice::remains_no_target));
  CHECK(bench.request(NodeCommand{"n3", NodeCommandKind::drain, true, true}).notices.at(0) ==
        notice::reply_drain_done("n3"));
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a condition is set and cleared once, on an absent node") {
  form({n1, n3});
  NodeCommand command{.name = "n2",
                      .kind = NodeCommandKind::set_condition,
                      .reason = "on battery",
                      .condition = "Ups"};
  const auto repeat_changes_nothing = [&] {
    const auto history = state().history;
    return request(command).code == ReplyCode::done && state().history == history;
  };
  CHECK(request(command).code == ReplyCode::done);
  CHECK(state().nodes.at(n2).external_faults.at("Ups") == "on battery");
  CHECK(repeat_changes_nothing());
  command.kind = NodeCommandKind::clear_condition;
  CHECK(request(command).code == ReplyCode::done);
  CHECK(state().nodes.at(n2).external_faults.empty());
  CHECK(repeat_changes_nothing());
}

TEST_CASE_METHOD(ControllerBench, "controller: external conditions have valid names, and a limit") {
  const auto set = [&](const std::string& name) {
    return request(
        NodeCommand{.name = "n2", .kind = NodeCommandKind::set_condition, .condition = name});
  };
  CHECK(mentions(set(""), notice::condition_needs_name));
  CHECK(mentions(set("two\nlines"), notice::condition_needs_name));
  for (std::size_t i = 0; i < kMaxExternalConditions; ++i) {
    CHECK(set("fault" + std::to_string(i)).code == ReplyCode::done);
  }
  CHECK(mentions(set("another"), notice::condition_limit));
  CHECK(set("fault0").code == ReplyCode::done);
}

}  // namespace requests_test
