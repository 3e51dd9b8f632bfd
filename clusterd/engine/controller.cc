#include "clusterd/engine/controller.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/archive.h"
#include "clusterd/base/assert.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/engine/controller_impl.h"

namespace clusterd {
namespace {

// A ring may have formed without whoever slept for longer: token and consensus of Corosync's
// defaults are twice that, a busy disk holds a daemon up for less.
constexpr Duration kNap{1500};
constexpr Duration kDoze{500};  // so that a nap is noticed

// The one VM that an entry changes, if it is of those that change no other, nor declarations, the
// view or a proof.
const VmId* subject_of(const Body& body) {
  if (const auto* report = std::get_if<Report>(&body)) return &report->vm;
  if (const auto* start = std::get_if<StartVm>(&body)) return &start->vm;
  if (const auto* closed = std::get_if<VmClosed>(&body)) return &closed->vm;
  return nullptr;
}

}  // namespace

Controller::Impl::Impl(const NodeIdentity& identity, StartingPoint start, Instant at)
    : self(identity) {
  CLUSTERD_ASSERT(self.node != NodeId{});
  CLUSTERD_ASSERT(self.incarnation != Incarnation{});
  now = deadline = started = time_anchor = judge_from = last_drain = at;
  lease.dog.problem = "this daemon has no watchdog";
  state_to_change() = std::move(start.state);
  condition = start.condition;
  wall_at_start = start.wall;
  durable = sync_asked = state.position.index;
  with_guard = start.guarded;
  guarded = std::move(start.guarded);
  ha_domains = !guarded.empty();
  for (const auto& [id, vm] : state.vms) guarded.insert(id);
}

const Effects& Controller::Impl::step(Instant at, Event&& event) {
  now = std::max(now, at);
  effects.clear();
  if (auto* delivered = std::get_if<Delivered>(&event)) {
    on(std::move(*delivered));
  } else if (const auto* drained = std::get_if<InputsDrained>(&event)) {
    on(*drained);
  } else {
    uneventful = false;
    news = news || !std::holds_alternative<StoreSynced>(event);
    std::visit([this](auto& what) { on(std::move(what)); }, event);
  }
  return effects;
}

void Controller::Impl::on(const ViewChanged& event) {
  slept = slept || now - last_drain > kNap;
  if (!event.quorum.quorate || (view && !goes_on(*view, event, slept))) unbroken = false;
  slept = false;
  view = event;
  open_view();
}

// Everybody says what it has; then one Activate counts.
void Controller::Impl::open_view() {
  view_since = lease.next_ping = now;
  hellos.clear();
  foreigners.clear();
  hello_delivered = false;
  activated = false;
  member_synced = false;
  joining.reset();
  acks.clear();
  told_digests.clear();
  applied_at.clear();
  floors_at.clear();
  transfers.clear();
  under_way.clear();
  changed = true;
  hello();
}

void Controller::Impl::on(const QuorumChanged& event) {
  if (!view) return;
  view->quorum = event.quorum;
  if (!event.quorum.quorate) unbroken = false;
  changed = true;
}

void Controller::Impl::on(Delivered&& event) {
  if (!view) return;
  // What a daemon had queued before its end may come when its host has another one in the view.
  const auto& members = view->members;
  if (std::find(members.begin(), members.end(), event.sender) == members.end()) return;
  const Body& body = event.message.body;
  if (const auto* ack = std::get_if<Ack>(&body)) return hear_ack(event, *ack);
  if (const auto* ping = std::get_if<Ping>(&body)) return hear_ping(event, *ping);
  uneventful = false;
  if (const auto* said = std::get_if<Hello>(&body)) {
    hear(event, *said);
  } else if (const auto* copy = std::get_if<CopyProgress>(&body)) {
    hear_copy(event, *copy);
  } else if (is_log_entry(body)) {
    deliver_entry({event.sender.node, std::move(event.message), event.digest});
  }
}

// What is to be looked at again after an entry. Most are about one VM on another host, and cost
// this one no walk over all that are declared.
void Controller::Impl::note_change(const Body& body, const Position& before) {
  changed = true;
  const VmId* subject = subject_of(body);
  const auto vm = subject == nullptr ? state.vms.end() : state.vms.find(*subject);
  if (vm == state.vms.end()) {
    news = true;
    return guard_vms();
  }
  if (last_index.position == before) {
    last_index.update(state, self_host(), self.incarnation, vm->first);
    index_is_void = false;
  }
  if (storages_looked == before) storages_looked = state.position;
  const auto mine = seen.find(vm->first);
  news = news || mine == seen.end() || mine->second.state != DomainState::absent ||
         vm->second.holders.contains(self_host()) || vm->second.awaiting.contains(self.node);
}

// All verdicts, plans and acknowledgements are made here, once the inputs ran empty (R14).
void Controller::Impl::on(const InputsDrained&) {
  static constexpr Duration kLag{1000};
  static constexpr Duration kCalm{30000};
  if (now - last_drain > kLag && now > deadline + kLag) judge_from = now;
  slept = slept || now - last_drain > kNap;
  last_drain = now;
  if (std::exchange(uneventful, true) && now < deadline) return renew_by_pings();
  // With a device's votes less than most of the nodes may go on: they must know whether they slept.
  const bool device = state.view.device_votes > 0 || (view && view->quorum.device_votes > 0);
  deadline = now + (device ? kDoze : kCalm);
  keep_view();
  say_synced();
  purge_guests();
  tell_condemned();
  transfer();
  keep_log();
  acknowledge();
  judge();
  look_early();
  keep_lease();
  watch_storages();
  establish();
  take_inventory();
  retry_looks();
  watch_guests();
  report();
  cancel_stale();
  close_operations();
  look_after_unknown();
  dispatch();
  plan();
  keep_time();
  answer_clients();
  leave();
  start_over();
}

void Controller::Impl::on(const StoreSynced& event) {
  if (!event.ok) {
    // A failed fsync is never retried on the same file (R11): start over from what is durable.
    effects.push_back(Exit{1, "the store failed: " + event.problem});
    return;
  }
  // What was asked of the log that an arriving state replaces says nothing about this one.
  if (installing && event.upto != *installing) return;
  installing.reset();
  durable = std::max(durable, event.upto);
}

void Controller::Impl::on(const MessageRejected& event) {
  log("a message of " + node_name(state, event.sender) + " was refused: " + event.reason);
}

void Controller::Impl::on(const StopRequested&) {
  if (!leaving) leaving = now;
}

void Controller::Impl::multicast(Body body) {
  const Epoch epoch = activated ? view_epoch : state.position.epoch;
  effects.push_back(
      Multicast{Message{epoch, self.incarnation, cluster_now(), std::move(body)}});
}

namespace {

const std::string kCommandKey = "command ";

// Two bodies with one key are the same wish: the second is not sent while the first is under way.
std::string wish(const Body& body) {
  const auto command = [](const auto& order) {
    return kCommandKey + std::to_string(order.command);
  };
  return std::visit(
      overloaded{
          [](const StartVm& b) { return "vm " + b.vm.str(); },
          [](const StopVm& b) { return "vm " + b.vm.str(); },
          [](const MigrateVm& b) { return "vm " + b.vm.str(); },
          [](const AdmitVm& b) { return "admit " + b.op.str(); },
          [](const Report& b) { return "report " + b.vm.str(); },
          [](const OperatePower& b) { return "power " + std::to_string(b.target.node.value); },
          [](const VmClosed& b) { return "close " + b.op.str(); },
          [](const PowerClosed& b) { return "close " + b.op.str(); },
          [](const Condemn& b) { return "condemn " + std::to_string(b.host.node.value); },
          [](const FoundOff& b) { return "off " + std::to_string(b.target.node.value); },
          [](const Outlast& b) {
            return "outlast " + std::to_string(b.host.node.value) + (b.agreed ? " agreed" : "");
          },
          [](const Demote& b) { return "demote " + std::to_string(b.node.value); },
          [&](const ChangeConfiguration& b) { return command(b); },
          [&](const OrderVm& b) { return command(b); },
          [&](const OrderNode& b) { return command(b); },
          [&](const AcceptState& b) { return command(b); },
          [&](const OrderCluster& b) { return command(b); },
          [](const auto&) { return std::string(); }},
      body);
}

// The others are alone of their kind.
std::string key_of(const Body& body) {
  std::string key = wish(body);
  return key.empty() ? "kind " + std::to_string(body.index()) : key;
}

}  // namespace

bool Controller::Impl::multicast_once(Body body) {
  Instant& until = under_way.try_emplace(key_of(body), now).first->second;
  const bool again = until > now;
  if (!again) until = now + kSendPatience;
  wake_at(until);
  if (!again) multicast(std::move(body));
  return !again;
}

void Controller::Impl::note_own(const Body& body) { under_way.erase(key_of(body)); }

// The same would be refused again as long as the sender sees the state otherwise than apply does.
void Controller::Impl::note_refused(const Body& body) {
  const std::string key = key_of(body);
  const bool order = key.starts_with(kCommandKey);  // sent once, and its number never again
  if (!order) under_way[key] = now + kRefusedPatience;
}

// R22: goodbye when nothing is open here; bounded, since a plain exit is safe too. While a view is
// being installed nobody would hear it: a host that is rebooted then would count as lost.
void Controller::Impl::leave() {
  if (!leaving) return;
  // A watchdog that is still armed would reset the host: the others must know first that it is not.
  const Duration most{lease.dog.open ? 12000 : 5000};
  const bool said = state.nodes.contains(self.node) && state.nodes.at(self.node).departure;
  // Guests that come here are told to stay where they are, once the goodbye was heard.
  const auto comes = [&](const auto& local) {
    const auto vm = state.vms.find(local.second.vm);
    return local.second.kind == VmOpKind::migrate && vm != state.vms.end() &&
           vm->second.operation && vm->second.operation->executor != self_host();
  };
  const bool works = !std::all_of(vm_operations.begin(), vm_operations.end(), comes);
  const bool known = said && vm_operations.empty() && stable(last_awaited);
  const bool nobody_hears = state.cluster == ClusterId{} || !view || !view->quorum.quorate;
  if (known || now - *leaving >= most || nobody_hears) {
    const char* dog = lease.dog.open ? ", until its watchdog resets this host: start it again" : "";
    effects.push_back(Exit{0, std::string("stopped; VMs run on") + dog});
    return;
  }
  wake_at(*leaving + most);
  const bool busy = works || !power_operations.empty() || lease.dog.open;
  // Whoever does not know yet what runs here cannot say that nobody need ask (R22).
  const Member* member = synced_here() ? member_of(state, self.node) : nullptr;
  if (!said && member != nullptr && member->inventory_done && !busy) {
    multicast_once(Leave{self.boot});
  }
}

void Controller::Impl::log(std::string line) { effects.push_back(LogLine{std::move(line)}); }

void Controller::Impl::wake_at(Instant at) { deadline = std::min(deadline, std::max(at, now)); }

void Controller::Impl::wake_at(ClusterTime at) {
  const Duration left = at - cluster_now();
  wake_at(now + std::max(left, Duration(1)));
}

ClusterTime Controller::Impl::cluster_now() const {
  const ClusterTime replicated = state.time + (now - time_anchor);
  if (time_known) return replicated;
  // What the disk remembers stood still while this daemon was away: the wall clock did not.
  return std::max(replicated, wall_at_start + (now - started));
}

bool Controller::Impl::synced_here() const {
  return activated && member_synced && !diverged && indexed().is_synced;
}

bool Controller::Impl::may_act() const { return synced_here() && view && view->quorum.quorate; }

bool Controller::Impl::is_coordinator() const {
  return may_act() && indexed().coordinates;
}

Controller::Controller(const NodeIdentity& self, StartingPoint start, Instant now)
    : impl_(std::make_unique<Impl>(self, std::move(start), now)) {}
Controller::Controller(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Controller::~Controller() = default;

const Effects& Controller::step(Instant now, Event&& event) {
  return impl_->step(now, std::move(event));
}
Instant Controller::next_deadline() const { return impl_->deadline; }
const NodeIdentity& Controller::self() const { return impl_->self; }
const ClusterState& Controller::state() const { return impl_->state; }

ClusterTime Controller::cluster_time(Instant now) const {
  return impl_->cluster_now() + std::max(now - impl_->now, Duration(0));
}

LocalView Controller::local_view() const {
  LocalView local;
  local.in_view = impl_->view.has_value();
  local.quorate = impl_->view && impl_->view->quorum.quorate;
  local.active = impl_->synced_here();
  local.coordinator = impl_->is_coordinator();
  local.hypervisor_up = impl_->hypervisor_up;
  local.waiting = impl_->waiting;
  local.copies = impl_->copies;
  if (impl_->view) {
    for (const GroupMember& member : impl_->view->members) local.group.insert(member.node);
  }
  return local;
}

std::string Controller::checkpoint() const {
  SizedSink sink;
  write(sink, impl_->self);
  write(sink, static_cast<const ControllerMemory&>(*impl_));
  return std::move(sink).take();
}

std::unique_ptr<Controller> Controller::restore(std::string_view checkpoint) {
  Reader reader(checkpoint, Layout::sized);
  NodeIdentity self;
  reader.read(self);
  if (!reader.ok() || self.node == NodeId{} || self.incarnation == Incarnation{}) return nullptr;
  auto impl = std::make_unique<Impl>(self, StartingPoint{}, Instant{});
  reader.read(static_cast<ControllerMemory&>(*impl));
  if (!reader.complete()) return nullptr;
  return std::unique_ptr<Controller>(new Controller(std::move(impl)));
}

}  // namespace clusterd
