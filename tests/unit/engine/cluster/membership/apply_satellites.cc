#include "clusterd/engine/cluster/membership/apply_satellites.h"

#include "clusterd/engine/cluster/membership/satellite_monitor.h"
#include "clusterd/notices/satellites.h"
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

}  // namespace apply_satellites_test
