// ConsoleListener: serves the screens of this node's VMs, and the load that it has recorded, to the
// other daemons, which have authorized their users. Main loop only. Like an HttpListener, it never
// fails.
#pragma once

#include <list>

#include "clusterd/adapters/console/peer.h"
#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/os/worker.h"

namespace clusterd::node_daemon {

// Reads the addresses of the nodes and Corosync's key on a worker. Main loop only.
class LinkReader {
 public:
  explicit LinkReader(Loop& loop) : worker_(loop) {}
  // Calls `done` on the loop, unless this object is destroyed first.
  void read(std::function<void(const Result<corosync::KnetLinks>&)> done);

 private:
  corosync::KnetLinks last_;
  Worker worker_;
};

// The addresses at which one node reaches another one: a pair for each connected Corosync link.
class PeerAddresses {
 public:
  PeerAddresses(const corosync::KnetLinks& links, NodeId self, NodeId peer, std::uint16_t port);

  // Connects over each link in the order of their numbers, until `send(socket)` succeeds. Returns
  // its result, or the last error. It blocks.
  template <class Response, class Send>
  [[nodiscard]] Result<Response> request(const Wakeup& cancel, const Send& send) const {
    Result<Response> response = Error{"no Corosync link is connected"};
    for (const auto& [from, to] : pairs_) {
      auto socket = console::connect_to_peer(from, to, cancel);
      response = socket ? send(std::move(socket).value()) : Result<Response>(socket.error());
      if (response) break;
    }
    return response;
  }

 private:
  std::vector<std::pair<sockaddr_storage, sockaddr_storage>> pairs_;
};

class ConsoleListener {
 public:
  struct Hooks {
    console::OpenScreen open;                                // on the thread of a console
    console::ReadLoad read_load;                             // likewise
    std::function<void(const Error&)> on_error;              // on any thread
    std::function<void(const std::string& line)> on_change;  // as for an HttpListener
  };

  // Port 0 disables it. The references outlive it, and the loop does not run after its destruction.
  ConsoleListener(Loop& loop, LinkReader& links, std::uint16_t port, Hooks hooks);
  ~ConsoleListener();

  // Returns why it is not listening, or nullopt.
  [[nodiscard]] const std::optional<Notice>& problem() const { return problem_; }

 private:
  struct Connection {
    std::string address;
    std::string key;
    std::unique_ptr<console::RelayThread> thread;
  };

  void listen();
  void run_round();
  void accept_from(const corosync::KnetLinks& links);

  Loop& loop_;
  LinkReader& links_;
  const std::uint16_t port_;
  const Hooks hooks_;
  Descriptor socket_;
  bool watching_ = false;
  Loop::TimerId timer_ = Loop::kNoTimer;
  std::optional<Notice> problem_;
  std::list<Connection> connections_;
};

}  // namespace clusterd::node_daemon
