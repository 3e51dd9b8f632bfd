// Simulates the links between satellites and voters, and the voters' probes.
//
// A link behaves as a TCP connection does:
// - Its frames wait while the hosts cannot communicate, and arrive late when they can again.
// - The end of a daemon closes it, but a loss of power does not. The peer then learns of the end
//   only when it sends to the next boot.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "clusterd/ports/satellite_links.h"
#include "tests/sim/network.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

// Connects the daemons of simulated hosts. A benchmark implements it with real connections.
class LinkProvider {
 public:
  virtual ~LinkProvider() = default;

  // Returns the port for a daemon that is about to start. It is valid until detach().
  [[nodiscard]] virtual SatelliteLinks& port(NodeId node) = 0;
  // `post` passes an event to the daemon, and `wake` is called after each call of the listener.
  virtual void attach(NodeId node, LinkListener& listener, std::function<void(Event)> post,
                      std::function<void()> wake) = 0;
  // The daemon's process has ended. Its host closes the links unless it has lost power.
  virtual void detach(NodeId node, bool closes) = 0;
};

class SimLinks final : public LinkProvider {
 public:
  SimLinks(SimEnv& env, SimNetwork& network) : env_(env), network_(network) {}

  // ---- daemons ----
  [[nodiscard]] SatelliteLinks& port(NodeId node) override;
  void attach(NodeId node, LinkListener& listener, std::function<void(Event)> post,
              std::function<void()> wake) override;
  void detach(NodeId node, bool closes) override;

  // ---- the operator ----
  // Adds the satellite to the list on every voter.
  void list(NodeId satellite);
  // Removes a satellite from the list of one voter, or restores it there.
  void set_listed(NodeId voter, NodeId satellite, bool listed);

  // ---- faults ----
  // Must be called after a change of the hosts that can communicate.
  void topology_changed();
  // Drops or passes all packets between two hosts.
  void set_blocked(NodeId one, NodeId other, bool blocked);
  // Delays every frame from and to the node, but not the probes.
  void set_delay(NodeId node, SimTime delay);
  // Delays each such frame by this time for each of its bytes.
  void set_byte_time(NodeId node, SimTime time) { byte_times_[node] = time; }
  // Resets the node's links, which loses the frames in transit.
  void reset(NodeId node);
  void repair();
  // Sends bytes on the satellite's link as if its daemon had. Returns false without a link.
  bool inject(NodeId satellite, std::string bytes);

  // ---- for checkers and scenarios ----
  struct Relay {
    NodeId voter;
    SimTime working_for{0};
  };
  // Returns the voter to which the satellite has a working link.
  [[nodiscard]] std::optional<Relay> relay_of(NodeId satellite) const;
  // Returns the time since the daemon of the node last received a frame.
  [[nodiscard]] SimTime silent_for(NodeId node) const;

 private:
  struct Transit {
    SimTime due{0};
    LinkFrame frame;  // null: the sender has closed the link
  };
  struct End {
    NodeId node;
    bool is_open = true;
    std::deque<Transit> outgoing{};
  };
  struct Link {
    std::array<End, 2> ends;  // the satellite, and the voter
    SimTime working_since{0};
    bool is_accepted = false;  // a daemon of the voter has received a frame
  };
  struct Port final : SatelliteLinks {
    Port(SimLinks& all, NodeId own) : links(all), node(own) {}
    LinkId connect() override { return links.connect(*this); }
    void send(LinkId link, LinkFrame frame) override { links.send(node, link, std::move(frame)); }
    void close(LinkId link) override { links.send(node, link, nullptr); }
    void probe(const ProbeSatellites& request) override;

    SimLinks& links;
    NodeId node;
    LinkListener* listener = nullptr;
    std::function<void(Event)> post;
    std::function<void()> wake;
    std::size_t next_voter = 0;
    SimTime received_at{0};
    std::optional<ProbeSatellites> probes;
    std::optional<SatellitesProbed> probed;  // as last posted
    std::map<NodeId, SimTime> cut_at;        // of satellites that still count as responding
  };

  [[nodiscard]] SatellitesListed list_of(NodeId voter) const;
  [[nodiscard]] bool can_reach(NodeId one, NodeId other) const;
  [[nodiscard]] Port* daemon_of(NodeId node);
  LinkId connect(Port& port);
  void send(NodeId from, LinkId id, LinkFrame frame);
  void deliver(LinkId id);
  void deliver_from(LinkId id, Link& link, std::size_t side);
  void end_at(LinkId id, End& end);
  void evaluate_probes(NodeId voter);

  SimEnv& env_;
  SimNetwork& network_;
  std::map<NodeId, std::unique_ptr<Port>> ports_;
  std::map<LinkId, Link> links_;
  std::uint64_t last_link_ = 0;
  SatelliteList listed_;
  std::map<NodeId, std::set<NodeId>> unlisted_;  // by voter
  std::set<std::pair<NodeId, NodeId>> blocked_;
  std::map<NodeId, SimTime> delays_;
  std::map<NodeId, SimTime> byte_times_;
};

}  // namespace clusterd::sim
