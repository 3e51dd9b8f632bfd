// Relay is a voter's end of the links to satellites (R40). It attaches a satellite, sends it the
// log and the progress of the voters, and multicasts its messages.
//
// It never waits for a satellite, and never omits one of its messages. It closes the link instead,
// because the engine relies on the order of each sender's messages.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "clusterd/codec/link_frames.h"
#include "clusterd/engine/controller.h"
#include "clusterd/ports/satellite_links.h"
#include "clusterd/runtime/backlog.h"

namespace clusterd {

class Relay {
 public:
  // A satellite has this long to process a frame, and the group to deliver a relayed message.
  static constexpr Duration kMaxLag{10000};
  // An idle cluster logs an entry every 30 s. After this time without one, Corosync may hang.
  static constexpr Duration kMaxLogPause{45000};
  // The messages of all satellites that the group has not delivered yet. The voter's own messages
  // wait behind at most this many.
  static constexpr std::size_t kMaxInFlight = 32;
  // The messages of one satellite that wait for their turn.
  static constexpr std::size_t kMaxQueued = 8192;
  static constexpr std::size_t kMaxQueuedBytes = 32 * 1024 * 1024;

  // What the relay needs from the driver.
  struct Hooks {
    std::function<void(const Message&)> multicast;
    std::function<void(Event)> step;
    // Encodes the current state, and passes it on later, or nullopt if it cannot be sent.
    std::function<void(std::function<void(std::optional<std::string>)>)> encode_state;
    std::function<void(const Notice&)> log;
    std::function<void(NodeId)> count_rejected;
  };

  // `controller` and `links` must outlive this object.
  Relay(const Controller& controller, SatelliteLinks& links, Hooks hooks)
      : controller_(controller), port_(links), hooks_(std::move(hooks)) {}

  void on_frame(LinkId id, NodeId peer, std::string_view bytes, Instant now);
  void on_closed(LinkId id) { links_.erase(id); }
  // Call this for each message of the group, before the controller receives it.
  void on_delivered(NodeId sender, const Message& message, std::string_view bytes);
  // Call this when the controller has applied `record` to the state at `before`.
  void on_applied(const Position& before, const std::string& record, Instant now);
  // The group has discarded the messages that were not sent.
  void on_view_change() {
    in_flight_ = 0;
    undelivered_since_.reset();
  }

  // Closes the links that have timed out. Call it only when all inputs are processed (R14).
  void expire(Instant now);
  // Sends what is due in both directions.
  void advance(Instant now);
  // Returns the latest time for the next calls of both.
  [[nodiscard]] Instant next_deadline() const;

 private:
  struct AwaitsGreeting {};
  struct Attaching {
    std::optional<Epoch> proposed_in;
    Instant repeat_at;
  };
  // The satellite is a member, but not a synced one.
  struct Excluded {};
  struct AwaitsState {};
  struct Following {
    Position sent;
    std::optional<std::pair<LogIndex, LogIndex>> reported;  // applied and durable on the voters
  };

  struct Link {
    LinkId id;
    NodeId peer;
    std::variant<AwaitsGreeting, Attaching, Excluded, AwaitsState, Following> phase;
    link::Greeting greeting;
    AttachmentId attachment;                             // zero before the phase Excluded
    std::deque<std::pair<Message, std::size_t>> queued;  // each with its encoded size
    std::size_t queued_bytes = 0;
    std::uint64_t frames_sent = 0;
    std::uint64_t frames_due = 0;  // the satellite must have processed these by `deadline`
    Instant deadline;
    std::optional<Instant> polled_at;  // on the satellite's clock
    bool owes_reply = false;
    bool closed = false;

    [[nodiscard]] NodeId node() const { return greeting.attach.node; }
  };

  struct EncodedState {
    Position position;
    LinkFrame frame;
    Instant expires;
  };

  void receive(Link& link, link::Greeting greeting, Instant now);
  void receive(Link& link, const link::Poll& poll, Instant now);
  void receive(Link& link, const link::OwnMessage& own, Instant now);
  void serve(Link& link, const Ack& voters, Instant now);
  void attach(Link& link, const Ack& voters, Instant now);
  void send_state(Link& link, Instant now);
  void send_log(Link& link, const Ack& voters);
  void forward_messages(Instant now);
  void report_links();

  void send(Link& link, LinkFrame frame);
  void send(Link& link, const link::ToSatellite& frame);
  void refuse(Link& link, const Notice& reason);
  void reject(Link& link, const Notice& problem);
  void close(Link& link, const Notice& reason);

  const Controller& controller_;
  SatelliteLinks& port_;
  Hooks hooks_;
  std::map<LinkId, Link> links_;
  FlatSet<NodeId> reported_;  // in the last SatellitesConnected
  Backlog backlog_;
  std::optional<Instant> applied_at_;  // of the last entry
  std::optional<EncodedState> state_;  // serves all satellites that need a snapshot for a while
  bool is_encoding_ = false;
  std::size_t in_flight_ = 0;
  std::optional<Instant> undelivered_since_;  // the group has delivered none of them since then
  LinkId last_forwarded_;
};

}  // namespace clusterd
