// Admission in the proposing node (R27): two trackers share one replicated state, and each test
// chooses the order in which their entries are applied.
#include "clusterd/engine/admin/commands/request_tracker.h"

#include <deque>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/admin/commands/request_outcome.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/site_operations.h"
#include "tests/support/catch.h"
#include "tests/support/component_bench.h"
#include "tests/support/two_sites.h"

namespace request_tracker_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// A synced, quorate daemon whose applied entries are durable at once.
class ProposingNode final : public FakeContext {
 public:
  ProposingNode(ClusterState& shared, std::uint32_t id)
      : FakeContext(shared, {NodeId(id), {}, {}, Incarnation(std::uint64_t{id} * 1000)}),
        shared_(shared) {}

  void request(ControlRequest what, std::optional<ConfigVersion> authorized_for = {}) {
    tracker_.on(*this, ClientRequest{ClientId(1), std::move(what), "alice", authorized_for}, {},
                replication);
    step();
  }
  // Reconciles until the tracker requests no immediate step.
  void step() {
    for (bool again = true; again;) {
      reset_deadline(now() + Duration(1));
      tracker_.reconcile(*this);
      for (const Effect& effect : effects()) {
        if (const auto* sent = std::get_if<Multicast>(&effect)) outbox.push_back(sent->message);
        if (const auto* sent = std::get_if<Reply>(&effect)) reply = sent->reply;
      }
      again = deadline() == now();
      begin_step(now() + step_duration);
    }
  }
  // Applies the oldest entry in flight, and returns its rejection.
  std::optional<Notice> deliver() {
    REQUIRE_FALSE(outbox.empty());
    const Message message = std::move(outbox.front());
    outbox.pop_front();
    proposal_delivered(message.body);
    const Applied applied = apply(shared_, {self().node, message, Digest(1)});
    tracker_.on_applied(*this, message.body, applied.rejection, applied.note);
    step();
    return applied.rejection;
  }
  // Receives the state from another node in a new view, without its own entries in flight.
  void rejoin() {
    outbox.clear();
    forget_proposals();
    tracker_.on_state_replaced(*this);
    step();
  }
  // Applies all entries, including retries, and returns their number.
  int deliver_all() {
    int count = 0;
    for (; !outbox.empty(); ++count) deliver();
    return count;
  }

  Duration step_duration{0};
  std::map<VmId, VmReplication> replication;
  std::deque<Message> outbox;
  std::optional<ControlReply> reply;

 private:
  ClusterState& shared_;
  RequestTracker tracker_;
};

VmCommand start_request(const std::string& name, bool group = false) {
  return {name, VmCommandKind::start, false, "", group};
}

// Three nodes of 8 GiB each run a VM of 4 GiB. The N+1 reserve has room for another 4 GiB.
struct Proposers : ClusterBuilder {
  ProposingNode first{state(), 1};
  ProposingNode second{state(), 2};

  Proposers() {
    for (const std::string name : {"n1", "n2", "n3"}) {
      node(name, {.memory = gib(8)}).vm("on-" + name, {.on = name});
    }
    state().config.domain_xml[Digest{}] = "<domain/>";
  }
  void stopped(const std::string& name, std::uint64_t memory, const std::string& group = "") {
    vm(name, {.memory = memory, .vcpus = 1}).vm_state(name).commanded = DesiredState::stopped;
    if (!group.empty()) declaration(name).policy.group = group;
  }
  // Leaves each node room for three more VMs of 4 GiB, and the reserve for five in all.
  void double_memory() {
    for (auto& [id, node] : state().nodes) node.facts.total.memory = gib(16);
  }
  bool started(const std::string& name) { return should_run(vm_state(name)); }
  std::size_t rejections_in_history() {
    std::size_t count = 0;
    for (const auto& [sequence, event] : state().history) {
      if (event.notice == notice::command_rejected) ++count;
    }
    return count;
  }
  std::optional<Notice> apply_as_is(Body body) {
    const Message message{state().position.epoch, Incarnation(1), state().time, std::move(body)};
    return apply(state(), {NodeId(1), message, Digest(1)}).rejection;
  }
};

}  // namespace

TEST_CASE_METHOD(Proposers, "an operator's entry is bound to the configuration that permitted it") {
  stopped("spare", gib(1));
  first.request(start_request("spare"), state().config.version);
  state().config.version = state().config.version.next();
  first.deliver_all();
  CHECK(first.reply.value().code == ReplyCode::rejected);
  CHECK_FALSE(started("spare"));
}

TEST_CASE_METHOD(Proposers, "proposals: of two starts that fit only separately, one is admitted") {
  stopped("a", gib(4));
  stopped("b", gib(4));
  first.request(start_request("a"));
  second.request(start_request("b"));
  CHECK_FALSE(first.deliver());
  CHECK(second.deliver() == notice::proposal_stale);
  CHECK_FALSE(second.reply);
  CHECK(rejections_in_history() == 0);

  CHECK(second.deliver() == notice::command_vm_admission);
  CHECK(first.reply.value().code == ReplyCode::done);
  CHECK(second.reply.value().code == ReplyCode::rejected);
  CHECK(started("a"));
  CHECK_FALSE(started("b"));
  CHECK(rejections_in_history() == 1);
  CHECK(state().history.rbegin()->second.by == "alice on n2");
}

TEST_CASE_METHOD(Proposers, "proposals: a start and a new VM cannot share the same capacity") {
  stopped("a", gib(4));
  ApplyConfiguration change{state().config.version};
  change.upsert.vms["new"].domain.uuid = VmId{numbered_uuid(3, 99)};
  change.upsert.vms["new"].domain.size = {gib(4), 1};
  first.request(start_request("a"));
  second.request(change);
  const bool start_wins = GENERATE(true, false);
  (start_wins ? first : second).deliver_all();
  CHECK((start_wins ? second : first).deliver_all() == 2);
  CHECK(started("a") == start_wins);
  CHECK(state().config.vms.contains("new") == !start_wins);
}

TEST_CASE_METHOD(Proposers, "proposals: concurrent starts that fit together both succeed") {
  double_memory();
  stopped("a", gib(4));
  stopped("b", gib(4));
  first.request(start_request("a"));
  second.request(start_request("b"));
  first.deliver_all();
  second.deliver_all();
  CHECK(second.reply.value().code == ReplyCode::done);
  CHECK(started("b"));
}

TEST_CASE_METHOD(Proposers,
                 "proposals: a group is sent at once and admitted until it is too large") {
  double_memory();
  for (int i = 0; i < 10; ++i) stopped("g" + std::to_string(i), gib(4), "web");
  first.request(start_request("web", true));
  CHECK(first.outbox.size() == 10);
  CHECK(first.deliver_all() == 10);
  CHECK(state().admitted.count == 5);
  CHECK(first.reply.value().code == ReplyCode::rejected);
  CHECK(rejections_in_history() == 5);
}

TEST_CASE_METHOD(Proposers, "proposals: the entries of a group follow its start order") {
  for (const char* name : {"a", "b", "c"}) stopped(name, gib(1), "web");
  declaration("a").policy.start_after = {{"c"}};
  declaration("b").policy.start_after = {{"a"}};
  const bool starts = GENERATE(true, false);
  const auto kind = starts ? VmCommandKind::start : VmCommandKind::stop;
  first.request(VmCommand{"web", kind, false, "", true});
  std::string order;
  for (const Message& message : first.outbox) {
    order += state().vms.at(std::get<VmCommandEntry>(message.body).vm).name;
  }
  CHECK(order == (starts ? "cab" : "bac"));
}

TEST_CASE_METHOD(Proposers,
                 "proposals: a decision is stale if the entry it relied on was overtaken") {
  stopped("g1", gib(1), "web");
  stopped("g2", gib(1), "web");
  stopped("large", gib(4));
  first.request(start_request("web", true));
  second.request(start_request("large"));
  second.deliver_all();
  // The second entry expects one admitted change, but it must be the group's own.
  CHECK(first.deliver() == notice::proposal_stale);
  CHECK(first.deliver() == notice::proposal_stale);
  CHECK(first.deliver_all() == 2);
  CHECK_FALSE(started("g1"));
  CHECK_FALSE(started("g2"));
}

TEST_CASE_METHOD(Proposers, "proposals: a command is evaluated again after a view change") {
  stopped("a", gib(4));
  first.request(start_request("a"));
  const Body old = first.outbox.at(0).body;
  state().position.epoch = state().position.epoch.next();
  node_state("n3").facts.total.memory = gib(4);
  CHECK(apply_as_is(old) == notice::proposal_stale);

  first.outbox.clear();
  first.forget_proposals();
  first.step();
  CHECK(first.deliver() == notice::command_vm_admission);
}

TEST_CASE_METHOD(Proposers, "proposals: a command is not repeated after a state transfer") {
  first.request(VmCommand{"on-n1", VmCommandKind::stop});
  REQUIRE_FALSE(apply_as_is(first.outbox.at(0).body));
  first.rejoin();
  CHECK(first.outbox.empty());
  CHECK(first.reply.value().code == ReplyCode::unknown);
}

TEST_CASE_METHOD(Proposers, "proposals: a duplicate of an admitted entry is not admitted again") {
  stopped("a", gib(4));
  const Body entry = prepare_proposal(state(), VmCommandEntry{vm_id("a")}, state().time);
  REQUIRE_FALSE(apply_as_is(entry));
  REQUIRE_FALSE(apply_as_is(VmCommandEntry{vm_id("a"), VmCommandKind::stop}));
  CHECK(apply_as_is(entry) == notice::proposal_stale);
  CHECK_FALSE(started("a"));
}

TEST_CASE_METHOD(Proposers, "proposals: a command that is always overtaken is finally rejected") {
  stopped("a", gib(1));
  first.request(start_request("a"));
  for (std::uint32_t i = 0; i < kMaxStaleProposals; ++i) {
    count_admission(state(), 7);
    REQUIRE(first.deliver() == notice::proposal_stale);
  }
  CHECK(first.outbox.empty());
  CHECK(first.reply.value().notices.at(0) == notice::request_contended);
}

TEST_CASE_METHOD(Proposers, "proposals: a retried start does not undo a later stop") {
  stopped("a", gib(1));
  first.request(start_request("a"));
  first.request(GENERATE(ControlRequest(VmCommand{"a", VmCommandKind::stop, false}),
                         ControlRequest(ClusterCommand{ClusterCommandKind::shutdown})));
  count_admission(state(), 7);
  REQUIRE(first.deliver() == notice::proposal_stale);
  CHECK(first.deliver_all() == 2);
  CHECK_FALSE(started("a"));
}

TEST_CASE_METHOD(Proposers, "proposals: a disarm does not wait for earlier commands") {
  stopped("a", gib(1));
  first.request(start_request("a"));
  first.request(ClusterCommand{ClusterCommandKind::disarm});
  CHECK(first.outbox.size() == 2);
}

TEST_CASE_METHOD(Proposers, "proposals: a group that is slow to decide is sent in parts") {
  double_memory();
  for (int i = 0; i < 20; ++i) stopped("g" + std::to_string(i), gib(1) / 16, "web");
  first.step_duration = std::chrono::seconds(6);
  first.request(start_request("web", true));
  CHECK(first.outbox.size() == 12);  // three steps of four decisions
  first.step_duration = Duration(0);
  first.deliver_all();
  CHECK(state().admitted.count == 20);
  CHECK(first.reply.value().code == ReplyCode::done);
}

TEST_CASE_METHOD(Proposers, "proposals: only the proposer searches for unsatisfiable rules") {
  ChangeConfiguration change{state().config.version};
  for (std::uint32_t i = 0; i < 4; ++i) {
    auto& declared = change.upsert.vms["new" + std::to_string(i)];
    declared.domain.uuid = VmId{numbered_uuid(3, 90 + i)};
    declared.domain.size = {gib(1) / 16, 1};
    auto& rules = declared.policy.placement.emplace();
    for (std::uint32_t j = 0; j < i; ++j) rules.anti_affinity.insert("new" + std::to_string(j));
  }
  CHECK(apply_as_is(prepare_proposal(state(), change, state().time)) == notice::config_finding);
  change.decision = decision_for(state());
  CHECK_FALSE(apply_as_is(change));
}

TEST_CASE_METHOD(Proposers, "proposals: a stop needs no decision and is never stale") {
  first.request(VmCommand{"on-n1", VmCommandKind::stop, false});
  count_admission(state(), 7);
  CHECK_FALSE(first.deliver());
}

TEST_CASE_METHOD(Proposers,
                 "proposals: apply follows the decision and does not evaluate it again") {
  stopped("large", gib(8));
  VmCommandEntry start{vm_id("large")};
  CHECK(apply_as_is(start) == notice::proposal_stale);
  start.decision = decision_for(state());
  SECTION("a start that this version would deny") {
    CHECK_FALSE(apply_as_is(start));
  }
  SECTION("a migration target that this version would not choose") {
    VmCommandEntry migrate{vm_id("on-n1"), VmCommandKind::migrate};
    migrate = std::get<VmCommandEntry>(prepare_proposal(state(), migrate, state().time));
    REQUIRE(migrate.decision.value().target == NodeId(2));
    migrate.decision->target = NodeId(3);
    SECTION("is used") {
      CHECK_FALSE(apply_as_is(migrate));
      CHECK(vm_state("on-n1").migration.requested.value().to == NodeId(3));
    }
    SECTION("is stale if the VM had another operation since") {
      vm_state("on-n1").generation = Generation(2);
      CHECK(apply_as_is(migrate) == notice::proposal_stale);
    }
  }
}

TEST_CASE_METHOD(LoggedCluster, "requests: a new check of resources waits only for members") {
  LogIndex checked;
  const auto is_done = [&] {
    return std::holds_alternative<ControlReply>(
        evaluate_wait(state(), WaitForChecks{}, now(), checked));
  };
  node_state("n2").checks.requested = node_state("n3").checks.requested = 1;
  node_state("n2").checks.completed = 1;
  CHECK_FALSE(is_done());
  lose("n3");
  CHECK(is_done());
}

TEST_CASE_METHOD(TwoSites, "requests: a plan does not move while its replication is failing") {
  const bool fails_back = GENERATE(false, true);
  if (fails_back) {
    north.must(north.order(SiteOpKind::switchover));
    hand_over(north);
    exchange();
    south.activate();
    south.run("web", "n1");
    exchange();
    north.report_point();
  }
  ProposingNode node(north.state(), 1);
  VmReplication& observed = node.replication[north.web];
  observed.generation = north.plan().generation;
  if (GENERATE(false, true)) observed.newest = north.now();
  SiteCommand command = north.request(fails_back ? SiteOpKind::failback : SiteOpKind::switchover);
  command.dry_run = true;
  const auto outcome = [&] {
    node.request(command);
    return node.reply.value().notices.at(0);
  };
  CHECK(outcome() == notice::plan_operation_possible);
  observed.error = "the journal is missing";
  CHECK(outcome() == notice::plan_replica_failing);
  command.force = true;
  CHECK(outcome() == notice::plan_operation_possible);
}

TEST_CASE_METHOD(TwoSites, "requests: a move onto a larger device needs a confirmation (V10)") {
  ProposingNode node(north.state(), 1);
  VmReplication& observed = node.replication[north.web];
  observed.generation = north.plan().generation;
  observed.disks.push_back({DiskId(7), "vda", 512});
  observed.enlarged.insert(DiskId(7));
  SiteCommand command = north.request(SiteOpKind::switchover);
  command.accept_disks = GENERATE(false, true);
  node.request(command);
  const bool is_refused = node.reply && !node.reply->notices.empty() &&
                          node.reply->notices.at(0) == notice::plan_disks_unconfirmed;
  CHECK(is_refused == !command.accept_disks);
  CHECK(node.outbox.empty() == is_refused);
}

TEST_CASE_METHOD(TwoSites, "requests: a late first point voids the instant of a failover (V9)") {
  south.state().config.recovery_plans.at("shop").instant_every = Duration(60000);
  ProposingNode node(south.state(), 1);
  node.replication[south.web].instants = {south.now()};
  SiteCommand command = south.request(SiteOpKind::failover);
  if (GENERATE(false, true)) command.point = south.now();
  node.request(command);
  REQUIRE(node.reply.value().notices.at(0) == notice::progress_site_silence);

  const PlanMember with_point = south.plan().vms.at(south.web);
  south.plan().vms[VmId{numbered_uuid(3, 99)}] = with_point;
  node.step();
  CHECK((node.reply.value().notices.at(0) == notice::plan_has_no_instant) == !command.point);
  CHECK(node.outbox.empty());
}

}  // namespace request_tracker_test
