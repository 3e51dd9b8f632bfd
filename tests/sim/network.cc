#include "tests/sim/network.h"

#include <algorithm>
#include <utility>

namespace clusterd::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

constexpr std::size_t kOutboxLimit = 64;
constexpr std::size_t kOutboxOpen = 32;
constexpr std::size_t kPerToken = 20;

}  // namespace

void SimNetwork::add(SimHost& host) {
  endpoints_[host.id].host = &host;
}

void SimNetwork::add_satellite(SimHost& host) {
  add(host);
  endpoints_.at(host.id).is_satellite = true;
  unlisted_.insert(host.id);
}

// ---- topology ----------------------------------------------------------------------------------

void SimNetwork::start(NodeId node) {
  Endpoint& endpoint = endpoints_.at(node);
  CLUSTERD_ASSERT(!endpoint.up);
  endpoint.up = true;
  endpoint.waits_for_all = options_.wait_for_all;
  topology_changed();
}

void SimNetwork::stop(NodeId node) {
  Endpoint& endpoint = endpoints_.at(node);
  if (!endpoint.up) return;
  endpoint.up = false;
  endpoint.outbox.clear();
  detach(node);
  topology_changed();
  endpoint.ring.reset();
}

void SimNetwork::freeze_changed(NodeId node) {
  Endpoint& endpoint = endpoints_.at(node);
  if (!endpoint.up) return;
  topology_changed();
  // A host that froze while it held the token may use it after thawing. It then orders messages,
  // and delivers them only to itself, in a ring that the other nodes may have left long ago.
  const RingPtr ring = endpoint.ring;
  if (endpoint.host->frozen || !ring || !ring->broken || endpoint.received != ring->end()) return;
  if (!env_.prng.chance(500)) return;
  while (!endpoint.outbox.empty()) order_next(ring, endpoint);
}

void SimNetwork::partition(const std::map<NodeId, int>& sides) {
  for (auto& [id, endpoint] : endpoints_) {
    const auto side = sides.find(id);
    endpoint.side = side == sides.end() ? 0 : side->second;
  }
  topology_changed();
}

bool SimNetwork::is_stalled(const FlatSet<NodeId>& hosts) const {
  return hosts.size() > 1 &&
         std::ranges::any_of(stalling_, [&](NodeId node) { return hosts.contains(node); });
}

void SimNetwork::set_stalling(NodeId node, bool stalling) {
  if (stalling == stalling_.contains(node)) return;
  env_.trace.log(
      [&] { return "net     " + name_of(node) + (stalling ? " stalls" : " no longer stalls"); });
  if (stalling) {
    stalling_.insert(node);
    return;
  }
  stalling_.erase(node);
  if (const RingPtr ring = endpoints_.at(node).ring) {
    ring->formed_at = env_.queue.now();
    pump(ring);
  }
  topology_changed();
}

void SimNetwork::set_qdevice_reachable(bool up) {
  qdevice_up_ = up;
  assign_device();
  if (!up) return;
  for (const auto& [id, endpoint] : endpoints_) set_qdevice_reachable(id, true);
}

void SimNetwork::set_qdevice_reachable(NodeId node, bool up) {
  Endpoint& endpoint = endpoints_.at(node);
  if (endpoint.reaches_qdevice == up) return;
  endpoint.reaches_qdevice = up;
  assign_device();
  if (!endpoint.ring || options_.device_votes == 0) return;
  // As observed in the lab, a node that has started to wait for all keeps waiting in this ring.
  if (!up) update_waiting(*endpoint.ring);
  if (reachable(endpoint)) report_quorum(node);
}

std::vector<FlatSet<NodeId>> SimNetwork::components() const {
  std::map<int, FlatSet<NodeId>> by_side;
  for (const auto& [id, endpoint] : endpoints_) {
    if (reachable(endpoint)) by_side[endpoint.side].insert(id);
  }
  std::vector<FlatSet<NodeId>> all;
  for (auto& [side, hosts] : by_side) all.push_back(std::move(hosts));
  return all;
}

// knet reports all links as down to a host that is off, frozen or in another partition.
void SimNetwork::report_links() {
  if (!options_.reports_links) return;
  for (auto& [id, endpoint] : endpoints_) {
    if (!reachable(endpoint) || endpoint.process == 0) continue;
    FlatSet<NodeId> silent;
    for (const auto& [other, there] : endpoints_) {
      if (there.is_satellite) continue;
      if (!reachable(there) || there.side != endpoint.side) silent.insert(other);
    }
    if (silent == endpoint.silent) continue;
    endpoint.silent = silent;
    endpoint.listener->on_silent(silent);
    endpoint.wake();
  }
}

// A ring loses its token as soon as it loses a member, and orders no further messages.
void SimNetwork::topology_changed() {
  on_topology_changed();
  const auto parts = components();
  bool any_broken = false;
  for (auto& [id, endpoint] : endpoints_) {
    if (!endpoint.ring) continue;
    const FlatSet<NodeId>& hosts = endpoint.ring->hosts;
    const auto contains_ring = [&](const FlatSet<NodeId>& part) {
      return std::includes(part.begin(), part.end(), hosts.begin(), hosts.end());
    };
    if (std::ranges::any_of(parts, contains_ring)) continue;
    endpoint.ring->broken = true;
    any_broken = true;
  }
  const SimTime detect = any_broken ? options_.token + env_.between(SimTime(0), options_.token)
                                    : env_.between(milliseconds(50), milliseconds(400));
  env_.queue.after(detect, [this] { reform(); });
  // knet detects a link failure after 0.4 to 0.5 token timeouts (measured in the lab).
  env_.queue.after(options_.token * 9 / 20, [this] { report_links(); });
}

void SimNetwork::reform() {
  for (const auto& part : components()) {
    env_.queue.after(env_.between(SimTime(0), milliseconds(150)), [this, part] { form(part); });
  }
}

void SimNetwork::form(const FlatSet<NodeId>& hosts) {
  const auto parts = components();
  // If the topology has changed again, a later reform() is already scheduled.
  if (std::find(parts.begin(), parts.end(), hosts) == parts.end()) return;
  if (is_stalled(hosts)) return;
  const RingPtr old = endpoints_.at(*hosts.begin()).ring;
  if (old && !old->broken && old->hosts == hosts) return;
  recover(hosts);
  const std::map<NodeId, FlatSet<NodeId>> newcomer_ids = find_newcomers(hosts);
  const auto ring = std::make_shared<Ring>();
  ring->hosts = hosts;
  ring->formed_at = env_.queue.now();
  for (const NodeId node : hosts) {
    Endpoint& endpoint = endpoints_.at(node);
    // The ring that a host leaves loses its token.
    if (endpoint.ring) endpoint.ring->broken = true;
    endpoint.ring = ring;
    ring->endpoints.push_back(&endpoint);
    endpoint.received = 0;
    if (endpoint.process != 0) ring->members.push_back({node, endpoint.process});
    // A new ring exchanges its lists of processes, so pending joins and leaves need no message.
    std::erase_if(endpoint.outbox, [](const Outgoing& out) { return out.kind != Kind::message; });
  }
  env_.trace.log([&] {
    std::string line = "net     ring";
    for (const NodeId node : hosts) line += " " + name_of(node);
    return line;
  });
  assign_device();
  update_waiting(*ring);
  for (const NodeId node : hosts) {
    Endpoint& endpoint = endpoints_.at(node);
    endpoint.in_group = endpoint.process != 0;
    if (endpoint.in_group) report_view(node, ring->members, newcomer_ids.at(node));
  }
  pump(ring);
}

// Returns, for each host, the other hosts that come from a different ring.
std::map<NodeId, FlatSet<NodeId>> SimNetwork::find_newcomers(const FlatSet<NodeId>& hosts) const {
  std::map<NodeId, FlatSet<NodeId>> newcomer_ids;
  for (const NodeId node : hosts) {
    const Endpoint& here = endpoints_.at(node);
    FlatSet<NodeId>& others = newcomer_ids[node] = hosts;
    others.erase(node);
    erase_if(others, [&](NodeId other) {
      const Endpoint& there = endpoints_.at(other);
      return here.ring != nullptr && there.ring == here.ring;
    });
  }
  return newcomer_ids;
}

// Hosts that move from one ring to the next together deliver the same messages of the old ring:
// every message that any of them has received.
void SimNetwork::recover(const FlatSet<NodeId>& hosts) {
  std::map<RingPtr, std::uint64_t> held;
  std::vector<RingPtr> rings;  // in an order that does not depend on addresses
  for (const NodeId node : hosts) {
    const Endpoint& endpoint = endpoints_.at(node);
    if (!endpoint.ring) continue;
    if (held.count(endpoint.ring) == 0) rings.push_back(endpoint.ring);
    held[endpoint.ring] = std::max(held[endpoint.ring], endpoint.received);
  }
  for (const RingPtr& ring : rings) {
    for (const NodeId node : hosts) {
      if (endpoints_.at(node).ring == ring) advance(endpoints_.at(node), held[ring]);
    }
  }
}

void SimNetwork::assign_device() {
  if (options_.device_votes == 0) return;
  FlatSet<NodeId> best;
  std::pair<std::ptrdiff_t, std::ptrdiff_t> best_score{0, 0};
  for (const auto& part : components()) {
    const auto asking = std::count_if(
        part.begin(), part.end(), [&](NodeId node) { return endpoints_.at(node).reaches_qdevice; });
    const std::pair score(asking, -std::count_if(part.begin(), part.end(), fails_heuristic));
    if (score <= best_score) continue;  // the first partition wins a tie
    best = part;
    best_score = score;
  }
  std::set<Ring*> seen;
  std::vector<std::pair<NodeId, std::uint32_t>> changes;
  for (auto& [id, endpoint] : endpoints_) {
    if (!endpoint.ring) continue;
    const std::uint32_t votes =
        qdevice_up_ && endpoint.ring->hosts == best ? options_.device_votes : 0U;
    if (seen.insert(endpoint.ring.get()).second && endpoint.ring->device_votes != votes) {
      endpoint.ring->device_votes = votes;
      for (const NodeId member : endpoint.ring->hosts) changes.emplace_back(member, votes);
    }
  }
  // Votes are withdrawn from one partition before they are granted to another.
  std::stable_sort(changes.begin(), changes.end(),
                   [](const auto& a, const auto& b) { return a.second < b.second; });
  for (Ring* ring : seen) update_waiting(*ring);
  for (const auto& [node, votes] : changes) {
    if (reachable(endpoints_.at(node))) report_quorum(node);
  }
}

// ---- message ordering --------------------------------------------------------------------------

void SimNetwork::pump(const RingPtr& ring) {
  if (!ring || ring->broken || ring->token_due || is_stalled(ring->hosts)) return;
  if (std::ranges::all_of(ring->endpoints, [](Endpoint* one) { return one->outbox.empty(); }))
    return;
  ring->token_due = true;
  env_.queue.after(env_.between(microseconds(100), microseconds(600)), [this, ring] {
    ring->token_due = false;
    pass_token(ring);
  });
}

void SimNetwork::pass_token(const RingPtr& ring) {
  const std::vector<Endpoint*>& hosts = ring->endpoints;
  const std::uint64_t before = ring->end();
  ring->turn = (ring->turn + 1) % hosts.size();
  for (std::size_t i = 0; i < hosts.size() && !ring->broken; ++i) {
    Endpoint& endpoint = *hosts[(ring->turn + i) % hosts.size()];
    for (std::size_t n = 0; n < kPerToken && !endpoint.outbox.empty() && !ring->broken; ++n) {
      order_next(ring, endpoint);
    }
    offer_writable(endpoint);
  }
  if (ring->end() != before) {
    for (Endpoint* endpoint : hosts) {
      if (endpoint->received == ring->end()) continue;  // the last sender has delivered everything
      env_.queue.after(env_.between(microseconds(50), microseconds(500)),
                       [this, endpoint, ring, upto = ring->end()] {
                         if (endpoint->ring == ring && !ring->broken) advance(*endpoint, upto);
                       });
    }
  }
  trim(*ring);
  pump(ring);
}

// Appends the sender's oldest queued message to the ring's agreed order.
void SimNetwork::order_next(const RingPtr& ring, Endpoint& sender) {
  Outgoing out = std::move(sender.outbox.front());
  sender.outbox.pop_front();
  const NodeId node = sender.host->id;
  const GroupMember member{node, out.process};
  Entry entry;
  entry.sender = member;
  entry.is_change = out.kind != Kind::message;
  if (entry.is_change) {
    std::erase(ring->members, member);
    if (out.kind == Kind::join) ring->members.push_back(member);
    std::sort(ring->members.begin(), ring->members.end());
    entry.members = ring->members;
  } else {
    entry.bytes = std::move(out.bytes);
  }
  ring->log.push_back(std::move(entry));
  // The sender delivers its message before any other node has received it.
  advance(sender, ring->end());
  if (on_ordered && out.kind == Kind::message) on_ordered(node, ring->log.back().bytes);
}

void SimNetwork::advance(Endpoint& endpoint, std::uint64_t upto) {
  const Ring& ring = *endpoint.ring;
  while (endpoint.received < upto) {
    const Entry& entry = ring.log.at(endpoint.received - ring.base);
    ++endpoint.received;
    deliver(endpoint, entry);
  }
}

void SimNetwork::deliver(Endpoint& endpoint, const Entry& entry) {
  if (endpoint.process == 0) return;
  if (entry.is_change) {
    const GroupMember self{endpoint.host->id, endpoint.process};
    endpoint.in_group =
        std::find(entry.members.begin(), entry.members.end(), self) != entry.members.end();
    if (endpoint.in_group) report_view(self.node, entry.members);
  } else if (endpoint.in_group) {
    endpoint.listener->on_message(entry.sender, entry.bytes);
    endpoint.wake();
  }
}

void SimNetwork::trim(Ring& ring) {
  std::uint64_t least = ring.end();
  for (const Endpoint* endpoint : ring.endpoints) {
    if (endpoint->ring.get() == &ring) least = std::min(least, endpoint->received);
  }
  while (ring.base < least) {
    ring.log.pop_front();
    ++ring.base;
  }
}

// ---- daemons -----------------------------------------------------------------------------------

void SimNetwork::rename(NodeId node, const std::string& name) {
  new_names_[node] = name;
  set_listed(node, !unlisted_.contains(node));
}

void SimNetwork::set_listed(NodeId node, bool named) {
  unlisted_.erase(node);
  if (!named) unlisted_.insert(node);
  report_reload();
}

void SimNetwork::set_wait_for_all(bool enabled) {
  options_.wait_for_all = enabled;
  report_reload();
}

void SimNetwork::report_reload() {
  for (const auto& [id, endpoint] : endpoints_) {
    if (reachable(endpoint) && endpoint.ring) report_quorum(id);
  }
}

// Returns how many of these hosts are listed in corosync.conf.
std::size_t SimNetwork::listed(const FlatSet<NodeId>& hosts) const {
  return hosts.size() -
         static_cast<std::size_t>(std::count_if(unlisted_.begin(), unlisted_.end(),
                                                [&](NodeId node) { return hosts.contains(node); }));
}

std::uint32_t SimNetwork::votes_of(NodeId node) const {
  if (unlisted_.contains(node)) return 0;
  const auto found = options_.votes.find(node);
  return found == options_.votes.end() ? 1 : found->second;
}

// Returns the number of votes that a ring needs. Source: votequorum(5).
std::uint32_t SimNetwork::quorum() const {
  if (options_.two_node && endpoints_.size() - unlisted_.size() == 2) return 1;
  std::uint32_t all = options_.device_votes;
  for (const auto& [id, endpoint] : endpoints_) all += votes_of(id);
  return std::max(all, options_.expected_votes) / 2 + 1;
}

bool SimNetwork::has_votes(const Endpoint& endpoint) const {
  std::uint32_t here = device_votes(endpoint);
  for (const NodeId id : endpoint.ring->hosts) here += votes_of(id);
  return here >= quorum();
}

void SimNetwork::update_waiting(const Ring& ring) {
  if (!options_.wait_for_all) return;
  const bool ends = listed(ring.hosts) == endpoints_.size() - unlisted_.size() ||
                    std::any_of(ring.hosts.begin(), ring.hosts.end(),
                                [&](NodeId node) { return !endpoints_.at(node).waits_for_all; });
  for (const NodeId node : ring.hosts) {
    Endpoint& endpoint = endpoints_.at(node);
    if (endpoint.ring.get() != &ring) continue;  // the node has already joined a newer ring
    endpoint.waits_for_all = !has_votes(endpoint) || (endpoint.waits_for_all && !ends);
  }
}

QuorumFacts SimNetwork::facts(const Endpoint& endpoint) const {
  QuorumFacts facts;
  for (const auto& [id, other] : endpoints_) {
    if (unlisted_.contains(id)) continue;
    facts.votes[id] = votes_of(id);
    facts.names[id] = new_names_.contains(id) ? new_names_.at(id) : name_of(id);
  }
  facts.device_votes = device_votes(endpoint);
  facts.device_max_votes = options_.device_votes;
  facts.quorum = quorum();
  facts.wait_for_all = options_.wait_for_all;
  facts.quorate = has_votes(endpoint) && !endpoint.waits_for_all;
  return facts;
}

void SimNetwork::report_view(NodeId node, const std::vector<GroupMember>& members,
                             const FlatSet<NodeId>& newcomer_ids) {
  Endpoint& endpoint = endpoints_.at(node);
  ViewChanged view{members, endpoint.ring->hosts, facts(endpoint), newcomer_ids};
  if (endpoint.reported.quorate != view.quorum.quorate) endpoint.reported.since = env_.queue.now();
  endpoint.reported.quorate = view.quorum.quorate;
  endpoint.listener->on_view(view);
  endpoint.wake();
}

void SimNetwork::report_quorum(NodeId node) {
  Endpoint& endpoint = endpoints_.at(node);
  if (!endpoint.in_group) return;
  const QuorumFacts now = facts(endpoint);
  if (endpoint.reported.quorate != now.quorate) endpoint.reported.since = env_.queue.now();
  endpoint.reported.quorate = now.quorate;
  endpoint.listener->on_quorum(QuorumChanged{now});
  endpoint.wake();
}

void SimNetwork::attach(NodeId node, std::uint32_t process, GroupListener& listener,
                        std::function<void()> wake) {
  Endpoint& endpoint = endpoints_.at(node);
  CLUSTERD_ASSERT(endpoint.up && endpoint.process == 0);
  endpoint.process = process;
  endpoint.listener = &listener;
  endpoint.wake = std::move(wake);
  endpoint.in_group = false;
  endpoint.attached = env_.queue.now();
  endpoint.reported = ReportedQuorum{false, env_.queue.now()};
  endpoint.silent.clear();
  endpoint.writable_wanted = false;
  endpoint.outbox.push_back({Kind::join, process, {}});
  pump(endpoint.ring);
  report_links();
}

SimTime SimNetwork::together_for(NodeId a, NodeId b) const {
  const Endpoint& one = endpoints_.at(a);
  const Endpoint& other = endpoints_.at(b);
  if (!one.ring || one.ring != other.ring || one.ring->broken) return SimTime(0);
  if (!one.in_group || !other.in_group || is_stalled(one.ring->hosts)) return SimTime(0);
  return env_.queue.now() - std::max({one.ring->formed_at, one.attached, other.attached});
}

void SimNetwork::detach(NodeId node) {
  Endpoint& endpoint = endpoints_.at(node);
  if (endpoint.process == 0) return;
  // Messages that the daemon has already sent are ordered before its leave.
  if (endpoint.up) endpoint.outbox.push_back({Kind::leave, endpoint.process, {}});
  endpoint.process = 0;
  endpoint.listener = nullptr;
  endpoint.in_group = false;
  pump(endpoint.ring);
}

SendStatus SimNetwork::multicast(NodeId node, std::string_view bytes) {
  Endpoint& endpoint = endpoints_.at(node);
  CLUSTERD_ASSERT(bytes.size() <= Group::kMaxMessage);
  if (endpoint.process == 0) return SendStatus::failed;
  if (!endpoint.flow_open || endpoint.outbox.size() >= kOutboxLimit) {
    endpoint.writable_wanted = true;
    return SendStatus::try_again;
  }
  endpoint.outbox.push_back({Kind::message, endpoint.process, std::string(bytes)});
  pump(endpoint.ring);
  return SendStatus::queued;
}

void SimNetwork::set_flow(NodeId node, bool open) {
  Endpoint& endpoint = endpoints_.at(node);
  endpoint.flow_open = open;
  offer_writable(endpoint);
}

void SimNetwork::offer_writable(Endpoint& endpoint) {
  if (!endpoint.writable_wanted || !endpoint.flow_open || endpoint.process == 0) return;
  if (endpoint.outbox.size() > kOutboxOpen) return;
  endpoint.writable_wanted = false;
  endpoint.listener->on_writable();
  endpoint.wake();
}

void SimNetwork::disturb(NodeId node) {
  const RingPtr ring = endpoints_.at(node).ring;
  if (!ring) return;
  ring->broken = true;
  topology_changed();
}

}  // namespace clusterd::sim
