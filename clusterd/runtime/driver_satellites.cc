// The part of Driver that connects the links between satellites and voters: a Relay on a voter, and
// an Uplink on a satellite.
#include <algorithm>
#include <utility>

#include "clusterd/runtime/driver.h"

namespace clusterd {

void Driver::open_links(SatelliteLinks& links, bool unwritable) {
  const auto step_now = [this](Event event) { step(std::move(event)); };
  if (self_.kind == NodeKind::satellite) {
    const auto deliver = [this](Record entry, std::string record) {
      ++counters_.delivered;
      step_with_message({entry.sender, 0}, std::move(entry.message), entry.digest,
                        std::move(record));
    };
    const auto rejected = [this] { count_rejected(self_.node, "link"); };
    uplink_.emplace(controller_, links, unwritable, Uplink::Hooks{step_now, deliver, rejected});
    return;
  }
  relay_.emplace(controller_, links,
                 Relay::Hooks{
                     .multicast = [this](const Message& message) { send(message); },
                     .step = step_now,
                     .encode_state = [this](auto then) { encode_in_background(std::move(then)); },
                     .log = [this](const Notice& line) { log(line); },
                     .count_rejected = [this](NodeId node) { count_rejected(node, "link"); },
                 });
}

void Driver::on_frame(LinkId link, NodeId peer, std::string_view bytes) {
  group_inputs_.push(FrameReceived{link, peer, std::string(bytes)});
}

void Driver::on_closed(LinkId link) {
  group_inputs_.push(LinkClosed{link});
}

void Driver::handle(FrameReceived& frame) {
  if (relay_) relay_->on_frame(frame.link, frame.peer, frame.bytes, now_);
  if (uplink_) uplink_->on_frame(frame.link, frame.bytes, now_);
}

void Driver::handle(LinkClosed& closed) {
  if (relay_) relay_->on_closed(closed.link);
  if (uplink_) uplink_->on_closed(closed.link, now_);
}

void Driver::expire_links() {
  if (relay_) relay_->expire(now_);
  if (uplink_) uplink_->expire(now_);
}

void Driver::advance_links() {
  if (exited_) return;
  if (relay_) relay_->advance(now_);
  if (uplink_) uplink_->advance(now_);
}

Instant Driver::next_link_deadline() const {
  if (relay_) return relay_->next_deadline();
  return uplink_ ? uplink_->next_deadline() : Instant::max();
}

void Driver::execute(const ProbeSatellites& effect) {
  if (ports_.links != nullptr) ports_.links->probe(effect);
}

}  // namespace clusterd
