#include "clusterd/adapters/corosync/corosync_group.h"

#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <utility>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/qdevice_status.h"

namespace clusterd {

namespace {

constexpr int kDispatchesPerTurn = 64;  // then timers and other descriptors have their turn
constexpr Duration kFirstSendPause{10};
constexpr Duration kLongestSendPause{200};
// Nobody tells when a quorum device's vote comes or goes without a change of quorum.
constexpr Duration kVotesAfterFailure{100};
constexpr Duration kVotesWithDevice{1'000};
constexpr Duration kVotesWithoutDevice{10'000};
constexpr std::uint64_t kLooksForAll = 25;  // one in so many looks at links reads all statistics
// Only ever reached when something is wedged: Corosync delivers nothing during a ring change.
constexpr std::size_t kMaxHeld = 64 * 1024 * 1024;

FlatSet<NodeId> node_set(const std::uint32_t* nodes, std::size_t count) {
  FlatSet<NodeId> set;
  for (std::size_t i = 0; i < count; ++i) set.insert(NodeId(nodes[i]));
  return set;
}

FlatSet<NodeId> hosts_down(const cpg_address* list, std::size_t count) {
  FlatSet<NodeId> hosts;
  for (std::size_t i = 0; i < count; ++i) {
    if (list[i].reason == CPG_REASON_NODEDOWN) hosts.insert(NodeId(list[i].nodeid));
  }
  return hosts;
}

bool with_host(const cpg_address* list, std::size_t count) {
  return std::any_of(list, list + count, [](const cpg_address& address) {
    return address.reason == CPG_REASON_NODEDOWN || address.reason == CPG_REASON_NODEUP;
  });
}

}  // namespace

// They run within dispatch: translate, push, return.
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
    const bool hosts = with_host(left, left_count) || with_host(joined, joined_count);
    self->pairing_->group_changed(
        std::move(list), hosts_down(left, left_count),
        hosts ? GroupChangeKind::with_ring : GroupChangeKind::within_ring);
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
    : loop_(loop), listener_(listener), options_(options), pause_(options.first_pause),
      worker_(loop), links_worker_(loop), device_worker_(loop) {
  open();
}

CorosyncGroup::~CorosyncGroup() {
  unwatch();
  for (const auto timer :
       {reopen_timer_, agreement_timer_, send_timer_, votes_timer_, links_timer_}) {
    loop_.cancel_timer(timer);
  }
  // Closing blocks as well; the worker's destructor bounds how long that is waited for.
  worker_.submit([old = std::exchange(connection_, nullptr)]() mutable -> Worker::Completion {
    old.reset();
    return [] {};
  });
}

// ---- opening and losing --------------------------------------------------------------------

void CorosyncGroup::open() {
  worker_.submit([this, group = options_.group]() -> Worker::Completion {
    // `this` is only passed through; it is used on the loop's thread, while it lives.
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
  if (!std::exchange(silent_, {}).empty()) listener_.on_silent({});
  read_links();
}

void CorosyncGroup::lose(const std::string& reason) {
  problem_ = reason;
  if (connection_) {
    if (!leaving_) ++counters_.lost;
    unwatch();
    worker_.submit([old = std::exchange(connection_, nullptr)]() mutable -> Worker::Completion {
      old.reset();
      return [] {};
    });
  }
  pairing_.reset();
  for (auto* timer : {&agreement_timer_, &send_timer_, &votes_timer_, &links_timer_}) {
    loop_.cancel_timer(std::exchange(*timer, Loop::kNoTimer));
  }
  if (leaving_) left_ = true;
  if (!left_) reopen_later();
  // Once for each loss, not for each attempt.
  if (!std::exchange(told_lost_, true)) listener_.on_lost(reason);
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
  // Bounded by agreement_missing(), which takes the quorum back.
  return all && (!pairing_ || leaving_ || !pairing_->outdated());
}

// False: more may wait.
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

// ---- quorum --------------------------------------------------------------------------------

void CorosyncGroup::read_votes() {
  if (!connection_) return;
  votes_stale_ = true;
  if (reading_votes_) return;
  reading_votes_ = true;
  votes_stale_ = false;
  worker_.submit([this, connection = connection_]() -> Worker::Completion {
    auto result = connection->read_votes();
    // An answer of a connection that is gone meanwhile says nothing of this one. Weak: the last
    // reference must end here on the worker, because closing blocks.
    return [this, weak = std::weak_ptr<Connection>(connection), result] {
      if (connection_ && connection_ == weak.lock()) votes_read(result);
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
  const bool device = votes_->device_patience > Duration(0);
  read_votes_in(device ? kVotesWithDevice : kVotesWithoutDevice);
  if (device) poll_device();
  publish_quorum();
  flush();
}

// The result is published with the next reading of the votes.
void CorosyncGroup::poll_device() {
  if (std::exchange(polling_device_, true)) return;
  device_worker_.submit([this]() -> Worker::Completion {
    return [this, connected = qdevice_connected()] {
      polling_device_ = false;
      device_disconnected_ = connected == false;
    };
  });
}

void CorosyncGroup::read_votes_in(Duration pause) {
  loop_.cancel_timer(votes_timer_);
  votes_timer_ = loop_.add_timer(pause, [this] {
    votes_timer_ = Loop::kNoTimer;
    read_votes();
  });
}

void CorosyncGroup::publish_quorum() {
  const QuorumStream& said = quorum_stream_;
  if (!said.quorum_ring || said.quorum_ring != said.nodelist_ring || said.nodes.empty()) return;
  QuorumSnapshot snapshot{*said.quorum_ring, said.nodes, votes_->facts, said.joined};
  snapshot.facts.quorate = said.quorate;
  snapshot.facts.device_disconnected = device_disconnected_;
  pairing_->quorum_known(std::move(snapshot));
}

// ---- links ---------------------------------------------------------------------------------

// Asked for again and again: Corosync tells changes of this map only when it looks at them itself,
// up to a second and a half later (exec/stats.c), which is when the ring breaks anyway.
void CorosyncGroup::read_links() {
  links_timer_ = Loop::kNoTimer;
  if (!connection_) return;
  FlatSet<NodeId> hosts;
  FlatMap<NodeId, std::string> names;  // empty: the links alone are read
  if (votes_) {
    for (const auto& [id, votes] : votes_->facts.votes) hosts.insert(id);
    if (options_.ring_read && looks_++ % kLooksForAll == 0) names = votes_->facts.names;
  }
  links_worker_.submit([this, connection = connection_, hosts = std::move(hosts),
                        names = std::move(names)]() mutable -> Worker::Completion {
    auto silent = connection->read_silent(hosts);
    std::optional<RingSnapshot> ring;
    if (!names.empty()) ring = connection->read_ring(names);
    const std::weak_ptr<Connection> weak(connection);
    connection.reset();
    return [this, weak, silent = std::move(silent), ring = std::move(ring)] {
      if (connection_ && connection_ == weak.lock()) links_read(silent, ring);
    };
  });
}

void CorosyncGroup::links_read(FlatSet<NodeId> silent, std::optional<RingSnapshot> ring) {
  links_timer_ = loop_.add_timer(options_.link_interval, [this] { read_links(); });
  if (ring && votes_) {
    const auto seconds = [](Duration d) { return static_cast<double>(d.count()) / 1000; };
    ring->token = seconds(votes_->token);
    ring->consensus = seconds(votes_->consensus);
    ring->ring_change = seconds(votes_->ring_change);
    options_.ring_read(std::move(*ring));
  }
  if (silent == silent_) return;
  silent_ = std::move(silent);
  listener_.on_silent(silent_);
}

// ---- views ---------------------------------------------------------------------------------

void CorosyncGroup::flush() {
  if (!pairing_) return;
  pairing_->flush(listener_);
  if (pairing_->gone()) {
    if (leaving_) left_ = true;
    return lose(leaving_ ? "left the group" : "Corosync took this process out of the group");
  }
  if (pairing_->held_bytes() > kMaxHeld) {
    return lose("too much waits for Corosync's quorum: " + pairing_->position());
  }
  watch_agreement();
}

void CorosyncGroup::watch_agreement() {
  if (pairing_->views() != views_at_check_) {
    views_at_check_ = pairing_->views();
    disagreed_ = Duration(0);
    loop_.cancel_timer(std::exchange(agreement_timer_, Loop::kNoTimer));
    pause_ = options_.first_pause;
    told_lost_ = false;
    problem_.clear();
  }
  if (!pairing_->waiting()) {
    loop_.cancel_timer(std::exchange(agreement_timer_, Loop::kNoTimer));
    disagreed_ = Duration(0);
  } else if (agreement_timer_ == Loop::kNoTimer && !leaving_) {
    agreement_timer_ = loop_.add_timer(options_.disagreement_limit, [this] {
      agreement_timer_ = Loop::kNoTimer;
      agreement_missing();
    });
  }
}

void CorosyncGroup::agreement_missing() {
  disagreed_ += options_.disagreement_limit;
  // While votequorum waits for a quorum device, the ring change is legitimately incomplete. Until
  // then nobody may rely on the quorum of the ring before.
  const Duration allowed =
      options_.disagreement_limit + (votes_ ? votes_->device_patience : Duration(0));
  if (disagreed_ < allowed) {
    pairing_->quorum_lost();
    return flush();
  }
  ++counters_.disagreements;
  lose("Corosync's services do not agree: " + pairing_->position() +
       (reading_votes_ ? "; votequorum and cmap do not answer" : "") +
       (problem_.empty() ? "" : "; " + problem_));
}

// ---- sending -------------------------------------------------------------------------------

SendStatus CorosyncGroup::multicast(std::string_view bytes) {
  CLUSTERD_ASSERT(bytes.size() <= kMaxMessage);
  if (!connection_ || leaving_ || pairing_->views() == 0) return SendStatus::failed;
  iovec part{const_cast<char*>(bytes.data()), bytes.size()};
  const cs_error_t rc = cpg_mcast_joined(connection_->cpg(), CPG_TYPE_AGREED, &part, 1);
  if (rc == CS_OK) {
    send_pause_ = Duration(0);
    return SendStatus::queued;
  }
  if (rc != CS_ERR_TRY_AGAIN) return SendStatus::failed;  // dispatch will tell that it is dead
  ++counters_.try_again;
  writable_later();
  return SendStatus::try_again;
}

// CPG has no event for it: the lib's flow control state is always "disabled".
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

}  // namespace clusterd
