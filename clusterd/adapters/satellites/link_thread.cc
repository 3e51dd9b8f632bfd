#include "clusterd/adapters/satellites/link_thread.h"

#include <netinet/in.h>

#include <algorithm>
#include <memory>
#include <tuple>
#include <utility>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::satellites {
namespace {

constexpr std::uint64_t kTicksToGreet = 50;
constexpr std::uint64_t kTicksToFinish = 20;
constexpr int kAcceptsPerTurn = 32;
// Any user or guest of a satellite can begin a handshake, so the oldest one gives way. Only root
// can use these source ports, and its handshakes are counted apart. NFS clients use the same range.
constexpr std::uint16_t kFirstRootPort = 665;
constexpr std::uint16_t kRootPorts = IPPORT_RESERVED - kFirstRootPort;
constexpr std::size_t kMaxHandshakes = 16;
constexpr std::size_t kMaxLinksOfSatellite = 2;

LinkFrame shared(std::string bytes) {
  return std::make_shared<const std::string>(std::move(bytes));
}

}  // namespace

LinkThread::LinkThread(NodeKind kind)
    : kind_(kind), thread_(start_thread_without_signals([this] { run(); })) {}

LinkThread::~LinkThread() {
  stopping_ = true;
  commands_.wake();
  thread_.join();
}

std::vector<LinkThread::Report> LinkThread::take() {
  ticks_behind_ = -1;
  return reports_.take();
}

void LinkThread::report(Report report) {
  int none = -1;
  ticks_behind_.compare_exchange_strong(none, 0);
  reports_.post(std::move(report));
}

// The sockets are read before a tick, so that no echo that has arrived is counted as missing.
void LinkThread::run() {
  while (true) {
    for (Command& command : commands_.take()) {
      std::visit([this](auto& what) { execute(what); }, command);
    }
    if (stopping_) return;
    wait_and_transfer();
    const bool is_due = Clock::now() >= next_tick_;
    prober_.receive(table_);
    if (is_due) tick();
    if (!probing_) continue;
    if (auto result = table_.take_result()) report(std::move(*result));
  }
}

void LinkThread::wait_and_transfer() {
  std::vector<pollfd> events{{accepts_ ? listener_.get() : -1, POLLIN, 0}};
  std::vector<LinkId> ids;
  for (const auto& [id, link] : links_) {
    ids.push_back(id);
    events.push_back(link.connection.event());
  }
  events.push_back({commands_.fd(), POLLIN, 0});
  prober_.add_events(events);
  const bool is_idle = links_.empty() && admitted_.empty() && problems_ == LinkProblems{};
  const Duration left = std::chrono::ceil<Duration>(next_tick_ - Clock::now());
  const int timeout = is_idle ? -1 : static_cast<int>(std::max(left, Duration(0)).count());
  if (::poll(events.data(), events.size(), timeout) <= 0) return;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (events[i + 1].revents != 0 && links_.contains(ids[i])) transfer(ids[i]);
  }
  if (events.front().revents != 0) accept_links();
}

// ---- Commands ----

void LinkThread::execute(LinkSettings& settings) {
  if (settings.port != settings_.port) listener_.reset();
  settings_ = std::move(settings);
  keys_ = link_keys(settings_.secrets);
  prober_.configure(settings_.secrets, settings_.port);
  follow_settings();
}

void LinkThread::execute(ProbeSatellites& request) {
  table_.request(request);
  follow_settings();
  send_probes();
  if (!probing_) return;
  if (auto result = table_.take_result()) report(std::move(*result));  // if all are silent
}

void LinkThread::execute(Connect& command) {
  const auto fail = [&](Error error) {
    log(std::move(error));
    report(Closed{command.link});
  };
  if (settings_.routes.empty()) return fail({"corosync.conf has no usable address of a voter"});
  const Route& route = settings_.routes[attempts_++ % settings_.routes.size()];
  const auto connect_from = [&](std::uint16_t port) {
    return LinkConnection::connect(corosync::socket_address(route.from, port),
                                   corosync::socket_address(route.to, settings_.port), keys_);
  };
  auto connection =
      connect_from(static_cast<std::uint16_t>(kFirstRootPort + random_() % kRootPorts));
  if (!connection) connection = connect_from(0);  // that port is in use
  if (!connection) return fail(connection.error().in(route.to));
  links_.emplace(command.link,
                 Link{std::move(connection).value(), route.voter, route.to, std::nullopt, true});
}

void LinkThread::execute(Send& command) {
  const auto link = links_.find(command.link);
  if (link == links_.end()) return;
  link->second.connection.send(PacketType::frame, std::move(command.frame));
}

void LinkThread::execute(Close& command) {
  const auto found = links_.find(command.link);
  if (found == links_.end()) return;
  Link& link = found->second;
  link.is_known = false;
  if (!link.connection.is_authenticated()) return end(command.link, {"timed out"});
  link.connection.finish();
  link.ticks_left = kTicksToFinish;
}

// A listed satellite that the state lacks is admitted too, so that it receives the reason.
void LinkThread::follow_settings() {
  admitted_.clear();
  for (const auto& [id, listing] : settings_.listed) {
    for (const std::string& address : listing.addresses) admitted_[address] = id;
  }
  for (const auto& [id, addresses] : table_.addresses()) {
    const auto listing = settings_.listed.find(id);
    for (const std::string& address : addresses) {
      // An address that is probed only because of the list must not displace one of the state.
      const bool is_listed = listing != settings_.listed.end() &&
                             std::ranges::count(listing->second.addresses, address) != 0;
      if (!is_listed) admitted_[address] = id;
    }
  }
  if (admitted_.empty()) listener_.reset();
  std::vector<LinkId> revoked;
  for (const auto& [id, link] : links_) {
    const auto owner = admitted_.find(link.address);
    const bool is_admitted =
        kind_ == NodeKind::satellite || (owner != admitted_.end() && owner->second == link.peer);
    // A handshake has a copy of the keys, so transfer() checks the key again at its end.
    if (!is_admitted ||
        (link.connection.is_authenticated() && !link.connection.uses_one_of(keys_))) {
      revoked.push_back(id);
    }
  }
  for (const LinkId id : revoked) end(id, {"its address or its key is no longer accepted"});
}

// ---- Ticks ----

void LinkThread::tick() {
  next_tick_ = Clock::now() + ProbeTable::kTick;
  accepts_ = true;
  has_logged_ = false;
  int behind = ticks_behind_;
  if (behind == 0) ticks_behind_.compare_exchange_strong(behind, 1);
  std::vector<LinkId> expired;
  for (auto& [id, link] : links_) {
    if (link.ticks_left && --*link.ticks_left == 0) expired.push_back(id);
    if (behind < 1) link.connection.renew_allowance();
  }
  for (const LinkId id : expired) end(id, {"timed out"});
  if (probing_) table_.tick();
  send_probes();
  const Status listening = listen();
  const Status& status = listening ? probing_ : listening;
  LinkProblems problems{status ? "" : status.error().message, table_.silent_addresses()};
  if (std::exchange(problems_, problems) != problems) report(std::move(problems));
}

void LinkThread::send_probes() {
  probing_ = prober_.send_round(table_);
  for (auto& [id, link] : links_) {
    if (!link.is_known || !table_.needs_link_probe(link.peer)) continue;
    link.connection.send(PacketType::probe, shared(to_bytes(table_.round())));
  }
}

Status LinkThread::listen() {
  if (listener_ || admitted_.empty()) return ok_status();
  auto listening = http::listen_on_all(settings_.port);
  if (!listening) return listening.error();
  listener_ = std::move(listening).value().socket;
  return ok_status();
}

// ---- Links ----

void LinkThread::accept_links() {
  for (int count = 0; count < kAcceptsPerTurn; ++count) {
    sockaddr_storage from{};
    socklen_t size = sizeof from;
    Descriptor socket(::accept4(listener_.get(), reinterpret_cast<sockaddr*>(&from), &size,
                                SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (!socket) {
      accepts_ = errno == EAGAIN || errno == ECONNABORTED;
      if (!accepts_) log(system_error("accept", errno));
      return;
    }
    const std::string address = corosync::numeric_address(from);
    const auto owner = admitted_.find(address);
    auto connection = owner == admitted_.end() ? Error{"no satellite has this address"}
                                               : LinkConnection::accept(std::move(socket), keys_);
    if (!connection) {
      log(connection.error().in(address));
      continue;
    }
    Link link{std::move(connection).value(), owner->second, address, kTicksToGreet};
    link.is_from_root = http::port_of(from) < IPPORT_RESERVED;
    limit_links(links_.emplace(LinkId(++last_link_), std::move(link)).first->second,
                kMaxHandshakes);
  }
}

// Ends the oldest link that has the satellite and the standing of `newest`, if there are too many.
void LinkThread::limit_links(const Link& newest, std::size_t limit) {
  const auto standing = [](const Link& link) {
    const bool is_authenticated = link.connection.is_authenticated();
    return std::tuple(link.peer, is_authenticated, is_authenticated || link.is_from_root);
  };
  std::vector<LinkId> own;
  for (const auto& [id, link] : links_) {
    if (standing(link) == standing(newest)) own.push_back(id);
  }
  if (own.size() > limit) end(own.front(), {"too many connections"});
}

void LinkThread::transfer(LinkId id) {
  Link& link = links_.at(id);
  const bool was_authenticated = link.connection.is_authenticated();
  std::vector<Packet> packets;
  const Status transferred = link.connection.transfer(packets);
  for (Packet& packet : packets) {
    if (const Status valid = receive(id, link, std::move(packet)); !valid) {
      log(valid.error().in(link.address));
      return end(id, valid.error());
    }
  }
  if (!transferred) return end(id, transferred.error());
  if (was_authenticated || !link.connection.is_authenticated()) return;
  if (!link.connection.uses_one_of(keys_)) return end(id, {"its key is no longer accepted"});
  if (kind_ == NodeKind::satellite) return;
  link.is_known = true;
  report(Accepted{id});
  limit_links(link, kMaxLinksOfSatellite);
}

Status LinkThread::receive(LinkId id, Link& link, Packet packet) {
  if (!link.is_known) return ok_status();
  switch (packet.type) {
    case PacketType::frame:
      link.ticks_left.reset();  // the Relay now has a deadline for it
      report(Received{id, link.peer, std::move(packet.body)});
      return ok_status();
    case PacketType::probe:
      if (kind_ == NodeKind::voter) break;
      link.connection.send(PacketType::echo, shared(std::move(packet.body)));
      return ok_status();
    case PacketType::echo:
      const auto round = from_bytes<std::uint64_t>(packet.body);
      if (kind_ == NodeKind::satellite || !round) break;
      table_.on_echo(link.peer, std::nullopt, *round);
      return ok_status();
  }
  return Error{"received an unexpected probe or echo"};
}

// The end of a link that was working is not logged, because the engine reports its consequences.
void LinkThread::end(LinkId id, const Error& cause) {
  const Link link = std::move(links_.extract(id).mapped());
  if (!link.connection.is_authenticated()) log(cause.in(link.address));
  if (link.is_known) report(Closed{id});
}

// A flood of connections must not keep the main loop busy.
void LinkThread::log(Error error) {
  if (!std::exchange(has_logged_, true)) report(std::move(error));
}

}  // namespace clusterd::satellites
