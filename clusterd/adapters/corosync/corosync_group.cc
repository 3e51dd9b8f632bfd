#include "clusterd/adapters/corosync/corosync_group.h"

#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <utility>

#include "clusterd/adapters/corosync/cmap_nodelist.h"

namespace clusterd::corosync {

namespace {

constexpr int kDispatchesPerTurn = 64;  // so that timers and other descriptors are not starved
constexpr Duration kFirstSendPause{10};
constexpr Duration kLongestSendPause{200};
// Intervals for polling the votes. Corosync sends no notification if the quorum device's vote
// changes without a change of quorum.
constexpr Duration kVotesAfterFailure{100};
constexpr Duration kVotesWithDevice{1'000};
constexpr Duration kVotesWithoutDevice{10'000};
// Bytes of messages that may wait for the quorum status of their ring. Corosync delivers nothing
// during a ring change, so this is reached only if one of its services hangs.
constexpr std::size_t kMaxHeld = 64 * 1024 * 1024;

FlatSet<NodeId> node_set(const std::uint32_t* nodes, std::size_t count) {
  FlatSet<NodeId> set;
  for (std::size_t i = 0; i < count; ++i) set.insert(NodeId(nodes[i]));
  return set;
}

FlatSet<NodeId> nodes_down(const cpg_address* list, std::size_t count) {
  FlatSet<NodeId> nodes;
  for (std::size_t i = 0; i < count; ++i) {
    if (list[i].reason == CPG_REASON_NODEDOWN) nodes.insert(NodeId(list[i].nodeid));
  }
  return nodes;
}

bool includes_node_change(const cpg_address* list, std::size_t count) {
  return std::any_of(list, list + count, [](const cpg_address& address) {
    return address.reason == CPG_REASON_NODEDOWN || address.reason == CPG_REASON_NODEUP;
  });
}

}  // namespace

// These run within a dispatch call. They only record the event; flush() delivers it.
struct CorosyncGroup::Calls {
  static CorosyncGroup* of_cpg(cpg_handle_t handle) {
    void* context = nullptr;
    return cpg_context_get(handle, &context) == CS_OK ? static_cast<CorosyncGroup*>(context)
                                                      : nullptr;
  }
  static CorosyncGroup* of_quorum(quorum_handle_t handle) {
    const void* context = nullptr;
    if (quorum_context_get(handle, &context) != CS_OK) return nullptr;
    return static_cast<CorosyncGroup*>(const_cast<void*>(context));
  }

  static void deliver(cpg_handle_t handle, const cpg_name*, std::uint32_t node, std::uint32_t pid,
                      void* bytes, std::size_t size) noexcept {
    CorosyncGroup* self = of_cpg(handle);
    if (self == nullptr || !self->pairing_) return;
    self->pairing_->message({NodeId(node), pid}, {static_cast<const char*>(bytes), size});
  }
  static void group_change(cpg_handle_t handle, const cpg_name*, const cpg_address* members,
                           std::size_t member_count, const cpg_address* left,
                           std::size_t left_count, const cpg_address* joined,
                           std::size_t joined_count) noexcept {
    CorosyncGroup* self = of_cpg(handle);
    if (self == nullptr || !self->pairing_) return;
    std::vector<GroupMember> list;
    for (std::size_t i = 0; i < member_count; ++i) {
      list.push_back({NodeId(members[i].nodeid), members[i].pid});
    }
    const bool nodes =
        includes_node_change(left, left_count) || includes_node_change(joined, joined_count);
    self->pairing_->group_changed(
        std::move(list), nodes_down(left, left_count),
        nodes ? GroupChangeKind::with_ring : GroupChangeKind::within_ring);
  }
  static void ring_change(cpg_handle_t handle, cpg_ring_id ring, std::uint32_t count,
                          const std::uint32_t* nodes) noexcept {
    CorosyncGroup* self = of_cpg(handle);
    if (self == nullptr || !self->pairing_) return;
    self->pairing_->ring_changed({ring.nodeid, ring.seq}, node_set(nodes, count));
  }
  static void quorum(quorum_handle_t handle, std::uint32_t quorate, quorum_ring_id ring,
                     std::uint32_t, const std::uint32_t*) noexcept {
    CorosyncGroup* self = of_quorum(handle);
    if (self == nullptr || !self->pairing_) return;
    self->quorum_stream_.quorum_ring = RingId{ring.nodeid, ring.seq};
    self->quorum_stream_.quorate = quorate != 0;
    if (quorate == 0) self->pairing_->quorum_lost();
    self->read_votes();
  }
  static void nodelist(quorum_handle_t handle, quorum_ring_id ring, std::uint32_t count,
                       const std::uint32_t* nodes, std::uint32_t joined_count,
                       const std::uint32_t* joined, std::uint32_t, const std::uint32_t*) noexcept {
    CorosyncGroup* self = of_quorum(handle);
    if (self == nullptr) return;
    self->quorum_stream_.nodelist_ring = RingId{ring.nodeid, ring.seq};
    self->quorum_stream_.nodes = node_set(nodes, count);
    self->quorum_stream_.joined = node_set(joined, joined_count);
    self->read_votes();
  }
  static void configuration(cmap_handle_t, cmap_track_handle_t, std::int32_t, const char*,
                            cmap_notify_value, cmap_notify_value, void* self) noexcept {
    static_cast<CorosyncGroup*>(self)->read_votes();
  }
  static CorosyncCallbacks table() {
    return {deliver, group_change, ring_change, quorum, nodelist, configuration};
  }
};

CorosyncGroup::CorosyncGroup(Loop& loop, GroupListener& listener, const Options& options)
    : loop_(loop),
      listener_(listener),
      options_(options),
      pause_(options.first_pause),
      worker_(loop),
      links_(loop, listener, options.link_interval, options.on_statistics),
      stalls_(loop),
      qdevice_(loop) {
  open();
}

CorosyncGroup::~CorosyncGroup() {
  unwatch();
  links_.stop();
  stalls_.stop();
  for (const auto timer : {reopen_timer_, agreement_timer_, send_timer_, votes_timer_}) {
    loop_.cancel_timer(timer);
  }
  // Closing blocks too. The worker's destructor limits the wait.
  worker_.submit([old = std::exchange(connection_, nullptr)]() mutable -> Worker::Completion {
    old.reset();
    return [] {};
  });
}

// ---- Connecting ----

void CorosyncGroup::open() {
  worker_.submit([this, group = options_.group]() -> Worker::Completion {
    // The worker only passes `this` on. It is dereferenced on the loop's thread, while it is alive.
    auto result = Connection::open(Calls::table(), this, group);
    return [this, result] { opened(result); };
  });
}

void CorosyncGroup::opened(Result<std::shared_ptr<Connection>> result) {
  if (left_) return;
  if (!result) return lose(result.error().message);
  connection_ = std::move(result).value();
  views_at_check_ = 0;
  disagreed_ = Duration(0);
  pairing_.emplace(GroupMember{connection_->self(), static_cast<std::uint32_t>(getpid())});
  quorum_stream_ = {};
  votes_.reset();
  reading_votes_ = false;
  votes_stale_ = false;
  const Status watched = watch();
  if (!watched) return lose(watched.error().message);
  watch_agreement();
  links_.start(connection_);
  stalls_.start(connection_);
}

void CorosyncGroup::lose(const std::string& reason) {
  problem_ = reason;
  links_.stop();
  stalls_.stop();
  if (connection_) {
    unwatch();
    worker_.submit([old = std::exchange(connection_, nullptr)]() mutable -> Worker::Completion {
      old.reset();
      return [] {};
    });
  }
  pairing_.reset();
  for (auto* timer : {&agreement_timer_, &send_timer_, &votes_timer_}) {
    loop_.cancel_timer(std::exchange(*timer, Loop::kNoTimer));
  }
  if (leaving_) left_ = true;
  if (!left_) reopen_later();
  // Failed attempts to reconnect are not reported again.
  if (!std::exchange(loss_reported_, true)) listener_.on_lost(reason);
}

void CorosyncGroup::reopen_later() {
  reopen_timer_ = loop_.add_timer(pause_, [this] {
    reopen_timer_ = Loop::kNoTimer;
    open();
  });
  pause_ = std::min(pause_ * 2, options_.longest_pause);
}

struct CorosyncGroup::Source {
  const char* library;
  int (Connection::*fd)() const;
  cs_error_t (*dispatch)(const Connection&);

  static constexpr auto kFlags = CS_DISPATCH_ONE_NONBLOCKING;
  static const std::array<Source, 3> kAll;
};

const std::array<CorosyncGroup::Source, 3> CorosyncGroup::Source::kAll{{
    {"libquorum", &Connection::quorum_fd,
     [](const Connection& c) { return quorum_dispatch(c.quorum(), kFlags); }},
    {"libcmap", &Connection::cmap_fd,
     [](const Connection& c) { return cmap_dispatch(c.cmap(), kFlags); }},
    {"libcpg", &Connection::cpg_fd,
     [](const Connection& c) { return cpg_dispatch(c.cpg(), kFlags); }},
}};

Status CorosyncGroup::watch() {
  for (const Source& source : Source::kAll) {
    Status added = loop_.add_fd((*connection_.*source.fd)(), [this, &source](FdEvent event) {
      static_cast<void>(drain(source, event));
    });
    if (!added) return added;
  }
  return ok_status();
}

void CorosyncGroup::unwatch() {
  if (!connection_) return;
  for (const Source& source : Source::kAll) loop_.remove_fd((*connection_.*source.fd)());
}

bool CorosyncGroup::poll() {
  bool all = true;
  for (const Source& source : Source::kAll) {
    if (connection_ && !drain(source, FdEvent::readable)) all = false;
  }
  // on_agreement_timeout() limits how long a view stays outdated.
  return all && (!pairing_ || leaving_ || !pairing_->outdated());
}

// Returns false if more events may be waiting.
bool CorosyncGroup::drain(const Source& source, FdEvent event) {
  cs_error_t rc = CS_OK;
  for (int i = 0; i < kDispatchesPerTurn && rc == CS_OK; ++i) rc = source.dispatch(*connection_);
  if (rc != CS_OK && rc != CS_ERR_TRY_AGAIN) {
    const std::string what = std::string(source.library) + ": the connection to Corosync ended";
    lose(corosync_error(what, rc).message);
  } else if (event == FdEvent::hung_up) {
    lose(std::string(source.library) + ": Corosync closed the connection");
  } else {
    flush();
  }
  return rc != CS_OK;
}

// ---- Quorum ----

void CorosyncGroup::read_votes() {
  if (!connection_) return;
  votes_stale_ = true;
  if (reading_votes_) return;
  reading_votes_ = true;
  votes_stale_ = false;
  worker_.submit([this, connection = connection_]() -> Worker::Completion {
    auto result = connection->read_votes();
    // The result is discarded if the connection has been replaced. The reference is weak so that
    // the connection's destructor, which blocks, never runs on the main loop.
    return [this, weak = std::weak_ptr<Connection>(connection), result] {
      if (!connection_ || connection_ != weak.lock()) return;
      // Every view waits for such a reading, so a stall is reported before the next view.
      if (stalls_.take_stall()) listener_.on_stalled();
      votes_read(result);
    };
  });
}

void CorosyncGroup::votes_read(const Result<VoteFacts>& result) {
  reading_votes_ = false;
  if (result && votes_stale_) return read_votes();
  if (!result) {
    problem_ = result.error().message;
    return read_votes_in(kVotesAfterFailure);
  }
  votes_ = result.value();
  links_.set_votes(*votes_);
  const bool device = votes_->device_sync_timeout > Duration(0);
  read_votes_in(device ? kVotesWithDevice : kVotesWithoutDevice);
  if (device) qdevice_.refresh();  // its result is published with the next reading of the votes
  publish_quorum();
  flush();
}

void CorosyncGroup::read_votes_in(Duration pause) {
  loop_.cancel_timer(votes_timer_);
  votes_timer_ = loop_.add_timer(pause, [this] {
    votes_timer_ = Loop::kNoTimer;
    read_votes();
  });
}

void CorosyncGroup::publish_quorum() {
  const QuorumStream& last = quorum_stream_;
  if (!last.quorum_ring || last.quorum_ring != last.nodelist_ring || last.nodes.empty()) return;
  QuorumSnapshot snapshot{*last.quorum_ring, last.nodes, votes_->facts, last.joined};
  snapshot.facts.quorate = last.quorate;
  snapshot.facts.device_disconnected = qdevice_.disconnected();
  pairing_->quorum_known(std::move(snapshot));
}

// ---- Views ----

void CorosyncGroup::flush() {
  if (!pairing_) return;
  pairing_->flush(listener_);
  if (pairing_->gone()) {
    if (leaving_) left_ = true;
    return lose(leaving_ ? "left the group" : "Corosync removed this process from the group");
  }
  if (pairing_->held_bytes() > kMaxHeld) {
    return lose("too many messages are waiting for Corosync's quorum status: " +
                pairing_->position());
  }
  watch_agreement();
}

void CorosyncGroup::watch_agreement() {
  if (pairing_->views() != views_at_check_) {
    views_at_check_ = pairing_->views();
    disagreed_ = Duration(0);
    loop_.cancel_timer(std::exchange(agreement_timer_, Loop::kNoTimer));
    pause_ = options_.first_pause;
    loss_reported_ = false;
    problem_.clear();
  }
  if (!pairing_->waiting()) {
    loop_.cancel_timer(std::exchange(agreement_timer_, Loop::kNoTimer));
    disagreed_ = Duration(0);
  } else if (agreement_timer_ == Loop::kNoTimer && !leaving_) {
    agreement_timer_ = loop_.add_timer(options_.disagreement_limit, [this] {
      agreement_timer_ = Loop::kNoTimer;
      on_agreement_timeout();
    });
  }
}

void CorosyncGroup::on_agreement_timeout() {
  disagreed_ += options_.disagreement_limit;
  // A ring change is legitimately incomplete while votequorum waits for a quorum device. The quorum
  // of the previous ring must not be used for a new operation, so poll() returns false meanwhile.
  const Duration allowed =
      options_.disagreement_limit + (votes_ ? votes_->device_sync_timeout : Duration(0));
  if (disagreed_ < allowed) {
    // In a cluster of two nodes, the daemon keeps waiting. The peer cannot act before this node is
    // confirmed dead, and a loss of quorum would leave the state untrusted (R10).
    if (votes_->facts.votes.size() > 2) pairing_->quorum_lost();
    return flush();
  }
  lose("Corosync's services do not agree: " + pairing_->position() +
       (reading_votes_ ? "; votequorum and cmap are not responding" : "") +
       (problem_.empty() ? "" : "; " + problem_));
}

// ---- Sending ----

SendStatus CorosyncGroup::multicast(std::string_view bytes) {
  CLUSTERD_ASSERT(bytes.size() <= kMaxMessage);
  if (!connection_ || leaving_ || pairing_->views() == 0) return SendStatus::failed;
  iovec part{const_cast<char*>(bytes.data()), bytes.size()};
  const cs_error_t rc = cpg_mcast_joined(connection_->cpg(), CPG_TYPE_AGREED, &part, 1);
  if (rc == CS_OK) {
    send_pause_ = Duration(0);
    return SendStatus::queued;
  }
  if (rc != CS_ERR_TRY_AGAIN) return SendStatus::failed;  // the next dispatch reports the loss
  writable_later();
  return SendStatus::try_again;
}

// Retries on a timer: CPG has no event for the end of flow control, and libcpg always reports flow
// control as disabled.
void CorosyncGroup::writable_later() {
  if (send_timer_ != Loop::kNoTimer) return;
  send_pause_ = std::clamp(send_pause_ * 2, kFirstSendPause, kLongestSendPause);
  send_timer_ = loop_.add_timer(send_pause_, [this] {
    send_timer_ = Loop::kNoTimer;
    listener_.on_writable();
  });
}

void CorosyncGroup::leave() {
  if (leaving_) return;
  leaving_ = true;
  loop_.cancel_timer(std::exchange(agreement_timer_, Loop::kNoTimer));
  loop_.cancel_timer(std::exchange(reopen_timer_, Loop::kNoTimer));
  if (!connection_) {
    left_ = true;
    return;
  }
  worker_.submit([connection = connection_]() -> Worker::Completion {
    connection->leave();
    return [] {};
  });
}

}  // namespace clusterd::corosync
