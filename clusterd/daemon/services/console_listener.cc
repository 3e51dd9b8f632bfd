#include "clusterd/daemon/services/console_listener.h"

#include <algorithm>

#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/file.h"

namespace clusterd::node_daemon {
namespace {

constexpr std::size_t kMaxPeerConsoles = 256;
constexpr std::ptrdiff_t kMaxConsolesOfAddress = 64;
// These two limit the work that a flood causes for the main loop and for Corosync.
constexpr int kAcceptsPerRound = 32;
constexpr Duration kRoundPause{250};
constexpr Duration kListenRetry{1000};
constexpr Duration kKeyCheckInterval{2000};

bool is_link_address(const corosync::KnetLinks& links, const std::string& address) {
  return std::ranges::any_of(links.endpoints,
                             [&](const auto& link) { return link.second.address == address; });
}

}  // namespace

void LinkReader::read(std::function<void(const Result<corosync::KnetLinks>&)> done) {
  worker_.submit([this, done, before = last_] {
    return [this, done, links = corosync::read_links_of_all_nodes(&before)] {
      if (!links) return done(links.error());
      last_ = links.value();
      done(last_);
    };
  });
}

PeerAddresses::PeerAddresses(const corosync::KnetLinks& links, NodeId self, NodeId peer,
                             std::uint16_t port) {
  for (const corosync::LinkPath& path : links.connected) {
    const auto own = links.endpoints.find({self, path.link});
    const auto other = links.endpoints.find(path);
    if (path.node != peer || own == links.endpoints.end() || other == links.endpoints.end())
      continue;
    pairs_.emplace_back(corosync::socket_address(own->second.address, 0),
                        corosync::socket_address(other->second.address, port));
  }
}

ConsoleListener::ConsoleListener(Loop& loop, LinkReader& links, std::uint16_t port, Hooks hooks)
    : loop_(loop), links_(links), port_(port), hooks_(std::move(hooks)) {
  if (port_ != 0) listen();
}

ConsoleListener::~ConsoleListener() {
  if (watching_) loop_.remove_fd(socket_.get());
}

// Waits for the next round.
void ConsoleListener::listen() {
  const Status watched = [this]() -> Status {
    if (!socket_) {
      auto listening = http::listen_on_all(port_);
      if (!listening) return listening.error();
      socket_ = std::move(listening).value().socket;
    }
    return loop_.add_fd(socket_.get(), [this](FdEvent) { run_round(); });
  }();
  watching_ = watched.ok();
  std::optional<Notice> problem;
  if (!watched) problem = notice::http_listen_failed("console_port", watched.error().message);
  if (std::exchange(problem_, problem) != problem) {
    hooks_.on_change(problem ? render(problem) : "console_port: now listening");
  }
  if (!connections_.empty()) {
    timer_ = loop_.add_timer(kKeyCheckInterval, [this] { run_round(); });
  } else if (!watched) {
    timer_ = loop_.add_timer(kListenRetry, [this] { listen(); });
  }
}

// The key is read each time, so its replacement also ends the consoles of a removed node.
void ConsoleListener::run_round() {
  loop_.cancel_timer(timer_);
  if (std::exchange(watching_, false)) loop_.remove_fd(socket_.get());
  links_.read([this](const Result<corosync::KnetLinks>& read) {
    if (!read) hooks_.on_error(read.error());
    const corosync::KnetLinks links = read ? read.value() : corosync::KnetLinks{};
    connections_.remove_if([](const Connection& open) { return open.thread->has_ended(); });
    for (const Connection& open : connections_) {
      if (open.key != links.key || !is_link_address(links, open.address)) open.thread->cancel();
    }
    accept_from(links);
    timer_ = loop_.add_timer(kRoundPause, [this] { listen(); });
  });
}

void ConsoleListener::accept_from(const corosync::KnetLinks& links) {
  for (int count = 0; count < kAcceptsPerRound; ++count) {
    sockaddr_storage from{};
    socklen_t size = sizeof from;
    const int fd =
        ::accept4(socket_.get(), reinterpret_cast<sockaddr*>(&from), &size, SOCK_CLOEXEC);
    if (fd < 0 && errno != EAGAIN) hooks_.on_error(system_error("accept", errno));
    if (fd < 0) return;
    const auto socket = std::make_shared<Descriptor>(fd);
    const std::string address = corosync::numeric_address(from);
    const auto report = [this, address](const Error& error) { hooks_.on_error(error.in(address)); };
    const auto serve = [this, socket, report, key = links.key](const Wakeup& cancel) {
      const Status served =
          console::serve_peer(std::move(*socket), key, hooks_.open, hooks_.read_load, cancel);
      if (!served) report(served.error());
    };
    if (!is_link_address(links, address)) {
      report({"this address is not in corosync.conf"});
    } else if (connections_.size() >= kMaxPeerConsoles ||
               std::ranges::count(connections_, address, &Connection::address) >=
                   kMaxConsolesOfAddress) {
      report({"too many connections"});
    } else {
      connections_.push_back(
          {address, links.key, std::make_unique<console::RelayThread>(serve, report)});
    }
  }
}

}  // namespace clusterd::node_daemon
