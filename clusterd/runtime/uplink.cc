#include "clusterd/runtime/uplink.h"

#include <algorithm>
#include <memory>

#include "clusterd/codec/snapshot.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {

// ---- Inputs ----

void Uplink::on_frame(LinkId id, std::string_view bytes, Instant now) {
  if (!link_ || link_->id != id) return;
  auto decoded = link::decode_to_satellite(bytes, controller_.self().feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) return reject(error->message(), now);
  ++link_->received;
  link_->unanswered_since.reset();
  link_->reply_timeout = kReplyTimeout;
  std::visit([&](auto& frame) { receive(std::move(frame), now); },
             std::get<link::ToSatellite>(decoded));
}

void Uplink::on_closed(LinkId id, Instant now) {
  if (link_ && link_->id == id) close(notice::relay_link_closed(), now);
}

void Uplink::receive(const link::Challenge& challenge, Instant) {
  greet(challenge.latest);
}

void Uplink::receive(const link::Refusal& refusal, Instant now) {
  close(refusal.reason, now);
}

void Uplink::receive(const link::Waiting& waiting, Instant) {
  if (waiting.cause == link::WaitingFor::state) link_->reply_timeout = link::kStateTimeout;
  if (waiting.cause != link::WaitingFor::admission || std::exchange(link_->excluded, true)) return;
  hooks_.step(RelayLost{notice::satellite_not_admitted()});
}

// This blocks the main loop, for which no other node waits.
void Uplink::receive(const link::State& state, Instant now) {
  if (link_->follows_log || unwritable_) return reject("an unexpected snapshot", now);
  auto decoded = decode_state(state.bytes, controller_.self().feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) return reject(error->message(), now);
  auto& received = std::get<ClusterState>(decoded);
  const ClusterId& own = controller_.state().cluster;
  if (received.cluster == ClusterId{} || (own != ClusterId{} && received.cluster != own)) {
    return reject("a snapshot of another cluster", now);
  }
  hooks_.step(SnapshotArrived{0, std::move(received)});
}

void Uplink::receive(link::LogRecord record, Instant now) {
  const ClusterState& state = controller_.state();
  const std::uint32_t known = controller_.self().feature_level;
  if (unwritable_ || state.cluster == ClusterId{}) return reject("a record without a state", now);
  auto decoded = decode_record(record.bytes, known);
  if (const auto* error = std::get_if<WireError>(&decoded)) return reject(error->message(), now);
  auto& entry = std::get<Record>(decoded);
  const auto* view = std::get_if<InstallView>(&entry.message.body);
  if (view != nullptr && view->feature_level > known) return reject("a newer feature level", now);
  hooks_.deliver(std::move(entry), std::move(record.bytes));
}

void Uplink::receive(const link::OwnMessage& own, Instant now) {
  auto decoded = decode(own.bytes, controller_.self().feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) return reject(error->message(), now);
  auto& message = std::get<Message>(decoded);
  const MessageProperties properties = properties_of(message.body);
  if (properties.logging != Logging::not_logged || properties.authors != Authors::all_nodes) {
    return reject("a message that this satellite has not sent", now);
  }
  message.relayed.reset();
  hooks_.deliver({controller_.self().node, std::move(message), {}}, {});
}

void Uplink::receive(const RelayProgress& progress, Instant now) {
  const auto& satellites = controller_.state().satellites.nodes;
  const auto own = satellites.find(controller_.self().node);
  if (own == satellites.end() || own->second.attachment.id != progress.attachment ||
      progress.requested_at > now || progress.requested_at < Instant{}) {
    return reject("progress that does not match the log", now);
  }
  link_->follows_log = true;
  hooks_.step(progress);
}

void Uplink::receive(const NotifyFenced& fenced, Instant) {
  hooks_.step(fenced);
}

// ---- Progress ----

void Uplink::expire(Instant now) {
  if (!link_ || !link_->unanswered_since) return;
  if (now - *link_->unanswered_since < link_->reply_timeout) return;
  close(notice::relay_not_responding(link_->reply_timeout), now);
}

void Uplink::advance(Instant now) {
  if (!link_ && now >= connect_at_) {
    link_ = Link{port_.connect(), now, {}};
    const auto& satellites = controller_.state().satellites.nodes;
    const auto own = satellites.find(controller_.self().node);
    greet(own == satellites.end() ? AttachmentId{} : own->second.attachment.id);
  }
  if (!link_ || now < link_->next_poll) return;
  link_->next_poll = now + kPollInterval;
  if (!link_->unanswered_since) link_->unanswered_since = now;
  send_frame(link::Poll{link_->received, now});
}

Instant Uplink::next_deadline() const {
  if (!link_) return connect_at_;
  if (!link_->unanswered_since) return link_->next_poll;
  return std::min(link_->next_poll, *link_->unanswered_since + link_->reply_timeout);
}

// ---- Output ----

void Uplink::send(std::string message) {
  if (link_ && link_->follows_log) send_frame(link::OwnMessage{std::move(message)});
}

void Uplink::greet(AttachmentId previous) {
  const NodeIdentity& self = controller_.self();
  const ClusterState& state = controller_.state();
  send_frame(link::Greeting{state.cluster,
                            state.position,
                            {self.node, self.machine, self.boot, self.incarnation,
                             self.feature_level, unwritable_, previous}});
}

void Uplink::send_frame(const link::ToRelay& frame) {
  port_.send(link_->id, std::make_shared<const std::string>(link::encode_to_relay(frame)));
}

void Uplink::reject(const std::string& problem, Instant now) {
  hooks_.count_rejected();
  close(notice::relay_sent_invalid(problem), now);
}

void Uplink::close(const Notice& reason, Instant now) {
  port_.close(link_->id);
  link_.reset();
  connect_at_ = now + kRetryDelay;
  hooks_.step(RelayLost{reason});
}

}  // namespace clusterd
