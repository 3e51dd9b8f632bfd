// The lease of this host, and the watchdogs of those that are lost (R20).
#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/engine/controller_impl.h"
#include "clusterd/model/watchdog.h"

namespace clusterd {

void Controller::Impl::on(const WatchdogChanged& event) {
  lease.dog = event;
  lease.closes = false;
  lease.until = std::max(lease.until, event.until);
  if (lease.length == Duration(0)) lease.length = event.lease;
}

void Controller::Impl::hear_ping(const Delivered& event, const Ping& ping) {
  if (event.sender.node == self.node) {
    note_own(event.message.body);
  } else if (!is_dead(state, {event.sender.node, ping.boot})) {
    lease.hear(event.sender.node, ping, self_host(), now);
  }
}

void Controller::Impl::keep_lease() {
  lease.look_at_clock(now);
  say_ping();
  tell_watchdog();
  renew_lease();
  outlast();
}

// Pings come several times a second from every node, and change nothing but this.
void Controller::Impl::renew_by_pings() {
  lease.look_at_clock(now);
  renew_lease();
}

void Controller::Impl::say_ping() {
  std::optional<Duration> every = indexed().ping_every;
  // A daemon that has lost its state must keep its host alive all the same, until it has another.
  if (!every && lease.dog.open) every = ping_interval(lease.length);
  if (!view || !every) return;
  if (now < lease.next_ping) {
    wake_at(std::min(lease.next_ping, now + *every));
    return;
  }
  lease.next_ping = now + *every;
  wake_at(lease.next_ping);
  lease.sent = static_cast<std::uint64_t>(now.time_since_epoch().count());
  Ping ping{self.boot, lease.sent, {}};
  for (const auto& [id, host] : lease.heard) ping.heard[id] = HeardPing{host.boot, host.sent};
  multicast_once(std::move(ping));
}

// Why this host's watchdog is not to be armed, whatever it protects; empty: it may be.
std::string Controller::Impl::watchdog_problem() const {
  const WatchdogSettings& settings = state.config.cluster.watchdog;
  if (!lease.dog.unsafe.empty() && !settings.allow_unsafe) {
    return lease.dog.unsafe + " (fencing.allow_unsafe_watchdog)";
  }
  if (state.view.votes.size() < 3) return "of two nodes none is a majority without the other one";
  if (settings.lease < shortest_lease(lease.dog.ring)) {
    return "a lease of " + seconds_text(settings.lease) +
           " would run out whenever the ring loses a host; it needs " + lease_text(lease.dog.ring);
  }
  return {};
}

std::uint32_t Controller::Impl::nodes_here() const {
  const std::size_t votes = view ? view->quorum.votes.size() : 0;
  return static_cast<std::uint32_t>(std::max(votes, state.config.nodes.size()));
}

// Every synced member has written down what this log position says.
bool Controller::Impl::is_known(LogIndex index) const {
  return synced_most(state) && stable(index) && durable_everywhere(index);
}

namespace {

bool says_the_same(const WatchdogWord& known, const WatchdogWord& word) {
  const bool long_enough = known.lease >= word.lease && known.timeout >= word.timeout;
  return known.boot == word.boot && known.armed == word.armed && known.device == word.device &&
         known.unsafe == word.unsafe && known.problem == word.problem &&
         known.last_reset == word.last_reset &&
         ((long_enough && known.nodes == word.nodes) || !word.armed);
}

}  // namespace

WatchdogWord Controller::Impl::watchdog_word() const {
  const bool needed = indexed().guarded && !leaving;
  WatchdogWord word;
  word.boot = self.boot;
  if (needed) word.problem = lease.wanted ? lease.dog.problem : watchdog_problem();
  word.armed = lease.wanted && word.problem.empty() && lease.dog.open && !lease.closes;
  word.lease = state.config.cluster.watchdog.lease;
  if (lease.dog.open) word.lease = std::max(word.lease, lease.length);  // it may still live by that
  word.nodes = nodes_here();
  // The keeper may open the device anew at any time, with the timeout that is ordered next.
  word.timeout = std::max(lease.dog.timeout, hardware_timeout(state.config.cluster.watchdog));
  word.device = lease.dog.device;
  word.unsafe = lease.dog.unsafe;
  word.last_reset = lease.dog.last_reset;
  word.serial = std::max(lease.serial, self.incarnation.value) + 1;
  return word;
}

// Armed only while it protects something. The others learn of it after it is open and before it is
// closed, so that nobody waits for a watchdog that does not watch.
void Controller::Impl::tell_watchdog() {
  if (!synced_here()) return;
  const auto& known = state.nodes.at(self.node).watchdog;
  lease.wanted = indexed().guarded && !leaving && watchdog_problem().empty();
  const bool nothing =
      !known && !self_fences(state) && lease.dog.last_reset.empty() && !lease.dog.open;
  const WatchdogWord word = nothing ? WatchdogWord{} : watchdog_word();
  // What was sent last is what they know; nothing else is under way.
  const bool heard = lease.serial == 0 || (known && known->serial == lease.serial);
  const bool differs = !nothing && !(known && heard && says_the_same(*known, word));
  if (differs && multicast_once(TellWatchdog{word})) lease.serial = word.serial;

  // Whatever makes its life longer counts only when the others know of it: it would outlast them.
  const bool ours = known && known->boot == self.boot;
  if (!heard || (ours && (differs || !is_known(known->at)))) return;
  lease.length = state.config.cluster.watchdog.lease;
  lease.timeout = hardware_timeout(state.config.cluster.watchdog);
  lease.nodes = nodes_here();
  if (!lease.dog.open || lease.wanted || !ours || lease.closes) return;
  effects.push_back(CloseWatchdog{});
  lease.closes = true;  // it is open until its keeper says that it is not
}

void Controller::Impl::renew_lease() {
  const bool opens = lease.wanted && lease.timeout > Duration(0);
  if (!view || lease.closes || !(lease.dog.open || opens)) return;
  lease.nodes = std::max(lease.nodes, nodes_here());
  const auto renewed = lease.renewed(view->quorum.votes);
  if (renewed && *renewed + lease.length > std::max(lease.until, now)) {
    lease.until = *renewed + lease.length;
    lease.warned = false;
    effects.push_back(KeepWatchdog{lease.until, lease.length, lease.timeout});
  }
  if (!lease.dog.open || lease.warned) return;
  const Instant late = lease.until - lease.length / 2;
  wake_at(late);
  if (now < late) return;
  lease.warned = true;
  const Duration left = std::max(lease.until - now, Duration(0)) + lease.dog.timeout;
  log("not half of the nodes answer: the watchdog resets this host in " + seconds_text(left) +
      ", unless one does");
}

// A lease that is over is no time to begin anything: another host may do it next.
bool Controller::Impl::lease_is_over() const {
  return lease.dog.open && lease.until <= now;
}

// Each member speaks of what it has heard itself. When a majority has spoken, and every synced
// member knows it, none of them can have answered the host since its word: only then it is over,
// also if whoever says it wakes from a sleep.
void Controller::Impl::outlast() {
  if (!may_act() || !state.accepted) return;
  for (const NodeId id : indexed().lost) {
    const NodeState& node = state.nodes.at(id);
    const Host host{id, node.loss->boot};
    if (!no_lease(state, host).empty()) continue;
    if (node.loss->outlasted_by.contains(self.node)) {
      const bool agreed = is_outlasted(state, id) && stable(node.loss->outlasted_at);
      if (agreed && is_coordinator()) multicast_once(Outlast{host, true});
      continue;
    }
    const auto since = lease.silent_since(host, started);
    const Instant due = since.value_or(now) + outlast_wait(state, *node.watchdog);
    if (now < due) {
      wake_at(due);
    } else {
      multicast_once(Outlast{host, false});
    }
  }
}

}  // namespace clusterd
