#include "tests/sim/links.h"

#include <algorithm>
#include <vector>

namespace clusterd::sim {

using std::chrono::microseconds;
using std::chrono::milliseconds;

// ---- daemons -----------------------------------------------------------------------------------

SatelliteLinks& SimLinks::port(NodeId node) {
  ports_[node] = std::make_unique<Port>(*this, node);
  ports_[node]->next_voter = node.value;  // spreads the satellites over the voters
  return *ports_[node];
}

void SimLinks::attach(NodeId node, LinkListener& listener, std::function<void(Event)> post,
                      std::function<void()> wake) {
  Port& port = *ports_.at(node);
  port.listener = &listener;
  port.post = std::move(post);
  port.wake = std::move(wake);
  if (!listed_.empty() && !network_.is_satellite(node)) port.post(list_of(node));
}

void SimLinks::detach(NodeId node, bool closes) {
  ports_.erase(node);
  std::vector<LinkId> own;
  for (auto& [id, link] : links_) {
    const bool has_end =
        link.ends[0].node == node || (link.ends[1].node == node && link.is_accepted);
    if (has_end) own.push_back(id);
  }
  for (const LinkId id : own) {
    if (closes) {
      send(node, id, nullptr);
      continue;
    }
    for (End& end : links_.at(id).ends) {
      if (end.node != node) continue;
      end.is_open = false;
      // Only the frames that the network delays have left the host already.
      if (!delays_.contains(node)) end.outgoing.clear();
    }
  }
}

SimLinks::Port* SimLinks::daemon_of(NodeId node) {
  const auto port = ports_.find(node);
  return port == ports_.end() || port->second->listener == nullptr ? nullptr : port->second.get();
}

void SimLinks::list(NodeId satellite) {
  listed_[satellite] = {name_of(satellite), {"192.0.2." + std::to_string(satellite.value)}};
  for (const auto& [node, port] : ports_) {
    if (!network_.is_satellite(node)) port->post(list_of(node));
  }
}

void SimLinks::set_listed(NodeId voter, NodeId satellite, bool listed) {
  unlisted_[voter].erase(satellite);
  if (!listed) unlisted_[voter].insert(satellite);
  const auto port = ports_.find(voter);
  if (port != ports_.end() && port->second->post) port->second->post(list_of(voter));
}

SatellitesListed SimLinks::list_of(NodeId voter) const {
  SatellitesListed event{listed_};
  if (const auto missing = unlisted_.find(voter); missing != unlisted_.end()) {
    for (const NodeId id : missing->second) event.satellites.erase(id);
  }
  return event;
}

// ---- links -------------------------------------------------------------------------------------

bool SimLinks::can_reach(NodeId one, NodeId other) const {
  return env_.connected(one, other) && network_.is_up(one) && network_.is_up(other) &&
         !blocked_.contains(std::minmax(one, other));
}

LinkId SimLinks::connect(Port& port) {
  std::vector<NodeId> voters;
  for (const auto& [id, host] : env_.world.hosts()) {
    if (!network_.is_satellite(id)) voters.push_back(id);
  }
  const NodeId voter = voters[port.next_voter++ % voters.size()];
  const LinkId id(++last_link_);
  links_[id] = Link{{End{port.node}, End{voter}}, env_.queue.now()};
  return id;
}

void SimLinks::send(NodeId from, LinkId id, LinkFrame frame) {
  const auto link = links_.find(id);
  if (link == links_.end()) return;
  End& end = link->second.ends[link->second.ends[0].node == from ? 0 : 1];
  if (!end.is_open) return;
  end.is_open = frame != nullptr;
  SimTime delay = env_.between(microseconds(50), microseconds(500));
  for (const End& one : link->second.ends) {
    if (delays_.contains(one.node)) delay += delays_.at(one.node);
    if (frame && byte_times_.contains(one.node))
      delay += std::ssize(*frame) * byte_times_.at(one.node);
  }
  end.outgoing.push_back({env_.queue.now() + delay, std::move(frame)});
  env_.queue.after(delay, [this, id] { deliver(id); });
}

void SimLinks::deliver(LinkId id) {
  const auto found = links_.find(id);
  if (found == links_.end()) return;
  Link& link = found->second;
  if (can_reach(link.ends[0].node, link.ends[1].node)) {
    deliver_from(id, link, 0);
    deliver_from(id, link, 1);
  }
  // The rest of a closed link does not outlive the boot for which it was meant.
  const auto has_ended = [&](std::size_t side) {
    const bool is_peer_on = env_.world.host(link.ends[1 - side].node).powered;
    return !link.ends[side].is_open && (link.ends[side].outgoing.empty() || !is_peer_on);
  };
  const bool is_abandoned = !link.is_accepted && has_ended(0);
  if (is_abandoned || (has_ended(0) && has_ended(1))) links_.erase(found);
}

void SimLinks::deliver_from(LinkId id, Link& link, std::size_t side) {
  End& from = link.ends[side];
  End& to = link.ends[1 - side];
  while (!from.outgoing.empty() && from.outgoing.front().due <= env_.queue.now()) {
    const LinkFrame frame = std::move(from.outgoing.front().frame);
    from.outgoing.pop_front();
    Port* receiver = daemon_of(to.node);
    if (!to.is_open || receiver == nullptr) {
      to.is_open = false;
      from.outgoing.clear();
      if (to.outgoing.empty()) end_at(id, from);  // the host replies with a reset
    } else if (frame == nullptr) {
      end_at(id, to);
    } else {
      link.is_accepted = true;
      receiver->received_at = env_.queue.now();
      receiver->listener->on_frame(id, from.node, *frame);
      receiver->wake();
    }
  }
}

void SimLinks::end_at(LinkId id, End& end) {
  end.outgoing.clear();
  Port* port = daemon_of(end.node);
  if (!std::exchange(end.is_open, false) || port == nullptr) return;
  port->listener->on_closed(id);
  port->wake();
}

// ---- probes ------------------------------------------------------------------------------------

void SimLinks::Port::probe(const ProbeSatellites& request) {
  probes = request;
  links.env_.queue.after(milliseconds(1), [&all = links, own = node] { all.evaluate_probes(own); });
}

void SimLinks::evaluate_probes(NodeId voter) {
  Port* port = daemon_of(voter);
  if (port == nullptr || !port->probes) return;
  const SatellitesProbed before = port->probed.value_or(SatellitesProbed{});
  const SimTime now = env_.queue.now();
  SatellitesProbed probed{{}, port->probes->barrier};
  for (const auto& [id, addresses] : port->probes->addresses) {
    if (can_reach(voter, id)) {
      port->cut_at.erase(id);
      probed.responding.insert(id);
      continue;
    }
    if (!before.responding.contains(id)) continue;
    const auto [cut, is_new] = port->cut_at.try_emplace(id, now);
    if (is_new) env_.queue.after(kSuspicionDelay, [this, voter] { evaluate_probes(voter); });
    if (now >= cut->second + kSuspicionDelay) continue;
    probed.responding.insert(id);
    probed.barrier = before.barrier;
  }
  if (std::exchange(port->probed, probed) != probed) port->post(probed);
}

// ---- faults ------------------------------------------------------------------------------------

void SimLinks::topology_changed() {
  if (listed_.empty()) return;
  // The caller may not have completed the change yet.
  env_.queue.after(microseconds(1), [this] {
    for (auto& [id, link] : links_) {
      link.working_since = env_.queue.now();
      env_.queue.after(env_.between(microseconds(100), milliseconds(300)),
                       [this, id = id] { deliver(id); });
    }
    for (const auto& [node, port] : ports_) evaluate_probes(node);
  });
}

void SimLinks::set_blocked(NodeId one, NodeId other, bool blocked) {
  blocked_.erase(std::minmax(one, other));
  if (blocked) blocked_.insert(std::minmax(one, other));
  topology_changed();
}

void SimLinks::set_delay(NodeId node, SimTime delay) {
  delays_[node] = delay;
}

void SimLinks::reset(NodeId node) {
  for (auto& [id, link] : links_) {
    if (link.ends[0].node != node && link.ends[1].node != node) continue;
    for (End& end : link.ends) end_at(id, end);
  }
}

void SimLinks::repair() {
  blocked_.clear();
  delays_.clear();
  topology_changed();
}

bool SimLinks::inject(NodeId satellite, std::string bytes) {
  for (const auto& [id, link] : links_) {
    if (link.ends[0].node != satellite || !link.ends[0].is_open) continue;
    send(satellite, id, std::make_shared<const std::string>(std::move(bytes)));
    return true;
  }
  return false;
}

// ---- for checkers ------------------------------------------------------------------------------

std::optional<SimLinks::Relay> SimLinks::relay_of(NodeId satellite) const {
  for (const auto& [id, link] : links_) {
    const auto& [own, other] = link.ends;
    if (own.node != satellite || !own.is_open || !other.is_open) continue;
    if (!can_reach(satellite, other.node)) continue;
    return Relay{other.node, env_.queue.now() - link.working_since};
  }
  return std::nullopt;
}

SimTime SimLinks::silent_for(NodeId node) const {
  return env_.queue.now() - ports_.at(node)->received_at;
}

}  // namespace clusterd::sim
