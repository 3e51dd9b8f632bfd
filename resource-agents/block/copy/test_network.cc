#include "resource-agents/block/copy/test_network.h"

#include <fmt/core.h>
#include <sched.h>
#include <unistd.h>

#include <cerrno>
#include <future>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/tool.h"

namespace clusterd::block {
namespace {

constexpr Duration kIpTimeout{30000};
constexpr std::size_t kMaxToolMessage = 200;
constexpr std::size_t kMaxReservedAddresses = 4096;
constexpr const char* kTestBridge = "test0";
// Otherwise the address of the bridge could change with each new port.
constexpr const char* kBridgeMac = "02:00:00:00:00:01";
// RFC 2544 reserves this network for tests.
constexpr const char* kDhcpServer = "198.18.0.1/24";
constexpr const char* kDhcpRange = "198.18.0.100,198.18.0.200";

// Runs `ip` in the namespace of the calling thread.
Status run_ip(std::vector<std::string> words) {
  words.insert(words.begin(), "ip");
  const auto ran = run_tool(words, kIpTimeout, ToolStderr::captured);
  if (!ran) return ran.error();
  if (ran.value().succeeded) return ok_status();
  return Error{fmt::format("`{}` failed: {}", joined(words, " "),
                           last_lines(ran.value().output, kMaxToolMessage))};
}

Status run_ip_commands(const std::vector<std::vector<std::string>>& commands) {
  for (const auto& words : commands) {
    if (Status done = run_ip(words); !done) return done;
  }
  return ok_status();
}

}  // namespace

IpAddress neighbor_of(const IpAddress& guest) {
  // In each aligned block of four addresses, the two in the middle are always host addresses.
  IpAddress neighbor = guest;
  const unsigned last = guest.bytes.back();
  neighbor.bytes.back() = static_cast<std::uint8_t>((last & ~3U) | (last % 2 == 1 ? 2U : 1U));
  return neighbor;
}

std::optional<IpAddress> free_neighbor_of(const IpAddress& guest,
                                          const std::set<std::string>& taken) {
  IpAddress candidate = neighbor_of(guest);
  if (!taken.contains(candidate.str())) return candidate;
  // A smaller distance means a longer common prefix.
  for (unsigned distance = 1; distance < 256; ++distance) {
    const unsigned last = guest.bytes.back() ^ distance;
    candidate.bytes.back() = static_cast<std::uint8_t>(last);
    if (last % 8 != 0 && last % 8 != 7 && !taken.contains(candidate.str())) return candidate;
  }
  return std::nullopt;
}

TestNetwork::TestNetwork(Ports ports)
    : ports_(ports), tasks_(kIpTimeout), thread_([this] { tasks_.run(); }) {}

TestNetwork::~TestNetwork() {
  dhcp_.reset();
  tasks_.inbox()->close();
  thread_.join();
}

void TestNetwork::inside(const std::function<void()>& task) {
  const auto job = std::make_shared<std::packaged_task<void()>>(task);
  auto done = job->get_future();
  tasks_.inbox()->post([job] { (*job)(); });
  done.get();
}

Status TestNetwork::configure(const IpCommands& commands) {
  Status done = ok_status();
  inside([&] { done = run_ip_commands(commands); });
  return done;
}

Status TestNetwork::create(const std::optional<IpAddress>& lease) {
  int error = 0;
  inside([&] {
    error = ::unshare(CLONE_NEWNET) == 0 ? 0 : errno;
    thread_id_ = ::gettid();
  });
  if (error != 0) {
    return system_error("cannot create a network namespace", error);
  }
  const bool fixed = lease && lease->is_ipv4();
  IpCommands commands{
      {"link", "set", "dev", "lo", "up"},
      {"link", "add", "name", kTestBridge, "address", kBridgeMac, "up", "type", "bridge"},
      {"address", "add", fixed ? neighbor_of(*lease).str() + "/24" : kDhcpServer, "dev",
       kTestBridge}};
  if (Status built = configure(commands); !built) return built;
  inside([&] { start_dhcp(fixed ? lease->str() + "," + lease->str() : kDhcpRange); });
  return ok_status();
}

Status TestNetwork::attach(const std::vector<std::string>& taps) {
  IpCommands commands;
  for (const std::string& tap : taps) {
    Status moved = run_ip({"link", "set", "dev", tap, "netns", std::to_string(thread_id_)});
    if (!moved) return moved;
    commands.push_back({"link", "set", "dev", tap, "master", kTestBridge, "up"});
    if (ports_ == Ports::connected) continue;
    commands.push_back({"link", "set", "dev", tap, "type", "bridge_slave", "isolated", "on"});
  }
  return configure(commands);
}

std::string TestNetwork::path() const {
  return fmt::format("/proc/{}/ns/net", thread_id_);
}

// dnsmasq parses the guest's packets. With CAP_NET_ADMIN it could create an interface in any
// network of the host. It needs that capability only for the ARP entries of unicast replies, so it
// must broadcast them, and dhcp_preload/capget.cc lets it start.
void TestNetwork::start_dhcp(const std::string& range) {
  const std::string preload = helper::sibling_library("clusterd-dhcp-preload.so");
  auto launched = helper::launch(
      {.user = helper::account_of(helper::kDhcpUser),
       .calls = helper::SystemCalls::ordinary,
       .capabilities = {CAP_NET_BIND_SERVICE},
       .network = true,  // that of this thread
       .readable = helper::system_paths({"/dev/null", "/dev/urandom", preload})},
      {.command = {"/usr/bin/env", "LD_PRELOAD=" + preload, "/usr/sbin/dnsmasq", "--no-daemon",
                   "--conf-file=/dev/null", "--user=", "--group=", "--port=0", "--no-resolv",
                   "--no-hosts", "--leasefile-ro", "--no-ping", "--quiet-dhcp",
                   "--dhcp-authoritative", "--dhcp-broadcast", "--dhcp-range=" + range}});
  if (launched) {
    dhcp_.emplace(std::move(launched).value());
  } else {
    dhcp_problem_ = launched.error().message;
  }
}

std::string TestNetwork::dhcp_problem() {
  const std::lock_guard lock(mutex_);
  std::string output;
  if (dhcp_ && dhcp_->wait(Duration(1), [&](std::string_view more) { output += more; })) {
    dhcp_.reset();
    dhcp_problem_ = "dnsmasq has ended: " + last_lines(output, kMaxToolMessage);
  }
  return dhcp_problem_;
}

Status TestNetwork::reach(VmId copy, const std::optional<IpAddress>& guest) {
  const std::lock_guard lock(mutex_);
  guests_.erase(copy);
  if (guest) guests_.emplace(copy, *guest);
  return update_routes();
}

Status TestNetwork::reserve(const std::vector<std::string>& addresses) {
  const std::lock_guard lock(mutex_);
  const std::size_t before = reserved_.size();
  for (const std::string& text : addresses) {
    const auto address = IpAddress::parse(text);
    if (address && reserved_.size() < kMaxReservedAddresses) reserved_.insert(address->str());
  }
  return reserved_.size() == before ? ok_status() : update_routes();
}

Status TestNetwork::update_routes() {
  std::set<std::string> taken = reserved_;
  for (const auto& [copy, guest] : guests_) taken.insert(guest.str());
  std::set<std::string> sources;
  IpCommands additions;
  for (const auto& [copy, guest] : guests_) {
    const auto neighbor = free_neighbor_of(guest, taken);
    if (!neighbor) return Error{"no address near " + guest.str() + " is free for the probes"};
    const std::string source = neighbor->str() + (guest.is_ipv4() ? "/32" : "/128");
    if (sources.insert(source).second && !sources_.contains(source)) {
      additions.push_back({"address", "add", source, "dev", kTestBridge});
      if (!guest.is_ipv4()) additions.back().emplace_back("nodad");
    }
    additions.push_back(
        {"route", "replace", guest.str(), "dev", kTestBridge, "src", neighbor->str()});
  }
  IpCommands commands;
  for (const std::string& source : std::exchange(sources_, sources)) {
    if (sources.contains(source)) continue;
    commands.push_back({"address", "delete", source, "dev", kTestBridge});
  }
  commands.insert(commands.end(), additions.begin(), additions.end());
  return configure(commands);
}

}  // namespace clusterd::block
