// LinkThread does all network I/O for the links of one daemon, and for a voter's probes. A busy
// main loop therefore delays no probe, and the encryption for many satellites does not delay the
// loop.
#pragma once

#include <sys/socket.h>

#include <atomic>
#include <chrono>
#include <map>
#include <optional>
#include <random>
#include <string>
#include <thread>
#include <variant>
#include <vector>

#include "clusterd/adapters/satellites/host_prober.h"
#include "clusterd/adapters/satellites/link_connection.h"
#include "clusterd/os/mailbox.h"

namespace clusterd::satellites {

// One way from a satellite to a voter. The addresses are numeric.
struct Route {
  NodeId voter;
  std::string from;
  std::string to;

  friend bool operator==(const Route&, const Route&) = default;
};

struct LinkSettings {
  std::uint16_t port = 0;
  std::vector<std::string> secrets;  // the keys of Corosync that are accepted; the current is first
  SatelliteList listed;              // only on a voter
  std::vector<Route> routes;         // only on a satellite, in the order of the attempts

  friend bool operator==(const LinkSettings&, const LinkSettings&) = default;
};

struct LinkProblems {
  std::string failure;  // why this voter cannot listen or probe; usually empty
  std::vector<SilentAddress> silent;

  friend bool operator==(const LinkProblems&, const LinkProblems&) = default;
};

class LinkThread {
 public:
  struct Connect {
    LinkId link;
  };
  struct Send {
    LinkId link;
    LinkFrame frame;
  };
  struct Close {
    LinkId link;
  };
  using Command = std::variant<LinkSettings, ProbeSatellites, Connect, Send, Close>;

  struct Accepted {
    LinkId link;
  };
  struct Received {
    LinkId link;
    NodeId peer;
    std::string frame;
  };
  struct Closed {
    LinkId link;
  };
  // An Error is for the log: a connection was rejected, or has failed before it was usable.
  using Report = std::variant<Accepted, Received, Closed, SatellitesProbed, LinkProblems, Error>;

  // Starts the thread, which sleeps while there is no satellite. Throws std::system_error if it
  // cannot.
  explicit LinkThread(NodeKind kind);
  ~LinkThread();

  // Any thread may call these three.
  void post(Command command) { commands_.post(std::move(command)); }
  // Returns a descriptor that is readable while reports wait.
  [[nodiscard]] int fd() const { return reports_.fd(); }
  // The thread stops reading from the links while this is not called.
  [[nodiscard]] std::vector<Report> take();

 private:
  using Clock = std::chrono::steady_clock;
  struct Link {
    LinkConnection connection;
    NodeId peer;
    std::string address;                      // of the peer
    std::optional<std::uint64_t> ticks_left;  // to send the first frame, or to finish
    bool is_known = false;                    // to the main loop
    bool is_from_root = false;
  };
  using Links = std::map<LinkId, Link>;

  void run();
  void wait_and_transfer();
  void execute(LinkSettings& settings);
  void execute(ProbeSatellites& request);
  void execute(Connect& command);
  void execute(Send& command);
  void execute(Close& command);
  void follow_settings();
  void tick();
  void send_probes();
  [[nodiscard]] Status listen();
  void accept_links();
  void limit_links(const Link& newest, std::size_t limit);
  void transfer(LinkId id);
  [[nodiscard]] Status receive(LinkId id, Link& link, Packet packet);
  void end(LinkId id, const Error& cause);
  void report(Report report);
  void log(Error error);

  const NodeKind kind_;
  Mailbox<Command> commands_;
  Mailbox<Report> reports_;
  std::atomic<int> ticks_behind_ = -1;  // for which reports have been waiting; -1 if none waits
  std::atomic<bool> stopping_ = false;

  // Only the thread uses these.
  LinkSettings settings_;
  std::vector<tls::SharedKey> keys_;
  std::map<std::string, NodeId> admitted_;  // by address
  Descriptor listener_;
  bool accepts_ = true;  // false from a failure until the next tick
  Links links_;
  std::uint64_t last_link_ = 0;
  std::size_t attempts_ = 0;
  std::minstd_rand random_{std::random_device{}()};
  HostProber prober_;
  ProbeTable table_;
  Status probing_ = ok_status();
  LinkProblems problems_;  // as last reported
  Clock::time_point next_tick_;
  bool has_logged_ = false;  // since the last tick

  std::thread thread_;
};

}  // namespace clusterd::satellites
