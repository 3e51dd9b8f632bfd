// Runs three complete controllers on one log. Regardless of the local events between deliveries,
// they must have the same state at every position (S5). An operation may be dispatched only after
// every synced member has applied its intent and made it durable (R1).
//
// Query results, operation results, client requests and time steps are random and need not be
// consistent. Daemons crash and restart from their stored state, and views change.
#include <algorithm>
#include <deque>
#include <memory>
#include <span>
#include <vector>

#include "clusterd/base/overloaded.h"
#include "clusterd/codec/record.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/state_digest.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/random_value.h"

namespace replicas_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;
using std::chrono::milliseconds;

constexpr std::uint32_t kNodes = 3;
const std::string kXml = "<domain/>";

// The group delivers views and messages in one total order.
struct Packet {
  GroupMember sender;
  Message message;
};
using Item = std::variant<ViewChanged, Packet>;

struct Daemon {
  std::unique_ptr<Controller> controller;
  NodeIdentity self;
  Instant now{};
  std::size_t next = 0;             // the index of the next item in the stream
  std::deque<Message> outbox;       // sent, not yet ordered
  std::vector<Event> pending;       // port results that have not been delivered
  LogIndex durable;                 // the highest index that the store has confirmed
  std::optional<LogIndex> hanging;  // a sync that completes only when a state is installed
  std::size_t stale = 0;            // pending store results that refer to a replaced log
  bool exited = false;
};

bool from_store(const Event& event) {
  return std::holds_alternative<StoreSynced>(event);
}

class Group {
 public:
  explicit Group(std::uint64_t seed) : prng_(seed) {
    for (std::uint32_t id = 1; id <= kNodes; ++id) begin(NodeId(id), StartingPoint{});
    change_view();
  }

  void create_cluster();
  void run_with_faults(int steps);
  // Restarts a daemon with log entries that no other node has, and whose sync hangs.
  void return_ahead(NodeId id);
  // Ends all faults and delivers every message and result.
  void settle();
  void check_agreement();

  std::size_t positions() const { return digests_.size(); }
  std::size_t starts() const { return dispatched_.size(); }

 private:
  void begin(NodeId id, StartingPoint start);
  void crash(NodeId id, LogIndex ahead = {});
  void reboot(NodeId id);
  void isolate(NodeId id);
  void reboot_fenced();
  void change_view();
  GroupMember member(NodeId id) const {
    return {id, static_cast<std::uint32_t>(daemons_.at(id).self.incarnation.value)};
  }

  void step(Daemon& daemon, const Event& event);
  void perform(Daemon& daemon, const Effect& effect);
  void check_dispatch(const Daemon& daemon, const OpId& op);
  bool was_notified_of_death(const Daemon& daemon) const;
  void check_position(const Daemon& daemon);
  void deliver(Daemon& daemon);
  void send_next(Daemon& daemon);
  void drain(Daemon& daemon);
  void complete_request(Daemon& daemon);
  void inject_event(Daemon& daemon);
  ControlRequest some_request(const Daemon& daemon);
  VmId some_vm(const Daemon& daemon);
  Event power_result(const DispatchPower& what);

  Prng prng_;
  std::map<NodeId, Daemon> daemons_;
  std::vector<Item> stream_;
  std::uint64_t incarnations_ = 0;
  FlatMap<NodeId, std::uint64_t> boots_;
  FlatSet<NodeId> fenced_;
  std::optional<NodeId> isolated_;                         // alone, and not quorate
  std::map<std::pair<LogIndex, Digest>, Digest> digests_;  // by index and chain
  std::set<std::pair<Incarnation, OpId>> dispatched_;
};

void Group::begin(NodeId id, StartingPoint start) {
  Daemon& daemon = daemons_[id];
  daemon = Daemon{};
  daemon.self = {id, MachineId{numbered_uuid(2, id.value)},
                 BootId{numbered_uuid(4, (std::uint64_t{id.value} << 32) + boots_[id])},
                 Incarnation(++incarnations_)};
  daemon.now = Instant(milliseconds(prng_.between(0, 1000000)));
  daemon.durable = start.state.position.index;
  daemon.next = stream_.size();  // the view that adds this daemon
  daemon.controller = std::make_unique<Controller>(daemon.self, std::move(start), daemon.now);
}

// Restarts the daemon from its stored state. The page cache survives, so no entry is lost.
void Group::crash(NodeId id, LogIndex ahead) {
  const Daemon& dead = daemons_.at(id);
  StartingPoint start;
  start.state = dead.controller->state();
  start.condition =
      start.state.cluster == ClusterId{} ? StoreCondition::blank : StoreCondition::intact;
  Position& at = start.state.position;
  if (ahead.value > 0) at = {Epoch(0), at.epoch, LogIndex(at.index.value + ahead.value), Digest(1)};
  begin(id, std::move(start));
  if (isolated_ == id) isolated_.reset();
  change_view();
  step(daemons_.at(id), HypervisorConnection{true, ""});
}

void Group::return_ahead(NodeId id) {
  crash(id, LogIndex(30));
  Daemon& daemon = daemons_.at(id);
  daemon.hanging = daemon.durable;
}

void Group::reboot(NodeId id) {
  ++boots_[id];
  crash(id);
}

// Isolates the node. A node that was isolated before rejoins.
void Group::isolate(NodeId id) {
  if (isolated_) daemons_.at(*isolated_).next = stream_.size();
  isolated_ = id;
  change_view();
  Daemon& daemon = daemons_.at(id);
  daemon.outbox.clear();
  ViewChanged alone = std::get<ViewChanged>(stream_.back());
  alone.members = {member(id)};
  alone.ring = {id};
  alone.quorum.quorate = false;
  step(daemon, alone);
}

// A node that was confirmed dead can rejoin only with a new boot.
void Group::reboot_fenced() {
  FlatSet<NodeId> dead;
  for (const auto& [id, daemon] : daemons_) {
    for (const auto& [other, observer] : daemons_) {
      const auto& nodes = observer.controller->state().nodes;
      const auto known = nodes.find(id);
      if (known != nodes.end() && known->second.dead.contains(daemon.self.boot)) {
        dead.insert(id);
      }
    }
  }
  for (const NodeId id : dead) reboot(id);
}

void Group::change_view() {
  ViewChanged view;
  for (const auto& [id, daemon] : daemons_) {
    view.quorum.votes[id] = 1;
    view.quorum.names[id] = "n" + std::to_string(id.value);
    if (isolated_ == id) continue;
    view.members.push_back(member(id));
    view.ring.insert(id);
  }
  view.quorum.quorate = true;
  view.quorum.wait_for_all = prng_.chance(500);
  stream_.emplace_back(view);
}

void Group::step(Daemon& daemon, const Event& event) {
  if (daemon.exited) return;
  const Effects effects = daemon.controller->step(daemon.now, event);
  for (const Effect& effect : effects) perform(daemon, effect);
  check_position(daemon);
}

// Replicas at the same position of the same log must have the same state.
void Group::check_position(const Daemon& daemon) {
  const ClusterState& state = daemon.controller->state();
  const Position& at = state.position;
  const auto [known, fresh] = digests_.try_emplace({at.index, at.chain}, Digest{});
  if (fresh) {
    known->second = state_digest(state);
  } else {
    REQUIRE(known->second == state_digest(state));
  }
}

void Group::check_dispatch(const Daemon& daemon, const OpId& op) {
  const ClusterState& state = daemon.controller->state();
  REQUIRE(dispatched_.insert({daemon.self.incarnation, op}).second);
  REQUIRE(op.epoch <= state.position.epoch);
  for (const auto& [id, known] : state.view.voters) {
    const Daemon& other = daemons_.at(id);
    // A daemon that has crashed since may have acknowledged the entry before the crash.
    if (known.phase != MemberPhase::synced || known.incarnation != other.self.incarnation) continue;
    REQUIRE(other.controller->state().position.index >= op.index);
    REQUIRE(other.durable >= state.durable_floor);
  }
}

// Only such a node may destroy its VMs without an intent in the log.
bool Group::was_notified_of_death(const Daemon& daemon) const {
  return std::ranges::any_of(std::span(stream_).first(daemon.next), [&](const Item& item) {
    const auto* packet = std::get_if<Packet>(&item);
    const auto* fenced = packet ? std::get_if<NotifyFenced>(&packet->message.body) : nullptr;
    return fenced != nullptr && fenced->host == NodeBoot{daemon.self.node, daemon.self.boot};
  });
}

Event Group::power_result(const DispatchPower& what) {
  PowerOperationEnded ended{what.op, what.target, Outcome::unknown, {}, {}, "silent"};
  const bool acts = what.kind == PowerOpKind::fence && isolated_ == what.target;
  const bool reads = what.kind == PowerOpKind::power_status;
  if (!prng_.chance(700) || what.levels.empty() || !(acts || reads)) return ended;
  if (acts) fenced_.insert(what.target);
  ended.outcome = Outcome::done;
  for (const NamedDevice& device : what.levels.front()) {
    ended.statuses[device.name] = what.kind == PowerOpKind::power_status ? Power::on : Power::off;
    ended.level.push_back(device.name);
  }
  return ended;
}

void Group::perform(Daemon& daemon, const Effect& effect) {
  RandomValue random(prng_, 0);
  const auto later = [&](Event event) { daemon.pending.push_back(std::move(event)); };
  const auto query = [&](const VmId& vm, std::uint64_t number) {
    DomainQueried result{vm, number, std::nullopt};
    if (prng_.chance(700))
      result.found = DomainObservation{vm, random.make<DomainState>(), false, {}};
    later(result);
  };
  std::visit(
      overloaded{
          [&](const Multicast& what) {
            const auto* ack = std::get_if<Ack>(&what.message.body);
            if (ack != nullptr) REQUIRE(ack->durable <= daemon.durable);
            daemon.outbox.push_back(what.message);
          },
          [&](const SyncLog& what) {
            later(StoreSynced{what.upto, true, ""});
          },
          [&](const InstallState& what) {
            if (daemon.hanging) later(StoreSynced{*daemon.hanging, true, ""});
            daemon.hanging.reset();
            daemon.stale = static_cast<std::size_t>(
                std::count_if(daemon.pending.begin(), daemon.pending.end(), from_store));
            daemon.durable = what.upto;
            later(StoreSynced{what.upto, true, ""});
          },
          [&](const SendSnapshot& what) {
            Message message;
            message.incarnation = daemon.self.incarnation;
            message.body = Snapshot{what.mark, encode_state(daemon.controller->state())};
            daemon.outbox.push_back(std::move(message));
          },
          [&](const DispatchStart& what) {
            check_dispatch(daemon, what.op);
            REQUIRE(daemon.controller->state().durable_floor >= what.op.index);
            const auto& holders = daemon.controller->state().vms.at(what.vm).holders;
            REQUIRE(holders.size() == 1);
            REQUIRE(holders.begin()->first == NodeBoot{daemon.self.node, daemon.self.boot});
            const bool there = prng_.chance(500);
            later(VmOperationEnded{what.op, what.vm, there ? Outcome::done : random.make<Outcome>(),
                                   there ? DomainState::running : DomainState::absent, ""});
          },
          [&](const DispatchStop& what) {
            if (what.op.epoch == kCleanupEpoch) {
              REQUIRE(was_notified_of_death(daemon));
            } else {
              check_dispatch(daemon, what.op);
            }
            later(VmOperationEnded{what.op, what.vm, Outcome::done, DomainState::absent, ""});
          },
          [&](const DispatchPower& what) {
            check_dispatch(daemon, what.op);
            later(power_result(what));
          },
          [&](const RevokeAndQuery& what) { query(what.vm, what.query_id); },
          [&](const QueryDomain& what) { query(what.vm, what.query_id); },
          [&](const ListDomains& what) {
            DomainsListed listed{what.query_id, prng_.chance(900), {}, {}};
            for (const VmId& vm : what.known) {
              if (prng_.chance(300)) listed.domains.push_back({vm, DomainState::running, true, {}});
            }
            listed.facts.total = {gib(64), 32};
            later(listed);
          },
          [&](const MoveStateAside&) { FAIL("a replica differs"); },
          [&](const Exit&) { daemon.exited = true; }, [](const auto&) {}},
      effect);
}

void Group::deliver(Daemon& daemon) {
  if (daemon.next == stream_.size() || isolated_ == daemon.self.node) return;
  const Item item = stream_[daemon.next++];
  if (const auto* view = std::get_if<ViewChanged>(&item)) {
    step(daemon, *view);
    return;
  }
  const auto& packet = std::get<Packet>(item);
  const Digest digest = record_digest(packet.sender.node, encode(packet.message));
  if (const auto* snapshot = std::get_if<Snapshot>(&packet.message.body)) {
    auto state = decode_state(snapshot->state);
    REQUIRE(std::holds_alternative<ClusterState>(state));
    step(daemon, SnapshotArrived{snapshot->mark, std::get<ClusterState>(std::move(state))});
    return;
  }
  step(daemon, Delivered{packet.sender, packet.message, digest});
}

// A message from an older view may be delivered in a newer one.
void Group::send_next(Daemon& daemon) {
  if (daemon.outbox.empty() || isolated_ == daemon.self.node) return;
  stream_.emplace_back(Packet{member(daemon.self.node), daemon.outbox.front()});
  daemon.outbox.pop_front();
}

void Group::drain(Daemon& daemon) {
  daemon.now += milliseconds(prng_.between(0, prng_.chance(50) ? 3000 : 60));
  step(daemon, InputsDrained{});
}

void Group::complete_request(Daemon& daemon) {
  if (daemon.pending.empty()) return;
  auto chosen = std::next(daemon.pending.begin(),
                          static_cast<std::ptrdiff_t>(prng_.below(daemon.pending.size())));
  // The store completes its requests in order.
  if (from_store(*chosen)) {
    chosen = std::find_if(daemon.pending.begin(), daemon.pending.end(), from_store);
  }
  const Event event = *chosen;
  daemon.pending.erase(chosen);
  if (const auto* synced = std::get_if<StoreSynced>(&event)) {
    if (daemon.stale > 0) {
      --daemon.stale;
    } else {
      daemon.durable = std::max(daemon.durable, synced->upto);
    }
  }
  step(daemon, event);
}

VmId Group::some_vm(const Daemon& daemon) {
  const auto& vms = daemon.controller->state().vms;
  if (vms.empty() || prng_.chance(50)) return VmId{numbered_uuid(3, 99)};
  return std::next(vms.begin(), static_cast<std::ptrdiff_t>(prng_.below(vms.size())))->first;
}

ControlRequest Group::some_request(const Daemon& daemon) {
  RandomValue random(prng_, 0);
  const std::string vm = "v" + std::to_string(1 + prng_.below(4));
  const std::string node = "n" + std::to_string(1 + prng_.below(kNodes + 1));
  switch (prng_.below(6)) {
    case 0:
      return NodeCommand{node, random.make<NodeCommandKind>(), prng_.chance(500)};
    case 1:
      return TestFencing{prng_.chance(500) ? node : ""};
    case 2:
      return RecoverCluster{node};
    case 3:
      return VmCommand{vm, random.make<VmCommandKind>(), prng_.chance(500)};
    default:
      break;
  }
  ApplyConfiguration apply;
  apply.base = daemon.controller->state().config.version;
  if (prng_.chance(100)) {
    apply.deletions = {{ConfigSection::vms, vm}};
    apply.confirmed_removals = {"vms." + vm};
    return apply;
  }
  for (std::uint32_t id = 1; id <= kNodes; ++id) {
    const std::string name = "n" + std::to_string(id);
    apply.upsert.fence_devices["bmc-" + name].agent = "fence_test";
    apply.upsert.nodes[name].fencing = {{"bmc-" + name}};
  }
  apply.upsert.domain_xml[digest_of(kXml)] = kXml;
  VmDeclaration& declared = apply.upsert.vms[vm];
  declared.domain.uuid = VmId{numbered_uuid(3, vm.back() - std::uint64_t{'0'})};
  declared.domain.xml = digest_of(kXml);
  declared.domain.size = {gib(1 + prng_.below(4)), 1};
  return apply;
}

void Group::inject_event(Daemon& daemon) {
  RandomValue random(prng_, 0);
  switch (prng_.below(8)) {
    case 0:
      step(daemon, DomainChanged{some_vm(daemon), random.make<StopCause>()});
      break;
    case 1:
      step(daemon, DomainQueried{some_vm(daemon), prng_.below(100), std::nullopt});
      break;
    case 2:
      step(daemon, HypervisorConnection{prng_.chance(800), "gone"});
      break;
    case 3:
      step(daemon, ClientGone{ClientId(prng_.below(9))});
      break;
    case 4:
      step(daemon, MessageRejected{NodeId(2), "malformed"});
      break;
    case 5:
      daemon.now += milliseconds(prng_.between(0, 40000));
      break;
    default:
      step(daemon, ClientRequest{ClientId(prng_.below(9)), some_request(daemon), "uid 0"});
      break;
  }
}

void Group::create_cluster() {
  for (auto& [id, daemon] : daemons_) step(daemon, HypervisorConnection{true, ""});
  settle();
  Daemon& first = daemons_.at(NodeId(1));
  step(first, ClientRequest{ClientId(1), InitCluster{"test"}, "uid 0"});
  settle();
  REQUIRE(first.controller->state().cluster != ClusterId{});
}

void Group::run_with_faults(int steps) {
  for (int i = 0; i < steps; ++i) {
    const NodeId id(1 + static_cast<std::uint32_t>(prng_.below(kNodes)));
    Daemon& daemon = daemons_.at(id);
    const std::uint64_t kind = prng_.below(1000);
    if (!fenced_.empty()) {
      reboot(*fenced_.begin());
      fenced_.erase(fenced_.begin());
    } else if (daemon.exited || kind < 2) {
      crash(id);
    } else if (kind < 4) {
      step(daemon, StopRequested{});
    } else if (kind < 7) {
      isolate(id);
    } else if (kind < 450) {
      deliver(daemon);
    } else if (kind < 650) {
      send_next(daemon);
    } else if (kind < 800) {
      drain(daemon);
    } else if (kind < 970) {
      complete_request(daemon);
    } else {
      inject_event(daemon);
    }
  }
}

void Group::settle() {
  if (isolated_) daemons_.at(*isolated_).next = stream_.size();
  if (isolated_) isolated_.reset();
  change_view();
  fenced_.clear();
  for (int round = 0; round < 60; ++round) {
    reboot_fenced();
    for (auto& [id, daemon] : daemons_) {
      if (daemon.exited) crash(id);
      while (!daemon.pending.empty()) complete_request(daemon);
      while (!daemon.outbox.empty()) send_next(daemon);
    }
    for (auto& [id, daemon] : daemons_) {
      while (daemon.next < stream_.size()) deliver(daemon);
      daemon.now += milliseconds(300);
      step(daemon, InputsDrained{});
    }
  }
}

void Group::check_agreement() {
  std::set<std::pair<LogIndex, Digest>> places;
  std::size_t active = 0;
  for (auto& [id, daemon] : daemons_) {
    if (!daemon.controller->local_view().active) continue;
    ++active;
    while (daemon.next < stream_.size()) deliver(daemon);
    const Position& at = daemon.controller->state().position;
    places.insert({at.index, at.chain});
  }
  REQUIRE(active == kNodes);
  REQUIRE(places.size() == 1);
}

}  // namespace

TEST_CASE("replicas property: the same log gives the same state regardless of local events") {
  std::size_t positions = 0;
  std::size_t starts = 0;
  for (std::uint64_t seed = 1; seed <= 25; ++seed) {
    CAPTURE(seed);
    Group group(seed);
    group.create_cluster();
    for (int act = 0; act < 3; ++act) {
      group.run_with_faults(1500);
      group.settle();
    }
    group.check_agreement();
    positions += group.positions();
    starts += group.starts();
  }
  // The test is meaningful only if the log advances.
  CHECK(positions > 2500);
  CHECK(starts > 100);
}

TEST_CASE("replicas property: a sync of a replaced log is not acknowledged") {
  for (std::uint64_t seed = 1; seed <= 25; ++seed) {
    CAPTURE(seed);
    Group group(seed);
    group.create_cluster();
    group.return_ahead(NodeId(3));
    group.run_with_faults(400);
    group.settle();
    group.check_agreement();
  }
}

}  // namespace replicas_test
