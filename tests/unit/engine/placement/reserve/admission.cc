// Tests that new demand which breaks the reserve is rejected or causes a warning.
#include "clusterd/engine/placement/reserve/admission.h"

#include <algorithm>

#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/reserve.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace admission_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

constexpr NodeId n1{1};

Applied deliver(ClusterState& state, Body body) {
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = Incarnation(1);
  message.stamp = state.time + Duration(10);
  message.body = prepare_proposal(state, std::move(body), message.stamp);
  return apply(state, {n1, message, Digest(1)});
}

// Three nodes of 8 GiB with one VM of 4 GiB each. They tolerate one failure, but not two.
ClusterBuilder three_nodes() {
  ClusterBuilder cluster;
  for (const char* name : {"n1", "n2", "n3"}) cluster.node(name, {.memory = gib(8)});
  for (const char* name : {"1", "2", "3"}) {
    cluster.vm(std::string("vm") + name, {.on = std::string("n") + name});
  }
  cluster.state().config.domain_xml[Digest{}] = "<domain/>";
  return cluster;
}

ClusterBuilder& stopped(ClusterBuilder& cluster, const std::string& name, std::uint64_t memory) {
  cluster.vm(name, {.memory = gib(memory)});
  cluster.command(name, DesiredState::stopped);
  return cluster;
}

ChangeConfiguration change(const ClusterBuilder& cluster) {
  ChangeConfiguration body;
  body.base = cluster.build().config.version;
  return body;
}

// Returns a change that declares a new VM. `memory` is in GiB.
ChangeConfiguration with_vm(ClusterBuilder& cluster, const std::string& name,
                            std::uint64_t memory) {
  ChangeConfiguration body = change(cluster);
  VmDeclaration& vm = body.upsert.vms[name];
  vm.domain.uuid = VmId{numbered_uuid(3, 99)};
  vm.domain.size = {gib(memory), 2};
  return body;
}

std::vector<Finding> about_reserve(const ValidatedChange& validated) {
  std::vector<Finding> found;
  for (const Finding& finding : validated.findings) {
    if (finding.notice.code().starts_with("admission_")) found.push_back(finding);
  }
  return found;
}

std::size_t alarms(const ClusterState& state) {
  std::size_t count = 0;
  for (const auto& [sequence, event] : state.history) {
    count += event.kind == EventKind::alarm ? 1U : 0U;
  }
  return count;
}

// Returns whether `whole` contains `part` with the same arguments.
bool includes(const std::optional<Notice>& whole, const Notice& part) {
  if (!whole) return false;
  const auto& all = whole->parts;
  return std::search(all.begin(), all.end(), part.parts.begin(), part.parts.end()) != all.end();
}

// Returns whether `whole` contains a notice of this code whose first argument is `first`.
template <class T>
bool includes(const std::optional<Notice>& whole, NoticeCode code, const T& first) {
  if (!whole) return false;
  const auto at = std::ranges::find(whole->parts, code.name, &NoticePart::code);
  if (at == whole->parts.end()) return false;
  const Notice wanted = NoticeType<1>{code}(first);
  return std::mismatch(wanted.parts.begin() + 1, wanted.parts.end(), at + 1, whole->parts.end())
             .first == wanted.parts.end();
}

}  // namespace

TEST_CASE("admission: a start that would break the reserve is rejected with the cause") {
  ClusterBuilder cluster = three_nodes();
  stopped(cluster, "fits", 4);
  stopped(cluster, "big", 4);
  ClusterState state = cluster.build();
  // Two nodes can run at most four VMs of 4 GiB.
  CHECK_FALSE(
      deliver(state, VmCommandEntry{cluster.vm_id("fits"), VmCommandKind::start, 0}).rejection);
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("big"), VmCommandKind::start, 0});
  CHECK(includes(applied.rejection, notice::command_vm_admission, "big"));
  CHECK(includes(applied.rejection, notice::admission_denied, 1));
  CHECK(applied.rejection.value().contains(notice::reserve_vm_unplaceable));
  CHECK(state.vms.at(cluster.vm_id("big")).commanded == DesiredState::stopped);
}

TEST_CASE("admission: `warn` accepts the start, and warns the client and the history") {
  ClusterBuilder cluster = three_nodes();
  stopped(cluster, "big", 4);
  stopped(cluster, "more", 4);
  cluster.settings([](ClusterSettings& s) { s.admission = Admission::warn; });
  ClusterState state = cluster.build();
  CHECK_FALSE(deliver(state, VmCommandEntry{cluster.vm_id("big"), VmCommandKind::start, 0}).note);
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("more"), VmCommandKind::start, 0});
  CHECK_FALSE(applied.rejection);
  CHECK(includes(applied.note, notice::command_vm_admission, "more"));
  CHECK(includes(applied.note, notice::admission_reserve_broken, 1));
  CHECK(should_run(state.vms.at(cluster.vm_id("more"))));
  CHECK(alarms(state) == 1);
}

TEST_CASE("admission: a reserve that is already broken blocks nothing") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"}).vm("vm5", {.on = "n2"});  // five VMs do not fit on two nodes
  stopped(cluster, "vm6", 4);
  ClusterState state = cluster.build();
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("vm6"), VmCommandKind::start, 0});
  CHECK_FALSE(applied.rejection);
  CHECK_FALSE(applied.note);
}

TEST_CASE("admission: a repeated start, a restart and a stop are not new demand") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"});
  ClusterState state = cluster.build();
  for (const VmCommandKind order :
       {VmCommandKind::start, VmCommandKind::restart, VmCommandKind::stop}) {
    CHECK_FALSE(deliver(state, VmCommandEntry{cluster.vm_id("vm4"), order, 0}).rejection);
  }
}

TEST_CASE("admission: managing a running VM again is new demand") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(4)}).node("n2", {.memory = gib(8)});
  cluster.node("n3", {.memory = gib(4)});
  cluster.vm("vm1", {.on = "n2"}).vm("vm2", {.on = "n2"}).vm("vm3", {.on = "n3"});
  cluster.command("vm2", DesiredState::unmanaged);
  ClusterState state = cluster.build();
  // n1 has room for only one of the VMs of n2.
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("vm2"), VmCommandKind::manage, 0});
  CHECK(includes(applied.rejection, notice::command_vm_admission, "vm2"));
  CHECK(includes(applied.rejection, notice::admission_denied, 1));
  CHECK(includes(applied.rejection, notice::reserve_vm_unplaceable, std::vector{"n2"}));
}

TEST_CASE("admission: a VM that fits on no node needs no reserve") {
  ClusterBuilder cluster = three_nodes();
  stopped(cluster, "large", 9);
  ClusterState state = cluster.build();
  CHECK_FALSE(
      deliver(state, VmCommandEntry{cluster.vm_id("large"), VmCommandKind::start, 0}).rejection);
}

TEST_CASE("admission: a preemptible VM needs no reserve") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"});
  stopped(cluster, "dev", 4);
  cluster.declaration("dev").policy.preemptible = true;
  ClusterState state = cluster.build();
  CHECK_FALSE(
      deliver(state, VmCommandEntry{cluster.vm_id("dev"), VmCommandKind::start, 0}).rejection);
}

TEST_CASE("admission: a recovery proceeds although it breaks the reserve") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"});
  const ClusterState state = cluster.record_death("n1").build();
  const VmPlan plan = plan_vms(state, state.time);
  REQUIRE(plan.intents.size() == 2);
  ClusterState after = state;
  for (const Body& intent : plan.intents) {
    const StartVm& start = std::get<StartVm>(intent);
    Message message;
    message.epoch = state.position.epoch;
    message.incarnation = Incarnation(2);
    message.stamp = after.time;
    message.body = start;
    CHECK_FALSE(apply(after, {NodeId(2), message, Digest(1)}).rejection);
  }
}

TEST_CASE("admission: a change that would break the reserve is an error at the changed path") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"});
  ClusterState state = cluster.build();
  const ChangeConfiguration body = with_vm(cluster, "web", 4);
  const auto found = about_reserve(evaluate_change(state, body));
  REQUIRE(found.size() == 1);
  CHECK(found[0].severity == Severity::error);
  CHECK(found[0].path == "vms.web");
  CHECK(includes(found[0].notice, notice::admission_denied, 1));
  CHECK(
      includes(deliver(state, body).rejection, notice::config_finding("vms.web", found[0].notice)));
  CHECK(state.config.vms.count("web") == 0);

  ChangeConfiguration warned = body;
  warned.upsert.cluster = state.config.cluster;
  warned.upsert.cluster->admission = Admission::warn;
  const auto warnings = about_reserve(evaluate_change(state, warned));
  REQUIRE(warnings.size() == 1);
  CHECK(warnings[0].severity == Severity::warning);
  CHECK_FALSE(deliver(state, warned).rejection);
  CHECK(state.config.vms.count("web") == 1);
  CHECK(alarms(state) == 1);
}

TEST_CASE("admission: a larger VM, a smaller node and a stricter rule are new demand") {
  ClusterBuilder cluster = three_nodes();
  cluster.vm("vm4", {.on = "n1"});
  const ClusterState state = cluster.build();
  const auto validated = [&](const std::function<void(Declarations&)>& what) {
    ChangeConfiguration body = change(cluster);
    what(body.upsert);
    const auto found = about_reserve(evaluate_change(state, body));
    return found.size() == 1 && found[0].severity == Severity::error ? found[0].path : "";
  };
  CHECK(validated([&](Declarations& d) {
          d.vms["vm1"] = state.config.vms.at("vm1");
          d.vms["vm1"].policy.memory = gib(5);
        }) == "vms.vm1");
  CHECK(validated([&](Declarations& d) {
          d.nodes["n3"] = state.config.nodes.at("n3");
          d.nodes["n3"].capacity = Resources{gib(7), 32};
        }) == "nodes.n3");
  CHECK(validated([&](Declarations& d) {
          d.vms["vm1"] = state.config.vms.at("vm1");
          d.vms["vm1"].policy.placement = PlacementRules{};
          d.vms["vm1"].policy.placement->allow = {"n1"};
        }) == "vms.vm1");
  CHECK(validated([&](Declarations& d) {
          d.cluster = state.config.cluster;
          d.cluster->overcommit.memory = 900;
        }) == "cluster.reserve");
  CHECK(validated([&](Declarations& d) {
          d.cluster = state.config.cluster;
          d.cluster->timers.ack_timeout = Duration(1500);
        }).empty());
}

TEST_CASE("review: the reserve after the change is shown unless the change is rejected") {
  ClusterBuilder cluster = three_nodes();
  const ClusterState state = cluster.build();
  const ConfigurationReview good = review(state, with_vm(cluster, "web", 4), state.time);
  REQUIRE(good.reserve);
  CHECK(good.reserve->capacity.ok);
  CHECK(good.reserve->required == 1);
  CHECK(good.reserve->capacity.tolerated == 1);
  // These nodes cannot be fenced. That is reported, and does not reject the change.
  CHECK(good.reserve->tolerated == 0);
  CHECK(good.reserve->limit.cause == LimitCause::no_fence_method);
  ChangeConfiguration warned = with_vm(cluster, "web", 4);
  warned.upsert.vms["db"] = warned.upsert.vms["web"];
  warned.upsert.vms["db"].domain.uuid = VmId{numbered_uuid(3, 98)};
  CHECK_FALSE(review(state, warned, state.time).reserve);
  warned.upsert.cluster = state.config.cluster;
  warned.upsert.cluster->admission = Admission::warn;
  const ConfigurationReview broken = review(state, warned, state.time);
  REQUIRE(broken.reserve);
  CHECK_FALSE(broken.reserve->capacity.ok);
  CHECK_FALSE(broken.reserve->blocking.empty());
}

TEST_CASE("admission: changes that cannot affect the reserve are not checked") {
  ClusterBuilder cluster = three_nodes();
  const Configuration before = cluster.build().config;
  CHECK_FALSE(find_reserve_change(before, before));
  Configuration after = before;
  after.cluster.timers.ack_timeout = Duration(1);
  after.cluster.admission = Admission::warn;
  after.nodes["n1"].fencing = {{"bmc"}};
  after.fence_devices["bmc"].agent = "fence_x";
  after.vms["vm1"].policy.rto = Duration(60000);
  after.vms["vm1"].domain.xml = Digest(7);
  after.cluster.description = after.nodes["n1"].description = "text";
  after.vms["vm1"].policy.description = "text";
  after.vms["vm1"].policy.labels.emplace()["env"] = "prod";
  after.vms["vm1"].domain.signatures["disk/vdb"] = {.source = "/san/data", .written = true};
  CHECK_FALSE(find_reserve_change(before, after));
  after.vms["vm1"].policy.priority = 7;
  CHECK(find_reserve_change(before, after) == "vms.vm1");
  after.nodes.erase("n3");
  CHECK(find_reserve_change(before, after) == "cluster.reserve");
}

TEST_CASE("admission: the first configuration of a new cluster must keep the reserve") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(8)}).node("n2", {.memory = gib(8)});
  cluster.state().config.domain_xml[Digest{}] = "<domain/>";
  ChangeConfiguration body = change(cluster);
  for (int i = 1; i <= 3; ++i) {
    VmDeclaration& vm = body.upsert.vms["vm" + std::to_string(i)];
    vm.domain.uuid = VmId{numbered_uuid(3, static_cast<std::uint64_t>(i))};
    vm.domain.size = {gib(4), 2};
  }
  ClusterState state = cluster.build();
  const auto rejection = deliver(state, body).rejection;
  CHECK(includes(rejection, notice::config_finding, "cluster.reserve"));
  CHECK(includes(rejection, notice::admission_denied, 1));
  body.upsert.vms.erase("vm3");
  CHECK_FALSE(deliver(state, body).rejection);
}

TEST_CASE("admission: raising the reserve beyond the capacity causes only a warning") {
  ClusterBuilder cluster = three_nodes();
  const ClusterState state = cluster.build();
  ChangeConfiguration body = change(cluster);
  body.upsert.cluster = state.config.cluster;
  body.upsert.cluster->reserve_host_failures = 2;
  const auto found = about_reserve(evaluate_change(state, body));
  REQUIRE(found.size() == 1);
  CHECK(found[0].severity == Severity::warning);
  CHECK(includes(found[0].notice, notice::admission_reserve_not_reached, 2));
  SECTION("the previous reserve is still enforced") {
    body.upsert.vms = with_vm(cluster, "web", 4).upsert.vms;
    body.upsert.vms["db"] = body.upsert.vms["web"];
    body.upsert.vms["db"].domain.uuid = VmId{numbered_uuid(3, 98)};
    const auto both = about_reserve(evaluate_change(state, body));
    REQUIRE(both.size() == 1);
    CHECK(both[0].severity == Severity::error);
    CHECK(includes(both[0].notice, notice::admission_denied, 1));
  }
  SECTION("a lowered reserve applies immediately") {
    body.upsert.cluster->reserve_host_failures = 0;
    body.upsert.vms = with_vm(cluster, "web", 4).upsert.vms;
    body.upsert.vms["db"] = body.upsert.vms["web"];
    body.upsert.vms["db"].domain.uuid = VmId{numbered_uuid(3, 98)};
    CHECK(about_reserve(evaluate_change(state, body)).empty());
  }
}

TEST_CASE("admission: a single node has no reserve to break") {
  ClusterBuilder cluster;
  cluster.node("n1");
  stopped(cluster, "web", 4);
  ClusterState state = cluster.build();
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("web"), VmCommandKind::start, 0});
  CHECK_FALSE(applied.rejection);
  CHECK_FALSE(applied.note);
}

TEST_CASE("admission: a node with unknown capacity causes only a warning") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(8)}).node("n2", {.memory = gib(8)});
  stopped(cluster, "web", 4);
  Notice expected = notice::admission_inventory_pending(1, "n2");
  SECTION("its inventory is pending") {
    cluster.state().view.voters.at(NodeId(2)).inventory_done = false;
  }
  SECTION("it is joining") {
    cluster.state().view.voters.at(NodeId(2)).phase = MemberPhase::joining;
  }
  SECTION("it has reported no memory") {
    cluster.node_state("n2").facts.total = {};
    expected = notice::admission_capacity_unknown(1, "n2");
  }
  ClusterState state = cluster.build();
  const Applied applied =
      deliver(state, VmCommandEntry{cluster.vm_id("web"), VmCommandKind::start, 0});
  CHECK_FALSE(applied.rejection);
  CHECK(includes(applied.note, expected));
}

TEST_CASE("admission: the denial names all nodes of the set that is not recoverable") {
  ClusterBuilder cluster = three_nodes().node("n4", {.memory = gib(8)});
  cluster.settings([](ClusterSettings& s) { s.reserve_host_failures = 3; });
  const ClusterState after = cluster.build();
  cluster.command("vm3", DesiredState::stopped).vm_state("vm3").holders.clear();
  const auto denial = check_admission(cluster.state(), after, after.time);
  CHECK(includes(denial.value().reason, notice::admission_denied, 3));
  CHECK(includes(denial->reason, notice::reserve_vm_unplaceable, std::vector{"n1", "n2", "n3"}));
}

TEST_CASE("admission: a migration is suggested if more memory would not help") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3");
  cluster.vm("db", {.on = "n1", .placement = {.anti_affinity = {"a", "b"}}}).vm("a", {.on = "n2"});
  cluster.vm("b");
  const ClusterState before = ClusterBuilder(cluster).command("b", DesiredState::stopped).build();
  const auto denial = check_admission(before, cluster.run("b", "n3").state(), before.time);
  const std::vector reasons{
      notice::node_exclusion_reason(std::vector{"n2"}, notice::excluded_anti_affinity("a")),
      notice::node_exclusion_reason(std::vector{"n3"}, notice::excluded_anti_affinity("b"))};
  const Notice cause =
      notice::reserve_vm_unplaceable(std::vector{"n1"}, "db", notice::node_exclusion_list(reasons));
  CHECK(denial.value().reason ==
        notice::admission_denied(1, cause, notice::remedy_migrate("a", "n2", "n3")));
}

TEST_CASE("admission: on empty nodes, the denial names what keeps the VM off the others") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.provides = {"san"}});
  cluster.node("n2", {.memory = gib(8)}).node("n3", {.memory = gib(8)});
  const auto denial_for = [&](const VmOptions& options) {
    cluster.vm("db", options).command("db", DesiredState::stopped);
    ClusterState state = cluster.build();
    return deliver(state, VmCommandEntry{cluster.vm_id("db"), VmCommandKind::start, 0})
        .rejection.value();
  };
  const std::vector others{"n2", "n3"};
  SECTION("a rule") {
    const Notice denial = denial_for({.needs = {"san"}});
    CHECK(includes(denial, notice::node_exclusion_reason, others));
    CHECK(denial.contains(notice::excluded_requires));
    CHECK(includes(denial, notice::remedy_allow_node, "db"));
  }
  SECTION("its size") {
    const Notice denial = denial_for({.memory = gib(12)});
    CHECK(includes(denial, notice::node_exclusion_reason, others));
    CHECK(includes(denial, notice::excluded_memory, Bytes{gib(12)}));
  }
}

TEST_CASE("admission: a reserve that is too hard to prove counts as broken") {
  // Even VM sizes waste 1 GiB on each node of odd size, which only a full search would show.
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(2000)});
  for (std::uint64_t i = 0; i < 12; ++i) {
    cluster.node("odd" + std::to_string(i), {.memory = gib(101 + 2 * i)});
  }
  const ClusterState before = cluster.build();
  for (std::uint64_t i = 0; i < 42; ++i) {
    const std::uint64_t size = i == 0 ? 16 : 26 + 2 * (i % 7);
    cluster.vm("vm" + std::to_string(i), {.on = "n1", .memory = gib(size)});
  }
  const AdmissionDenial denial = check_admission(before, cluster.state(), before.time).value();
  CHECK(denial.rejects);
  CHECK(denial.reason.contains(notice::reserve_undecided));
}

TEST_CASE("admission: the repair of a VM with unsafe disks is never rejected") {
  ClusterBuilder cluster = three_nodes();
  cluster.state().config.cluster.reserve_host_failures = 1;
  cluster.state().config.cluster.admission = Admission::enforce;
  cluster.vm("db", {.memory = gib(4)});
  cluster.vm("mail", {.on = "n1", .memory = gib(4)});
  const ClusterState after = cluster.build();
  REQUIRE_FALSE(reserve_of(after, after.time).ok);
  cluster.vm_state("db").definition.missed["disk/vda"] = {n1, "/san/overlay"};
  const auto denial = check_admission(cluster.build(), after, after.time);
  CHECK_FALSE(denial.value().rejects);
}

}  // namespace admission_test
