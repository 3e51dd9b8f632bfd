#include "clusterd/runtime/relay.h"

#include <algorithm>
#include <memory>

#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/log/snapshot_sender.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

LinkFrame frame_of(const link::ToSatellite& frame) {
  return std::make_shared<const std::string>(link::encode_to_satellite(frame));
}

std::optional<Notice> greeting_problem(const ClusterState& state, const link::Greeting& greeting) {
  const NodeId id = greeting.attach.node;
  if (!is_satellite(state, id)) return notice::satellite_unknown(id.value);
  if (greeting.cluster != ClusterId{} && greeting.cluster != state.cluster) {
    return notice::satellite_of_other_cluster(greeting.cluster.str());
  }
  // A trusted state contains every committed epoch (R10).
  if (state.is_accepted() && greeting.position.committed > state.position.epoch) {
    return notice::satellite_ahead_of_voters(greeting.position.committed.value,
                                             state.position.epoch.value);
  }
  return std::nullopt;
}

}  // namespace

// ---- Inputs ----

void Relay::on_frame(LinkId id, NodeId peer, std::string_view bytes, Instant now) {
  const auto [found, is_new] = links_.try_emplace(id);
  Link& link = found->second;
  if (is_new) {
    link.id = id;
    link.peer = peer;
    link.deadline = now + kMaxLag;
  }
  if (link.closed) return;
  auto decoded = link::decode_to_relay(bytes, controller_.self().feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) {
    return reject(link, notice::satellite_sent_invalid(error->message()));
  }
  auto& frame = std::get<link::ToRelay>(decoded);
  // This is the rest of a link that was closed while these frames were already queued.
  if (is_new && !std::holds_alternative<link::Greeting>(frame)) {
    return refuse(link, notice::relay_link_closed());
  }
  std::visit([&](auto& part) { receive(link, std::move(part), now); }, frame);
}

void Relay::receive(Link& link, link::Greeting greeting, Instant) {
  if (greeting.attach.node != link.peer) {
    return reject(link, notice::satellite_sent_invalid("the greeting of another node"));
  }
  if (!std::holds_alternative<AwaitsGreeting>(link.phase)) {
    return reject(link, notice::satellite_sent_invalid("a repeated greeting"));
  }
  link.greeting = std::move(greeting);
  link.phase = Attaching{};
}

void Relay::receive(Link& link, const link::Poll& poll, Instant now) {
  link.polled_at = poll.sent_at;
  link.owes_reply = true;
  if (poll.received < link.frames_due) return;
  link.frames_due = link.frames_sent;
  link.deadline = now + kMaxLag;
}

void Relay::receive(Link& link, const link::OwnMessage& own, Instant) {
  auto decoded = decode(own.bytes, controller_.state().feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) {
    return reject(link, notice::satellite_sent_invalid(error->message()));
  }
  Message& message = std::get<Message>(decoded);
  if (!std::holds_alternative<Following>(link.phase) || message.relayed ||
      message.incarnation != link.greeting.attach.incarnation ||
      properties_of(message.body).authors != Authors::all_nodes) {
    return reject(link,
                  notice::message_not_for_satellites(node_name(controller_.state(), link.node())));
  }
  link.queued_bytes += own.bytes.size();
  link.queued.emplace_back(std::move(message), own.bytes.size());
  if (link.queued.size() > kMaxQueued || link.queued_bytes > kMaxQueuedBytes) {
    reject(link, notice::satellite_floods());
  }
}

void Relay::on_delivered(NodeId sender, const Message& message, std::string_view bytes) {
  const bool is_own = message.relayed && sender == controller_.self().node;
  if (is_own && in_flight_ > 0) --in_flight_;
  if (is_own) undelivered_since_.reset();
  const bool returns = is_own && !is_log_entry(message.body);
  // A boot that is confirmed dead receives no log, but must destroy its VMs (R21).
  const auto* fenced = std::get_if<NotifyFenced>(&message.body);
  const bool notifies = fenced != nullptr && controller_.voter_progress() &&
                        is_dead(controller_.state(), fenced->host);
  if (!returns && !notifies) return;
  for (auto& [id, link] : links_) {
    if (link.closed || link.attachment == AttachmentId{}) continue;
    if (notifies && link.node() == fenced->host.node) send(link, *fenced);
    if (returns && link.attachment == message.relayed->attachment) {
      send(link, link::OwnMessage{std::string(bytes)});
    }
  }
}

void Relay::on_applied(const Position& before, const std::string& record, Instant now) {
  const ClusterState& state = controller_.state();
  applied_at_ = now;
  if (state.satellites.nodes.empty()) return;
  backlog_.append(before, state.position, frame_of(link::LogRecord{record}));
}

// ---- Progress ----

void Relay::expire(Instant now) {
  for (auto& [id, link] : links_) {
    if (!link.closed && now >= link.deadline) close(link, notice::satellite_too_slow());
  }
  if (state_ && now >= state_->expires) state_.reset();
}

void Relay::advance(Instant now) {
  backlog_.end_at(controller_.state().position);
  if (!links_.empty()) {
    report_links();  // the engine must know of a link before its satellite is attached
    // The satellites wait while a view is formed, because no other voter could serve them either.
    const std::optional<Ack> voters = controller_.voter_progress();
    const bool is_usable = (voters || controller_.is_forming_view()) && applied_at_ &&
                           now - *applied_at_ < kMaxLogPause &&
                           now - undelivered_since_.value_or(now) < kMaxLag;
    for (auto& [id, link] : links_) {
      if (!link.closed && !is_usable) refuse(link, notice::relay_not_serving());
      if (!link.closed && voters) serve(link, *voters, now);
      if (!link.closed && std::exchange(link.owes_reply, false)) {
        const bool is_excluded = std::holds_alternative<Excluded>(link.phase);
        send(link,
             link::Waiting{is_excluded ? link::WaitingFor::admission : link::WaitingFor::voters});
      }
    }
    std::erase_if(links_, [](const auto& entry) { return entry.second.closed; });
    if (voters) forward_messages(now);
  }
  if (in_flight_ > 0 && !undelivered_since_) undelivered_since_ = now;
  report_links();
  backlog_.trim();
}

Instant Relay::next_deadline() const {
  Instant next = state_ ? state_->expires : Instant::max();
  for (const auto& [id, link] : links_) next = std::min(next, link.deadline);
  return next;
}

void Relay::serve(Link& link, const Ack& voters, Instant now) {
  const ClusterState& state = controller_.state();
  if (std::holds_alternative<Attaching>(link.phase)) attach(link, voters, now);
  if (link.closed || link.attachment == AttachmentId{}) return;
  const Attachment* current = current_attachment(state, link.node());
  // An excluded satellite attaches again when the reason has ended, as for a replaced machine.
  if (current == nullptr || current->id != link.attachment ||
      needs_snapshot(state, link.node(), state.view.member(link.node()))) {
    return refuse(link, notice::attachment_outdated(node_name(state, link.node())));
  }
  if (std::holds_alternative<AwaitsState>(link.phase)) send_state(link, now);
  if (std::holds_alternative<Following>(link.phase)) send_log(link, voters);
}

// A satellite receives nothing until its attachment is stable. A relay that was cut off cannot
// achieve that, and so cannot take the satellite back to an older state.
void Relay::attach(Link& link, const Ack& voters, Instant now) {
  const ClusterState& state = controller_.state();
  const NodeIdentity& self = controller_.self();
  if (const auto problem = greeting_problem(state, link.greeting)) return refuse(link, *problem);
  auto& attaching = std::get<Attaching>(link.phase);
  const AttachSatellite& request = link.greeting.attach;
  const Attachment& latest = state.satellites.nodes.at(request.node).attachment;
  if (latest.id == request.previous) {
    if (attaching.proposed_in == state.position.epoch && now < attaching.repeat_at) return;
    attaching = {state.position.epoch, now + kProposalTimeout};
    return hooks_.multicast(
        {state.position.epoch, self.incarnation, controller_.cluster_time(now), request});
  }
  const Member* member = member_of(state, request.node);
  const bool is_attached = attaching.proposed_in && latest.relay == self.node &&
                           latest.relay_incarnation == self.incarnation && member != nullptr &&
                           member->incarnation == request.incarnation;
  if (!is_attached) {
    link.phase = AwaitsGreeting{};
    return send(link, link::Challenge{latest.id});
  }
  if (voters.applied < latest.index) return;
  link.attachment = latest.id;
  if (member->phase != MemberPhase::synced) {
    link.phase = Excluded{};
  } else if (backlog_.contains(link.greeting.position)) {
    link.phase = Following{link.greeting.position, {}};
  } else {
    link.phase = AwaitsState{};
  }
}

void Relay::send_state(Link& link, Instant now) {
  static constexpr Duration kStateLifetime{30000};
  const Position& current = controller_.state().position;
  // A snapshot of an earlier epoch could make the satellite's epoch decrease (S7).
  const auto is_usable = [&] {
    return state_ && state_->position.epoch == current.epoch && backlog_.contains(state_->position);
  };
  if (!is_usable() && !std::exchange(is_encoding_, true)) {
    hooks_.encode_state([this, at = current, now](std::optional<std::string> bytes) {
      is_encoding_ = false;
      state_ = {at, bytes ? frame_of(link::State{std::move(*bytes)}) : nullptr,
                now + kStateLifetime};
    });
  }
  if (!is_usable()) return;
  if (!state_->frame) return refuse(link, notice::relay_not_serving());
  send(link, link::Waiting{link::WaitingFor::state});
  send(link, state_->frame);
  link.phase = Following{state_->position, {}};
  link.frames_due = link.frames_sent;
  link.deadline = now + link::kStateTimeout;
}

// The progress follows the records, so the satellite evaluates it in the state that it refers to.
void Relay::send_log(Link& link, const Ack& voters) {
  auto& following = std::get<Following>(link.phase);
  const auto records = backlog_.after(following.sent);
  if (!records) return refuse(link, notice::relay_not_serving());  // its state was replaced
  for (const LinkFrame& record : *records) send(link, record);
  following.sent = controller_.state().position;
  const std::pair acknowledged(voters.applied, voters.durable);
  if (!link.polled_at || (!link.owes_reply && following.reported == acknowledged)) return;
  following.reported = acknowledged;
  link.owes_reply = false;
  send(link, RelayProgress{link.attachment, voters, *link.polled_at});
}

// The links take turns, one message at a time, so that a flood delays no other satellite.
void Relay::forward_messages(Instant now) {
  auto next = links_.upper_bound(last_forwarded_);
  for (std::size_t idle = 0; idle < links_.size() && in_flight_ < kMaxInFlight; ++next) {
    if (next == links_.end()) next = links_.begin();
    Link& link = next->second;
    idle = link.queued.empty() ? idle + 1 : 0;
    if (link.queued.empty()) continue;
    auto [message, size] = std::move(link.queued.front());
    link.queued.pop_front();
    link.queued_bytes -= size;
    message.relayed = RelayedFrom{link.node(), link.attachment};
    message.stamp = controller_.cluster_time(now);  // a satellite must not advance the time (R15)
    last_forwarded_ = link.id;
    ++in_flight_;
    hooks_.multicast(message);
  }
}

void Relay::report_links() {
  FlatSet<NodeId> connected;
  for (const auto& [id, link] : links_) {
    if (!link.closed && link.node() != NodeId{}) connected.insert(link.node());
  }
  if (connected == reported_) return;
  reported_ = connected;
  hooks_.step(SatellitesConnected{std::move(connected)});
}

// ---- Output ----

void Relay::send(Link& link, LinkFrame frame) {
  ++link.frames_sent;
  port_.send(link.id, std::move(frame));
}

void Relay::send(Link& link, const link::ToSatellite& frame) {
  send(link, frame_of(frame));
}

// The satellite logs the reason. It tries again at once, so a line here would flood the log.
void Relay::refuse(Link& link, const Notice& reason) {
  send(link, link::Refusal{reason});
  port_.close(link.id);
  link.closed = true;
}

void Relay::reject(Link& link, const Notice& problem) {
  hooks_.count_rejected(link.peer);
  close(link, problem);
}

void Relay::close(Link& link, const Notice& reason) {
  const Notice closed =
      notice::satellite_link_closed(node_name(controller_.state(), link.peer), reason);
  hooks_.log(closed);
  refuse(link, closed);
}

}  // namespace clusterd
