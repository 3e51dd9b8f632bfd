// Runs many satellites in one process, for `tests/bench/scale --simulated`. Each has the real
// engine and runtime on a host of the simulator, a real TLS link to a real voter, and a real
// beacon.
//
//   simulated_satellites FIRST_ID COUNT
//
// It reads corosync.conf and the key of its host, which must own the addresses of these satellites.
// It ends with its standard input, from which it reads one command in each line:
//
//   status      prints the number of running VMs, and the lowest log index of any satellite
//   lose-disks  makes every check of a disk fail
//
// The satellites share one processor, so each one may wait a minute for its turn. Two measures hide
// that delay. Their clocks do not advance while they wait, and their links acknowledge each frame
// when it arrives. Times that involve these satellites therefore mean nothing.
#include <fmt/core.h>
#include <poll.h>
#include <sched.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/adapters/satellites/beacon.h"
#include "clusterd/adapters/satellites/link_connection.h"
#include "clusterd/os/file.h"
#include "clusterd/os/mailbox.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {
namespace {

using RealClock = std::chrono::steady_clock;
using satellites::LinkConnection;
using satellites::PacketType;

[[noreturn]] void fail(const Error& error) {
  fmt::print(stderr, "simulated_satellites: {}\n", error.message);
  std::_Exit(1);
}

template <class T>
T require(Result<T> result) {
  if (!result) fail(result.error());
  return std::move(result).value();
}

struct Settings {
  corosync::SatelliteSection section = require(corosync::read_satellite_section());
  corosync::KnetLinks voters = require(corosync::read_links_of_all_nodes(nullptr));
  std::vector<std::string> secrets = require(corosync::read_accepted_keys());
};

// The link of one satellite. Unlike NetworkLinks, it needs no thread.
class TlsLink final : public SatelliteLinks {
 public:
  TlsLink(const Settings& settings, NodeId self) : settings_(settings), self_(self) {}

  LinkId connect() override {
    const auto& votes = settings_.voters.votes;
    id_ = LinkId(id_.value + 1);
    voter_ =
        std::next(votes.begin(), std::int64_t(self_.value + id_.value) % std::ssize(votes))->first;
    const std::string& from = settings_.section.satellites.at(self_).addresses.front();
    const std::string& to = settings_.voters.endpoints.at({voter_, 0}).address;
    connection_.emplace(require(LinkConnection::connect(
        corosync::socket_address(from, 0), corosync::socket_address(to, settings_.section.port),
        satellites::link_keys(settings_.secrets))));
    received_ = 0;
    return id_;
  }
  void send(LinkId link, LinkFrame frame) override {
    if (link != id_ || !connection_) return;
    const auto decoded = link::decode_to_relay(*frame, kFeatureLevel);
    if (const auto* poll = std::get_if<link::Poll>(&std::get<link::ToRelay>(decoded))) {
      polled_at_ = poll->sent_at;
    }
    connection_->send(PacketType::frame, std::move(frame));
  }
  void close(LinkId link) override {
    if (link == id_) connection_.reset();
  }
  void probe(const ProbeSatellites&) override {}

  void listen(LinkListener* listener, std::function<void()> wake) {
    listener_ = listener;
    wake_ = std::move(wake);
    if (listener == nullptr) connection_.reset();
  }
  [[nodiscard]] pollfd event() {
    if (!connection_) return {-1, 0, 0};
    connection_->renew_allowance();
    return connection_->event();
  }
  // Reports to the relay which frames have arrived, although the daemon may not have processed
  // them.
  void acknowledge() {
    if (!connection_ || received_ == 0) return;
    const std::string frame = link::encode_to_relay(link::Poll{received_, polled_at_});
    connection_->send(PacketType::frame, std::make_shared<const std::string>(frame));
  }
  void transfer() {
    std::vector<satellites::Packet> packets;
    const Status status = connection_->transfer(packets);
    for (const satellites::Packet& packet : packets) {
      if (packet.type != PacketType::frame) continue;
      ++received_;
      listener_->on_frame(id_, voter_, packet.body);
    }
    if (!status) {
      connection_.reset();
      listener_->on_closed(id_);
    }
    if (!status || !packets.empty()) wake_();
  }

 private:
  const Settings& settings_;
  const NodeId self_;
  LinkListener* listener_ = nullptr;
  std::function<void()> wake_;
  std::optional<LinkConnection> connection_;
  LinkId id_;
  NodeId voter_;
  std::uint64_t received_ = 0;
  Instant polled_at_;
};

class TlsLinks final : public LinkProvider {
 public:
  explicit TlsLinks(const Settings& settings) : settings_(settings) {}

  SatelliteLinks& port(NodeId node) override {
    return links_.try_emplace(node, settings_, node).first->second;
  }
  void attach(NodeId node, LinkListener& listener, std::function<void(Event)>,
              std::function<void()> wake) override {
    links_.at(node).listen(&listener, std::move(wake));
  }
  void detach(NodeId node, bool) override { links_.at(node).listen(nullptr, {}); }

  // Sends and receives until no socket is ready.
  void transfer() {
    if (RealClock::now() - acknowledged_at_ > std::chrono::seconds(2)) {
      acknowledged_at_ = RealClock::now();
      for (auto& [id, link] : links_) link.acknowledge();
    }
    constexpr int kMaxPasses = 64;
    for (int pass = 0; pass < kMaxPasses; ++pass) {
      std::vector<pollfd> events;
      for (auto& [id, link] : links_) events.push_back(link.event());
      if (::poll(events.data(), events.size(), 0) <= 0) return;
      auto event = events.begin();
      for (auto& [id, link] : links_) {
        if ((event++)->revents != 0) link.transfer();
      }
    }
  }

 private:
  const Settings& settings_;
  std::map<NodeId, TlsLink> links_;
  RealClock::time_point acknowledged_at_;
};

class Satellites {
 public:
  Satellites(const Settings& settings, const std::vector<NodeId>& ids)
      : env_(ids.front().value), links_(settings) {
    env_.mirrors = storage_.env().mirrors;
    env_.volumes = storage_.env().volumes;
    const SimNode::Hooks hooks{
        .applied = [](SimNode&) {},
        .exited = [] { fail({"a daemon has exited"}); },
        .replied = [](ClientId, const ControlReply&) {},
        .sent_invalid = [](SimNode&) { fail({"a daemon has created an invalid message"}); },
        .syncs = [](SimNode&) {},
        .sending = [](SimNode&, const ClusterState&, const Body&) {}};
    for (const NodeId id : ids) {
      SimHost& host = env_.world.add(id, MachineId{env_.uuid()});
      network_.add_satellite(host);
      // A voter accepts only a few handshakes at once.
      const SimNodeOptions options{.boot = std::chrono::milliseconds(20 * nodes_.size()),
                                   .size = {{1ULL << 40, 1000}},
                                   .reports_wall_clock = false};
      nodes_.push_back(std::make_unique<SimNode>(env_, host, network_, links_, devices_, observer_,
                                                 options, hooks));
      nodes_.back()->power_on();
    }
  }

  [[noreturn]] void run(Mailbox<std::string>& commands) {
    constexpr std::chrono::milliseconds kRound{50};
    for (;;) {
      const auto begin = RealClock::now();
      for (const auto& node : nodes_) node->store().discard();
      const SimTime end = env_.queue.now() + kRound;
      auto transfer_at = begin;
      do {
        if (RealClock::now() < transfer_at) continue;
        links_.transfer();
        for (const std::string& command : commands.take()) execute(command);
        transfer_at = RealClock::now() + std::chrono::seconds(1);
      } while (env_.queue.step(end));
      env_.queue.advance_to(end);
      std::this_thread::sleep_until(begin + kRound);
    }
  }

 private:
  void execute(const std::string& command) {
    std::size_t running = 0;
    std::uint64_t index = UINT64_MAX;
    for (const auto& node : nodes_) {
      if (command == "lose-disks") {
        node->checker().set_fault(NeedKind::readable_path, SimNeedFault::missing);
      }
      running += node->host().domains.size();
      index = std::min(index, node->running() ? node->state().position.index.value : 0);
    }
    fmt::print("{} {}\n", running, index);
    std::fflush(stdout);
  }

  // A hypervisor needs the mirrors and volumes of a cluster, although there are none.
  SimCluster storage_{{.nodes = 0, .vms = 0}};
  SimEnv env_;
  SimNetwork network_{env_, {}};
  SimDevices devices_{env_, [](NodeId, bool) {}};
  DispatchObserver observer_;
  TlsLinks links_;
  std::vector<std::unique_ptr<SimNode>> nodes_;
};

[[noreturn]] void run_beacons(const Settings& settings, const std::vector<NodeId>& ids) {
  const sched_param priority{40};  // as in clusterd-beacon.service
  if (::sched_setscheduler(0, SCHED_RR, &priority) != 0) fail(system_error("priority", errno));
  std::vector<satellites::Beacon> beacons(ids.size());
  for (std::size_t index = 0; index < ids.size(); ++index) {
    const auto& addresses = settings.section.satellites.at(ids[index]).addresses;
    require(
        beacons[index].configure({ids[index], addresses, settings.section.port, settings.secrets}));
  }
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(40))) {
    for (satellites::Beacon& beacon : beacons) beacon.run_once(Duration(0));
  }
}

}  // namespace
}  // namespace clusterd::sim

int main(int argc, char** argv) {
  using namespace clusterd;
  const int first = argc == 3 ? std::atoi(argv[1]) : 0;
  const int count = argc == 3 ? std::atoi(argv[2]) : 0;
  if (first < 1 || count < 1) {
    std::fputs("usage: simulated_satellites FIRST_ID COUNT\n", stderr);
    return 2;
  }
  std::vector<NodeId> ids;
  for (int id = first; id < first + count; ++id) ids.emplace_back(static_cast<std::uint32_t>(id));
  const sim::Settings settings;
  Mailbox<std::string> commands;
  const std::thread beacons([&] { sim::run_beacons(settings, ids); });
  const std::thread reader([&] {
    for (char word[32]; std::scanf("%31s", word) == 1;) commands.post(word);
    std::_Exit(0);
  });
  sim::Satellites(settings, ids).run(commands);
}
