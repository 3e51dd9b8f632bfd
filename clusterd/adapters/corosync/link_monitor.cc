#include "clusterd/adapters/corosync/link_monitor.h"

#include <utility>

namespace clusterd::corosync {

LinkMonitor::LinkMonitor(Loop& loop, GroupListener& listener, Duration interval,
                         std::function<void(RingSnapshot)> on_statistics)
    : loop_(loop),
      listener_(listener),
      interval_(interval),
      on_statistics_(std::move(on_statistics)),
      worker_(loop) {}

void LinkMonitor::start(const std::shared_ptr<Connection>& connection) {
  connection_ = connection;
  votes_.reset();
  if (!std::exchange(silent_, {}).empty()) listener_.on_silent({});
  poll();
}

void LinkMonitor::stop() {
  ++session_;
  connection_.reset();
  loop_.cancel_timer(std::exchange(timer_, Loop::kNoTimer));
}

void LinkMonitor::poll() {
  static constexpr std::uint64_t kPollsPerStatistics = 25;
  timer_ = Loop::kNoTimer;
  if (connection_.expired()) return;
  FlatSet<NodeId> nodes;
  FlatMap<NodeId, std::string> names;  // if empty, only the link status is read
  if (votes_) {
    for (const auto& [id, votes] : votes_->facts.votes) nodes.insert(id);
    if (on_statistics_ && polls_++ % kPollsPerStatistics == 0) names = votes_->facts.names;
  }
  worker_.submit([this, session = session_, connection = connection_.lock(),
                  nodes = std::move(nodes), names = std::move(names)]() mutable {
    auto silent = connection->read_unreachable(nodes);
    std::optional<RingSnapshot> ring;
    if (!names.empty()) ring = connection->read_ring(names);
    connection.reset();  // the destructor blocks, so it must not run on the main loop
    return [this, session, silent = std::move(silent), ring = std::move(ring)] {
      if (session == session_) on_polled(silent, ring);
    };
  });
}

void LinkMonitor::on_polled(FlatSet<NodeId> silent, std::optional<RingSnapshot> ring) {
  timer_ = loop_.add_timer(interval_, [this] { poll(); });
  if (ring && votes_) {
    const auto seconds = [](Duration d) { return static_cast<double>(d.count()) / 1000; };
    ring->token = seconds(votes_->token);
    ring->consensus = seconds(votes_->consensus);
    ring->ring_change = seconds(votes_->ring_change);
    on_statistics_(std::move(*ring));
  }
  if (silent == silent_) return;
  silent_ = std::move(silent);
  listener_.on_silent(silent_);
}

}  // namespace clusterd::corosync
