#include "tests/sim/renewer.h"

namespace clusterd::sim {

void SimRenewer::connect(Post post) {
  disconnect();
  post_ = std::move(post);
}

void SimRenewer::disconnect() {
  post_ = {};
  request_.reset();
  reported_ = {};
}

void SimRenewer::power_cut() {
  disconnect();
  renewer_.reset();
  saved_.reset();
  missing_since_.reset();
  ticking_ = false;
}

void SimRenewer::configure(const ConfigureRenewer& request) {
  request_ = request;
  deliver_request();
}

void SimRenewer::set_running(bool running) {
  if (running == !missing_since_) return;
  renewer_.reset();
  missing_since_ = running ? std::nullopt : std::optional(hooks_.clock());
  if (running && saved_) {
    renewer_.emplace(hooks_.clock()).configure(*saved_);
    start_pings();
  }
  deliver_request();
}

void SimRenewer::set_reachable(bool reachable) {
  reachable_ = reachable;
  deliver_request();
}

void SimRenewer::deliver_request() {
  if (!request_) return;
  const Duration earlier = saved_ && saved_->self == request_->self ? saved_->lease : Duration(0);
  saved_ = missing_since_ ? std::nullopt : request_;
  if (saved_ && saved_->lease == Duration(0)) saved_->lease = earlier;
  if (!reachable_) return;
  if (!missing_since_) {
    if (!renewer_) renewer_.emplace(hooks_.clock());
    renewer_->configure(*request_);
  }
  start_pings();
  report();
}

void SimRenewer::start_pings() {
  if (!std::exchange(ticking_, true)) env_.on_host(host_, SimTime(1), [this] { send_pings(); });
}

// Datagrams depend on the network, but not on Corosync.
void SimRenewer::send_pings() {
  report();
  ticking_ = renewer_ && renewer_->is_active();
  if (!ticking_) return;
  const auto now = static_cast<std::uint64_t>(hooks_.clock().time_since_epoch().count());
  const HeartbeatSlot ping{renewer_->request().self.boot, now, renewer_->accepted()};
  for (const auto& [id, peer] : env_.renewers) {
    if (!port_open_ || !peer->port_open_ || !env_.connected(host_.id, id)) continue;
    peer->receive(LeasePath::network, host_.id, ping);
  }
  env_.on_host(host_, SimTime(renewer_->request().interval), [this] { send_pings(); });
}

FlatMap<NodeId, ReceivedPing> SimRenewer::accepted() const {
  return renewer_ ? renewer_->accepted() : FlatMap<NodeId, ReceivedPing>{};
}

void SimRenewer::receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping) {
  if (!renewer_) return;
  renewer_->receive(path, sender, ping, hooks_.clock());
  hooks_.extend(renewer_->until());
}

void SimRenewer::report() {
  if (!request_ || !reachable_ || !(renewer_ || missing_since_)) return;
  const RenewerReported current =
      renewer_ ? renewer_->report(hooks_.clock())
               : RenewerReported{.serial = request_->serial, .started = *missing_since_};
  if (std::exchange(reported_, current) != current) post_(current);
}

}  // namespace clusterd::sim
