// How a lease is renewed outside the ring, and whose pings are acknowledged (R20).
#include "clusterd/model/cluster/lease_renewer.h"

#include "clusterd/model/cluster/watchdog_timing.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace lease_renewer_test {

using namespace clusterd;
using namespace std::chrono_literals;
using clusterd::test::numbered_uuid;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};
const BootId kOwnBoot{numbered_uuid(2, 1)};
const BootId kPeerBoot{numbered_uuid(2, 2)};

Instant at(std::int64_t ms) {
  return Instant(Duration(ms));
}

// The renewer of n1 in a cluster of three nodes, with a lease of 20 s.
struct RenewerBench {
  ConfigureRenewer request{.serial = 1,
                           .self = {n1, kOwnBoot},
                           .interval = 2s,
                           .lease = 20s,
                           .storage_delay = 10s,
                           .nodes = 3,
                           .votes = {{n1, 1}, {n2, 1}, {n3, 1}},
                           .boots = {{n2, kPeerBoot}}};
  LeaseRenewer renewer{at(0)};

  RenewerBench() { renewer.configure(request); }
};

// Returns a ping of n2 that acknowledges the ping that n1 sent at `acknowledged`.
HeartbeatSlot ping(std::uint64_t sent, std::uint64_t acknowledged, BootId boot = kOwnBoot) {
  return {kPeerBoot, sent, {{n1, {boot, acknowledged}}}};
}

}  // namespace

TEST_CASE_METHOD(RenewerBench, "renewer: a late acknowledgement renews from the time of its ping") {
  renewer.receive(LeasePath::storage, n2, ping(7, 1000), at(15000));
  CHECK(renewer.until() == at(21000));
  CHECK(renewer.report(at(20999)).paths == LeasePaths{.storage = true});
  CHECK(renewer.report(at(21000)).paths == LeasePaths{});
  SECTION("a daemon that does not know the length of the lease yet leaves it unchanged") {
    request.lease = 0s;
    renewer.configure(request);
    CHECK(renewer.until() == at(21000));
  }
  SECTION("a node that is to be fenced has no lease") {
    request.renews = false;
    renewer.configure(request);
    CHECK(renewer.until() == Instant{});
  }
  SECTION("two nodes have no lease") {
    request.nodes = 2;
    renewer.configure(request);
    CHECK(renewer.until() == Instant{});
  }
}

TEST_CASE_METHOD(RenewerBench, "renewer: an acknowledgement counts only for a ping of this boot") {
  renewer.receive(LeasePath::network, n2, ping(7, 1000, kPeerBoot), at(2000));
  renewer.receive(LeasePath::network, n2, ping(8, 2001), at(2000));
  renewer.receive(LeasePath::network, n1, ping(9, 1000), at(2000));
  CHECK(renewer.until() == Instant{});
}

TEST_CASE_METHOD(RenewerBench, "renewer: a ping that was refused is not accepted later") {
  renewer.receive(LeasePath::network, n2, ping(7, 0), at(1000));
  request.refused = {n2};
  renewer.configure(request);
  renewer.receive(LeasePath::network, n2, ping(8, 0), at(2000));
  request.refused.clear();
  renewer.configure(request);
  renewer.receive(LeasePath::storage, n2, ping(8, 0), at(30000));
  CHECK(renewer.accepted().at(n2).sent == 7);
  CHECK(renewer.report(at(30000)).accepted_at.at(n2) == at(1000));
}

TEST_CASE_METHOD(RenewerBench, "renewer: the storage is used only after the network was silent") {
  renewer.receive(LeasePath::network, n2, ping(7, 0), at(1000));
  renewer.receive(LeasePath::storage, n2, ping(8, 0), at(10999));
  CHECK(renewer.accepted().at(n2).sent == 7);
  renewer.receive(LeasePath::storage, n2, ping(9, 0), at(11000));
  CHECK(renewer.accepted().at(n2).sent == 9);
  CHECK(storage_delay(2s, 8s) == 10500ms);
  CHECK(storage_delay(2s, 14s) == 12s);
  CHECK(storage_delay(500ms, 1s) == 0s);
}

}  // namespace lease_renewer_test
