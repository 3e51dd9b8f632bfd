// The links and the probes, with real TLS and sockets on loopback addresses.
#include "clusterd/adapters/satellites/network_links.h"

#include <list>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/adapters/satellites/beacon.h"
#include "clusterd/daemon/services/satellite_service.h"
#include "tests/support/background_loop.h"
#include "tests/support/catch.h"
#include "tests/support/run_until.h"

namespace network_links_test {

using namespace clusterd;
using namespace clusterd::satellites;

namespace {

constexpr NodeId kVoter(1);
constexpr NodeId kSatellite(4);
constexpr NodeId kOther(5);
const std::string kAddress = "127.0.0.4";
const std::string kOtherAddress = "127.0.0.5";

LinkFrame frame(std::string bytes) {
  return std::make_shared<const std::string>(std::move(bytes));
}

struct Daemon final : LinkListener {
  Daemon(Loop& loop, NodeKind kind, LinkSettings first)
      : settings(std::move(first)),
        links(loop, kind,
              {[this](SatellitesProbed result) { probed = result; }, [](const Error&) {}, [] {}}) {
    links.configure(settings);
    REQUIRE(links.start(*this).ok());
  }
  void on_frame(LinkId link, NodeId peer, std::string_view bytes) override {
    latest[peer] = link;
    frames[peer].emplace_back(bytes);
  }
  void on_closed(LinkId link) override { closed.insert(link); }

  LinkSettings settings;
  std::map<NodeId, LinkId> latest;
  std::map<NodeId, std::vector<std::string>> frames;
  std::set<LinkId> closed;
  std::optional<SatellitesProbed> probed;
  NetworkLinks links;
};

struct Network {
  Network() {
    voter.links.probe({{{kSatellite, {kAddress}}}, {}});
    REQUIRE(until([&] { return voter.probed.has_value(); }));  // it listens by then
  }
  bool until(const std::function<bool()>& done) { return test::run_until(*loop, done); }
  Daemon& satellite(const std::string& address, const std::string& key = "key") {
    return satellites.emplace_back(*loop, NodeKind::satellite,
                                   LinkSettings{port, {key}, {}, {{kVoter, address, "127.0.0.1"}}});
  }
  // Returns the link when the voter has received a frame from `node`, or nullopt if it was closed.
  std::optional<LinkId> greet(Daemon& from, NodeId node = kSatellite) {
    voter.frames.erase(node);
    const LinkId link = from.links.connect();
    from.links.send(link, frame("hello"));
    REQUIRE(until([&] { return voter.frames.contains(node) || from.closed.contains(link); }));
    return from.closed.contains(link) ? std::nullopt : std::optional(link);
  }
  bool until_responding(bool responding) {
    return until([&] { return voter.probed->responding.contains(kSatellite) == responding; });
  }
  std::unique_ptr<Beacon> beacon(NodeId self, std::vector<std::string> keys) const {
    auto made = std::make_unique<Beacon>();
    REQUIRE(made->configure({self, {kAddress}, port, std::move(keys)}).ok());
    return made;
  }

  std::unique_ptr<qb::MainLoop> loop = qb::MainLoop::create().value();
  std::uint16_t port = static_cast<std::uint16_t>(http::listen_on_all(0).value().port);
  Daemon voter{
      *loop,
      NodeKind::voter,
      {port, {"key"}, {{kSatellite, {"s4", {kAddress}}}, {kOther, {"s5", {kOtherAddress}}}}}};
  std::list<Daemon> satellites;
};

}  // namespace

TEST_CASE("satellite links: frames of any size arrive in order, and before the link's end") {
  Network network;
  Daemon& satellite = network.satellite(kAddress);
  const LinkId link = network.greet(satellite).value();
  std::vector<std::string> frames{"", std::string(9 << 20, 'x')};
  for (int i = 0; i < 1500; ++i) frames.push_back(std::to_string(i));
  network.voter.frames.clear();
  for (const std::string& bytes : frames) satellite.links.send(link, frame(bytes));
  REQUIRE(network.until([&] { return network.voter.frames[kSatellite].size() == frames.size(); }));
  CHECK((network.voter.frames[kSatellite] == frames));

  const LinkId accepted = network.voter.latest.at(kSatellite);
  for (const std::string& bytes : frames) network.voter.links.send(accepted, frame(bytes));
  REQUIRE(network.until([&] { return satellite.frames[kVoter].size() == frames.size(); }));
  network.voter.links.send(accepted, frame("last"));
  network.voter.links.close(accepted);
  REQUIRE(network.until([&] { return satellite.closed.contains(link); }));
  frames.emplace_back("last");
  CHECK((satellite.frames[kVoter] == frames));
  CHECK(network.voter.closed.empty());
}

TEST_CASE("satellite links: a link needs both the key and a listed address") {
  Network network;
  CHECK_FALSE(network.greet(network.satellite(kAddress, "other key")));
  CHECK_FALSE(network.greet(network.satellite("127.0.0.9")));
  CHECK(network.voter.frames.empty());
  CHECK(network.greet(network.satellite(kOtherAddress), kOther));
}

TEST_CASE("satellite links: a link lasts as long as its key is accepted") {
  Network network;
  Daemon& with_old = network.satellite(kAddress);
  Daemon& with_new = network.satellite(kOtherAddress, "new");
  const LinkId old_link = network.greet(with_old).value();
  network.voter.settings.secrets = {"key", "new"};
  network.voter.links.configure(network.voter.settings);
  with_old.links.send(old_link, frame("still"));
  REQUIRE(network.until([&] { return network.voter.frames[kSatellite].size() == 2; }));
  CHECK(network.greet(with_new, kOther));

  network.voter.settings.secrets = {"new"};
  network.voter.links.configure(network.voter.settings);
  REQUIRE(network.until([&] { return with_old.closed.contains(old_link); }));
  CHECK_FALSE(network.greet(with_old));
  CHECK(with_new.closed.empty());
}

TEST_CASE("satellite links: another satellite overtakes a flood") {
  constexpr std::size_t kFlood = 200'000;
  Network network;
  Daemon& flooder = network.satellite(kAddress);
  const LinkId link = network.greet(flooder).value();
  const LinkFrame small = frame("x");
  for (std::size_t i = 0; i < kFlood; ++i) flooder.links.send(link, small);
  REQUIRE(network.until([&] { return network.voter.frames[kSatellite].size() > 1; }));
  CHECK(network.greet(network.satellite(kOtherAddress), kOther));
  CHECK(network.voter.frames[kSatellite].size() < kFlood);
}

TEST_CASE("satellite links: a host responds through its beacon, or through its daemon") {
  Network network;
  CHECK(network.voter.probed->responding.empty());
  {
    const test::BackgroundLoop<Beacon> beacon(network.beacon(kSatellite, {"next key", "key"}));
    CHECK(network.until_responding(true));
  }
  CHECK(network.until_responding(false));
  REQUIRE(network.greet(network.satellite(kAddress)));
  CHECK(network.until_responding(true));
  network.satellites.clear();
  CHECK(network.until_responding(false));
}

TEST_CASE("satellite links: a beacon responds at its former address after the list has changed") {
  Network network;
  auto changed = network.beacon(kSatellite, {"old key"});
  REQUIRE(changed->configure({kSatellite, {"127.0.0.44"}, network.port, {"key"}}).ok());
  const test::BackgroundLoop<Beacon> beacon(std::move(changed));
  CHECK(network.until_responding(true));
}

TEST_CASE("satellite links: a list cannot take an address of the state from its satellite") {
  Network network;
  network.voter.settings.listed = {{kOther, {"s5", {kAddress}}}};
  network.voter.links.configure(network.voter.settings);
  network.voter.probed.reset();
  network.voter.links.probe({{{kSatellite, {kAddress}}, {kOther, {kOtherAddress, kAddress}}}, {}});
  REQUIRE(network.until([&] { return network.voter.probed.has_value(); }));
  CHECK(network.greet(network.satellite(kAddress), kSatellite));
}

TEST_CASE("satellite links: the beacon of another node or cluster is no response") {
  Network network;
  const bool has_other_key = GENERATE(false, true);
  const test::BackgroundLoop<Beacon> beacon(
      network.beacon(has_other_key ? kSatellite : kOther, {has_other_key ? "other key" : "key"}));
  // A new target is reported only after it has replied or has become silent.
  for (const bool is_target : {false, true}) {
    ProbeSatellites request;
    if (is_target) request.addresses[kSatellite] = {kAddress};
    network.voter.probed.reset();
    network.voter.links.probe(request);
    REQUIRE(network.until([&] { return network.voter.probed.has_value(); }));
  }
  CHECK(network.voter.probed->responding.empty());
}

TEST_CASE("satellite links: a voter without a key reports a failure, and no silence") {
  Network network;
  Daemon keyless(*network.loop, NodeKind::voter, {});
  keyless.links.probe({{{kSatellite, {kAddress}}}, {}});
  REQUIRE(network.until([&] { return !keyless.links.problems().failure.empty(); }));
  // By the time that another voter finds a new target silent, this one would have too.
  network.voter.probed.reset();
  network.voter.links.probe({{{kOther, {kOtherAddress}}}, {}});
  REQUIRE(network.until([&] { return network.voter.probed.has_value(); }));
  CHECK_FALSE(keyless.probed);
}

TEST_CASE("satellite links: a packet with an unknown type or an excessive length is rejected") {
  CHECK(PacketReader(3).add(std::string("\0\3\0\0\0abc", 8)).value() ==
        std::vector<Packet>{{PacketType::frame, "abc"}});
  CHECK_FALSE(PacketReader(3).add(std::string("\0\4\0\0\0", 5)));
  CHECK_FALSE(PacketReader(1000).add(std::string("\1\0\1\0\0", 5)));
  CHECK_FALSE(PacketReader(3).add(std::string("\3\0\0\0\0", 5)));
}

TEST_CASE("satellite links: successive routes differ in the voter and in the link") {
  corosync::KnetLinks links;
  for (const std::uint32_t node : {1U, 2U, 3U, kSatellite.value}) {
    if (node != kSatellite.value) links.votes[NodeId(node)] = 1;
    links.endpoints[{NodeId(node), 0}].address = "a" + std::to_string(node);
    links.endpoints[{NodeId(node), 1}].address = "b" + std::to_string(node);
  }
  std::string order;
  for (const Route& route : node_daemon::routes_to_voters(links, kSatellite)) {
    order += route.from + route.to + " ";
  }
  CHECK(order == "a4a2 b4b3 a4a1 b4b2 a4a3 b4b1 ");
}

TEST_CASE("satellite links: corosync.conf must list each satellite completely and once") {
  using corosync::CorosyncConf;
  const std::string voters = CorosyncConf::create("prod", {{"n1", {"192.0.2.1"}}}, {}).text();
  const auto read = [&](const std::string& id, const std::string& name, const std::string& address,
                        const std::string& end = "}\n") {
    return corosync::satellite_section(CorosyncConf(voters + "satellites {\nnode {\nnodeid: " + id +
                                                    "\nname: " + name + "\nring0_addr: " + address +
                                                    "\n}\n" + end));
  };
  CHECK(corosync::satellite_section(CorosyncConf(voters)).value().satellites.empty());
  CHECK(read("4", "s4", "2001:DB8:0::4", "port: 99\n}\n").value() ==
        corosync::SatelliteSection{99, {{kSatellite, {"s4", {"2001:db8::4"}}}}});
  CHECK_FALSE(read("1", "s4", kAddress));
  CHECK_FALSE(read("x", "s4", kAddress));
  CHECK_FALSE(read("4", "n1", kAddress));
  CHECK_FALSE(read("4", "", kAddress));
  CHECK_FALSE(read("4", "s4", "192.0.2.1"));
  CHECK_FALSE(read("4", "s4", "s4.example.org"));
  CHECK_FALSE(read("4", "s4", kAddress, "port: 65536\n}\n"));
  CHECK_FALSE(read("4", "s4", kAddress, ""));
}

}  // namespace network_links_test
