// Uplink is a satellite's end of the link to its relay (R40). It tries the voters in turn, passes
// what the relay sends to the controller, and sends the controller's messages.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/codec/link_frames.h"
#include "clusterd/codec/record.h"
#include "clusterd/engine/controller.h"
#include "clusterd/ports/satellite_links.h"

namespace clusterd {

class Uplink {
 public:
  static constexpr Duration kPollInterval{500};
  // The satellite tries the next voter if a poll has had no reply for this long.
  static constexpr Duration kReplyTimeout{2000};
  static constexpr Duration kRetryDelay{200};

  // What the uplink needs from the driver.
  struct Hooks {
    std::function<void(Event)> step;
    // Passes a message to the controller. `bytes` is its log record; empty if it is not logged.
    std::function<void(Record message, std::string bytes)> deliver;
    std::function<void()> count_rejected;
  };

  // `controller` and `links` must outlive this object. `unwritable` refers to the local store.
  Uplink(const Controller& controller, SatelliteLinks& links, bool unwritable, Hooks hooks)
      : controller_(controller), port_(links), unwritable_(unwritable), hooks_(std::move(hooks)) {}

  void on_frame(LinkId id, std::string_view bytes, Instant now);
  void on_closed(LinkId id, Instant now);
  // Sends an encoded message. Without a relay it is dropped, and the controller proposes it again
  // after the next attachment.
  void send(std::string message);

  // Gives up a relay that does not respond. Call it only when all inputs are processed (R14).
  void expire(Instant now);
  // Connects and polls when that is due.
  void advance(Instant now);
  // Returns the latest time for the next calls of both.
  [[nodiscard]] Instant next_deadline() const;

 private:
  struct Link {
    LinkId id;
    Instant next_poll;
    std::optional<Instant> unanswered_since;
    Duration reply_timeout = kReplyTimeout;
    std::uint64_t received = 0;
    bool follows_log = false;
    bool excluded = false;
  };

  void receive(const link::Challenge& challenge, Instant now);
  void receive(const link::Refusal& refusal, Instant now);
  void receive(const link::Waiting& waiting, Instant now);
  void receive(const link::State& state, Instant now);
  void receive(link::LogRecord record, Instant now);
  void receive(const link::OwnMessage& own, Instant now);
  void receive(const RelayProgress& progress, Instant now);
  void receive(const NotifyFenced& fenced, Instant now);

  void greet(AttachmentId previous);
  void send_frame(const link::ToRelay& frame);
  void reject(const std::string& problem, Instant now);
  void close(const Notice& reason, Instant now);

  const Controller& controller_;
  SatelliteLinks& port_;
  const bool unwritable_;
  Hooks hooks_;
  std::optional<Link> link_;
  Instant connect_at_;
};

}  // namespace clusterd
