#include "clusterd/engine/cluster/membership/apply_satellites.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/admin/status/node_status.h"
#include "clusterd/engine/cluster/membership/satellite_monitor.h"
#include "clusterd/notices/satellites.h"
#include "tests/support/component_bench.h"
#include "tests/support/logged_cluster.h"

namespace apply_satellites_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// Three voters, and the satellite n4, which is attached to n2.
struct SatelliteCluster : LoggedCluster {
  SatelliteCluster() {
    state().feature_level = kSatelliteLevel;
    must(AddSatellites{{{n4, {"n4", {"192.0.2.4"}}}}});
    must(greeting(1));
  }

  // Returns a request of this boot of n4 that names the latest attachment.
  AttachSatellite greeting(std::uint64_t boot) {
    AttachSatellite request{
        n4, {numbered_uuid(9, 1)}, {numbered_uuid(10, boot)}, Incarnation(boot)};
    request.previous = attachment();
    return request;
  }
  AttachmentId attachment() { return state().satellites.nodes.at(n4).attachment.id; }
  std::optional<Notice> relayed(Body body, AttachmentId id, NodeId relay = n2) {
    const Message message{state().position.epoch, Incarnation(1), now(), std::move(body),
                          RelayedFrom{n4, id}};
    return apply(state(), {relay, message, Digest(1)}).rejection;
  }
  void all_report(const ReportSatellites& report) {
    for (const NodeId voter : {n1, n2, n3}) must(report, voter);
  }
  // Confirms the death of n4, and takes it out of all lists.
  void remove_n4() {
    all_report({.silent = {n4}});
    NodeCommandEntry confirm = forced(NodeCommandKind::confirm_dead, "n1");
    confirm.host = {n4, state().nodes.at(n4).boot};
    must(confirm);
    all_report({.silent = {n4}, .unlisted = {n4}});
  }
  NodeReport reported(NodeId id) {
    const StatusReport status = report_status(state(), LocalView{}, now());
    const auto found = std::ranges::find(status.nodes, id, &NodeReport::id);
    REQUIRE(found != status.nodes.end());
    return *found;
  }
};

}  // namespace

TEST_CASE("satellites: a delayed attachment of an earlier boot confirms no death") {
  SatelliteCluster cluster;
  const AttachSatellite delayed = cluster.greeting(1);
  const AttachSatellite rebooted = cluster.greeting(2);
  cluster.must(rebooted);
  CHECK(is_dead(cluster.state(), {n4, delayed.boot}));
  CHECK(cluster.deliver(delayed).rejection == notice::attachment_outdated("n4"));
  CHECK_FALSE(is_dead(cluster.state(), {n4, rebooted.boot}));
}

TEST_CASE("satellites: a message of an earlier attachment or of another relay is rejected") {
  SatelliteCluster cluster;
  const AttachmentId earlier = cluster.attachment();
  cluster.must(cluster.greeting(1));
  CHECK(cluster.relayed(InventoryDone{}, earlier) == notice::attachment_outdated("n4"));
  CHECK(cluster.relayed(InventoryDone{}, cluster.attachment(), n3) ==
        notice::attachment_outdated("n4"));
  CHECK_FALSE(cluster.state().view.member(n4).inventory_done);
  CHECK(cluster.relayed(InventoryDone{}, cluster.attachment()) == std::nullopt);
  CHECK(cluster.state().view.member(n4).inventory_done);
}

TEST_CASE("satellites: a relayed intent or a command for another node is rejected") {
  SatelliteCluster cluster;
  const Notice forbidden = notice::message_not_for_satellites("n4");
  CHECK(cluster.relayed(cluster.power(PowerOpKind::fence, "n1"), cluster.attachment()) ==
        forbidden);
  NodeCommandEntry drain = cluster.forced(NodeCommandKind::drain, "n1");
  drain.for_shutdown = true;
  CHECK(cluster.relayed(drain, cluster.attachment()) == forbidden);
}

TEST_CASE("satellites: a second machine with the same node id does not displace the first") {
  SatelliteCluster cluster;
  AttachSatellite twin = cluster.greeting(2);
  twin.machine = {numbered_uuid(9, 2)};
  CHECK(cluster.deliver(twin).rejection == notice::satellite_id_in_use(4U, "n4"));
}

TEST_CASE("satellites: only all synced voters together declare a satellite suspect or lost") {
  SatelliteCluster cluster;
  cluster.all_report({.responding = {n4}});
  cluster.must(ReportSatellites{.silent = {n4}}, n1);
  cluster.must(ReportSatellites{.silent = {n4}}, n2);
  CHECK_FALSE(is_suspect(cluster.state(), n4));
  cluster.must(ReportSatellites{}, n3);
  CHECK(is_suspect(cluster.state(), n4));
  CHECK_FALSE(cluster.state().nodes.at(n4).loss);
  cluster.must(ReportSatellites{.silent = {n4}}, n3);
  CHECK(cluster.state().nodes.at(n4).loss);
  CHECK(member_of(cluster.state(), n4) == nullptr);
}

TEST_CASE("satellites: a listing must not take the id or the name of another node") {
  SatelliteCluster cluster;
  const SatelliteListing listing{"n5", {"192.0.2.5"}};
  CHECK(listing_problem(cluster.state(), NodeId(5), listing) == std::nullopt);
  CHECK(listing_problem(cluster.state(), n1, listing) == notice::satellite_id_in_use(1U, "n1"));
  CHECK(listing_problem(cluster.state(), NodeId(5), {"n1", {}}) == notice::satellite_name_in_use());
  cluster.state().view.device_votes = 1;
  CHECK(listing_problem(cluster.state(), NodeId(5), listing) == notice::satellite_needs_voters());
}

TEST_CASE("satellites: a new voter does not take the name of a satellite") {
  SatelliteCluster cluster;
  cluster.install_view([](InstallView& next) {
    next.feature_level = kSatelliteLevel;
    next.names[NodeId(5)] = "n4";
  });
  CHECK(node_name(cluster.state(), NodeId(5)) == "n4#5");
}

TEST_CASE("satellites: an early \"off\" confirms no death after an earlier loss of the boot") {
  SatelliteCluster cluster;
  cluster.state().config.fence_devices["bmc-n4"].agent = "fence_test";
  cluster.state().config.nodes["n4"].fencing = {{"bmc-n4"}};
  const NodeBoot host{n4, cluster.greeting(1).boot};
  cluster.state().nodes.at(n4).device_status["bmc-n4"] = {host.boot, Power::on, cluster.now(), ""};
  const bool was_lost = GENERATE(false, true);
  if (was_lost) cluster.all_report({.silent = {n4}});
  cluster.all_report({.responding = {n4}});
  cluster.all_report({});
  cluster.deliver(FoundOff{host, {"bmc-n4"}});
  CHECK(is_dead(cluster.state(), host) == !was_lost);
}

TEST_CASE("satellites: an untrusted state that lacks a listed satellite cannot be accepted") {
  SatelliteCluster cluster;
  SatelliteMonitor monitor;
  monitor.on(SatellitesListed{{{n4, {"n4", {}}}, {NodeId(5), {"n5", {}}}}});
  cluster.state().view.device_votes = 1;
  CHECK_FALSE(monitor.withholds_inventory(cluster.state()));
  cluster.state().untrusted_after.emplace();
  CHECK(monitor.withholds_inventory(cluster.state()));
  CHECK(monitor.request_blocker(cluster.state(), RecoverCluster{}) ==
        notice::satellite_not_added("n5", notice::satellite_needs_voters()));
  monitor.on(SatellitesListed{{{n4, {"n4", {}}}}});
  CHECK_FALSE(monitor.withholds_inventory(cluster.state()));
}

TEST_CASE("satellites: one that is added again rejects a request from before its removal") {
  SatelliteCluster cluster;
  AttachSatellite delayed = cluster.greeting(2);
  delayed.previous = {};
  cluster.remove_n4();
  CHECK(is_removed_node(cluster.state(), n4));
  CHECK(listing_problem(cluster.state(), n4, {"n5", {}}) == notice::satellite_id_in_use(4U, "n4"));
  CHECK(listing_problem(cluster.state(), NodeId(5), {"n4", {}}) == notice::satellite_name_in_use());
  cluster.must(AddSatellites{{{n4, {"n4", {"192.0.2.44"}}}}});
  cluster.must(ReportSatellites{.unlisted = {n4}}, n1);
  REQUIRE(is_satellite(cluster.state(), n4));
  CHECK(cluster.state().satellites.nodes.at(n4).addresses.at(0) == "192.0.2.44");
  CHECK(cluster.deliver(delayed).rejection == notice::attachment_outdated("n4"));
  cluster.must(cluster.greeting(3));
  CHECK(synced_member(cluster.state(), n4) != nullptr);
}

TEST_CASE("satellites: a removed one becomes a voter when the nodelist gains its id") {
  SatelliteCluster cluster;
  cluster.state().config.nodes["n4"] = {};
  cluster.remove_n4();
  CHECK(declared_voters(cluster.state()) == 3);
  cluster.install_view([](InstallView& next) {
    next.votes[n4] = 1;
    next.names[n4] = "n4";
  });
  CHECK(declared_voters(cluster.state()) == 4);
  CHECK(cluster.reported(n4).kind == NodeKind::voter);
}

TEST_CASE("satellites: a voter returns as one only when it is dead and outside the nodelist") {
  SatelliteCluster cluster;
  cluster.install_view([](InstallView& next) {
    next.members.erase(n3);
    next.votes.erase(n3);
    next.votes[NodeId(5)] = 1;
    next.names[NodeId(5)] = "n5";
  });
  const SatelliteListing listing{"n3", {"192.0.2.3"}};
  CHECK(listing_problem(cluster.state(), n3, listing) == notice::satellite_id_in_use(3U, "n3"));
  cluster.must(cluster.forced(NodeCommandKind::confirm_dead, "n3"));
  cluster.must(AddSatellites{{{n3, listing}}});
  CHECK(is_satellite(cluster.state(), n3));
}

TEST_CASE("satellites: a new one whose host has not started is joining, and is not lost") {
  SatelliteCluster cluster;
  const NodeId n5{5};
  cluster.must(AddSatellites{{{n5, {"n5", {"192.0.2.5"}}}}});
  cluster.all_report({.responding = {n4}, .silent = {n5}});
  CHECK_FALSE(cluster.state().nodes.at(n5).loss);
  CHECK(cluster.reported(n5).state == NodeStatus::joining);
  cluster.wait(kNewNodeGrace);
  CHECK(cluster.reported(n5).reason == notice::satellite_never_seen());
}

TEST_CASE("satellites: the status has the kind and the relay, and a suspect one is not online") {
  SatelliteCluster cluster;
  CHECK(cluster.relayed(InventoryDone{}, cluster.attachment()) == std::nullopt);
  CHECK(cluster.reported(n1).kind == NodeKind::voter);
  CHECK(cluster.reported(n4).kind == NodeKind::satellite);
  CHECK(cluster.reported(n4).relay == "n2");
  CHECK(cluster.reported(n4).state == NodeStatus::online);
  cluster.all_report({});
  CHECK(cluster.reported(n4).state == NodeStatus::unknown);
}

TEST_CASE("satellites: an entry that cannot be added or has other addresses raises an alarm") {
  SatelliteCluster cluster;
  SatelliteMonitor monitor;
  monitor.on(SatellitesListed{{{n4, {"n4", {"192.0.2.4"}}}}});
  CHECK(monitor.alarms(cluster.state()).empty());
  monitor.on(SatellitesListed{{{n4, {"n4", {"192.0.2.44"}}}, {NodeId(5), {"n1", {}}}}});
  const std::vector<Notice> alarms = monitor.alarms(cluster.state());
  REQUIRE(alarms.size() == 2);
  CHECK(alarms[0].code() == notice::alarm_satellite_listing_differs.name);
  CHECK(alarms[1] == notice::alarm_satellite_not_added("n1", notice::satellite_name_in_use()));
}

TEST_CASE_METHOD(ComponentBench, "satellites: the listed addresses are probed beside the state's") {
  using Addresses = std::vector<std::string>;
  cluster.state().feature_level = kSatelliteLevel;
  cluster.must(AddSatellites{{{n4, {"n4", {"192.0.2.4", "198.51.100.4"}}}}});
  SatelliteMonitor monitor;
  monitor.on(SatellitesListed{{{n4, {"n4", {"192.0.2.44", "198.51.100.4"}}}}});
  monitor.reconcile(*this);
  CHECK(only<ProbeSatellites>().addresses.at(n4) ==
        Addresses{"192.0.2.4", "198.51.100.4", "192.0.2.44"});
  next_step();
  monitor.reconcile(*this);
  CHECK(none<ProbeSatellites>());
  monitor.on(SatellitesListed{});
  monitor.reconcile(*this);
  CHECK(only<ProbeSatellites>().addresses.at(n4) == Addresses{"192.0.2.4", "198.51.100.4"});
}

TEST_CASE("satellites: the limit of silent hosts names their failure domains") {
  SatelliteCluster cluster;
  ClusterState& state = cluster.state();
  state.config.cluster.reserve_failure_domains = {"rack"};
  state.config.nodes["n4"].labels["rack"] = "a";
  for (std::uint32_t number = 5; number <= 8; ++number) {
    const std::string name = "n" + std::to_string(number);
    state.config.nodes[name].labels["rack"] = number == 8 ? "c" : "b";
    state.nodes[NodeId(number)].name = name;
    state.nodes[NodeId(number)].boot = {numbered_uuid(10, number)};
    state.satellites.nodes[NodeId(number)].suspect = true;
  }
  const std::vector<std::string> domains{"rack=b", "rack=c"};
  CHECK(satellite_loss_blocker(state) == notice::fence_too_many_satellites_lost(4, 3, domains));
}

}  // namespace apply_satellites_test
