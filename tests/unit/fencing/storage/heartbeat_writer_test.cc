// Tests HeartbeatClient and HeartbeatWriter of two nodes, with real sockets, time and a shared
// file.
#include "fencing/storage/heartbeat_writer.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstring>
#include <filesystem>
#include <functional>
#include <thread>

#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/runtime/event_queue.h"
#include "fencing/storage/heartbeat_client.h"
#include "fencing/storage/slots.h"
#include "fencing/watchdog/boottime.h"
#include "fencing/watchdog/watchdog_client.h"
#include "fencing/watchdog/watchdog_server.h"
#include "tests/support/background_loop.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/temporary_folder.h"

namespace heartbeat_writer_test {

using namespace clusterd;
using namespace clusterd::storage;
using namespace clusterd::watchdog;
using clusterd::test::numbered_uuid;

namespace {

constexpr Duration kTimeout{30000};

using RunningWriter = test::BackgroundLoop<HeartbeatWriter>;

struct TwoNodes {
  // /tmp may be a tmpfs, which does not support direct I/O.
  test::TemporaryFolder home{std::filesystem::current_path()};
  const std::string& folder = home.path;
  std::unique_ptr<qb::MainLoop> loop = std::move(qb::MainLoop::create()).value();
  std::vector<StorageObserved> events;
  std::map<std::uint64_t, RenewerReported> reports;  // the latest one for each serial
  WatchdogChanged device;
  std::unique_ptr<EventQueue> queue;

  TwoNodes() {
    REQUIRE(close(creat((folder + "/san").c_str(), 0600)) == 0);
    std::filesystem::resize_file(folder + "/san", kSlotsSize);
    queue = std::make_unique<EventQueue>(*loop, [this](const Event& event) {
      if (const auto* report = std::get_if<RenewerReported>(&event)) {
        reports[report->serial] = *report;
      } else if (const auto* changed = std::get_if<WatchdogChanged>(&event)) {
        device = *changed;
      } else {
        events.push_back(std::get<StorageObserved>(event));
      }
    });
  }

  [[nodiscard]] std::string socket(int host) const { return folder + "/" + std::to_string(host); }
  [[nodiscard]] RenewerOptions options(int host, const std::string& key = "secret") const {
    return {
        socket(host), socket(host) + ".watchdog",
        [key]() -> Result<SlotKeys> { return SlotKeys{key}; },
        [](std::uint16_t) -> Result<std::vector<RenewerEndpoint>> { return Error{"no links"}; }};
  }
  // The serial is the node id. A third node is absent.
  static ConfigureRenewer renewer(std::uint32_t self, std::uint32_t other) {
    return {.serial = self,
            .self = host(self),
            .interval = Duration(2000),
            .lease = Duration(20000),
            .nodes = 3,
            .votes = {{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 1}},
            .boots = {{NodeId(other), host(other).boot}}};
  }
  static NodeBoot host(std::uint32_t id) { return {NodeId(id), BootId{numbered_uuid(4, id)}}; }
  [[nodiscard]] ConfigureHeartbeat request(std::uint32_t self, std::uint32_t other) const {
    ConfigureHeartbeat request{ClusterId{numbered_uuid(1, 1)}, host(self), {}};
    request.storages["san"] = {folder + "/san",
                               {{NodeId(other), {host(other).boot, Presence::absent}}}};
    return request;
  }

  void until(const std::function<bool()>& condition) {
    const Instant deadline = boottime() + kTimeout;
    bool done = false;
    std::function<void()> poll = [&] {
      done = condition();
      if (done || boottime() > deadline) return loop->stop();
      loop->add_timer(Duration(20), poll);
    };
    poll();
    loop->run();
    REQUIRE(done);
  }
  [[nodiscard]] std::optional<bool> beats(std::uint32_t id) const {
    if (events.empty() || !events.back().peers.contains(NodeId(id))) return std::nullopt;
    return events.back().peers.at(NodeId(id)).writing;
  }
};

}  // namespace

TEST_CASE("heartbeat writer: heartbeats continue without the daemon until the writer exits") {
  TwoNodes bench;
  const RunningWriter ours(HeartbeatWriter::create(bench.options(1)));
  std::vector<double> took;
  HeartbeatClient port(*bench.loop, *bench.queue,
                       {bench.socket(1), [&](const std::string& storage, double seconds) {
                          CHECK(storage == "san");
                          took.push_back(seconds);
                        }});
  auto theirs = std::make_unique<RunningWriter>(HeartbeatWriter::create(bench.options(2)));
  {
    HeartbeatClient daemon(*bench.loop, *bench.queue, {bench.socket(2), {}});
    daemon.configure(bench.request(2, 1));
    bench.until([&] { return !bench.events.empty(); });
  }
  bench.events.clear();
  port.configure(bench.request(1, 2));
  bench.until([&] { return bench.beats(2) == true; });
  CHECK(bench.events.back().storage == "san");
  CHECK_FALSE(bench.events.back().lost);
  CHECK(took.size() >= 3);
  theirs.reset();
  bench.until([&] { return bench.beats(2) == false; });
  CHECK_FALSE(bench.events.back().lost);
}

TEST_CASE("heartbeat writer: a missing writer is reported, but the storage is not lost") {
  TwoNodes bench;
  HeartbeatClient port(*bench.loop, *bench.queue, {bench.socket(1), {}});
  port.configure(bench.request(1, 2));
  bench.until([&] { return !bench.events.empty(); });
  CHECK_FALSE(bench.events.back().lost);
  CHECK(bench.events.back().problem ==
        "clusterd-heartbeat cannot be reached: No such file or directory");
  const RunningWriter deadline(HeartbeatWriter::create(bench.options(1)));
  bench.until([&] { return bench.events.back().problem.empty(); });
}

TEST_CASE("heartbeat writer: a request without storage stops the earlier daemon's heartbeats") {
  TwoNodes bench;
  const RunningWriter writer(HeartbeatWriter::create(bench.options(1)));
  {
    HeartbeatClient daemon(*bench.loop, *bench.queue, {bench.socket(1), {}});
    daemon.configure(bench.request(1, 2));
    bench.until([&] { return !bench.events.empty(); });
  }
  HeartbeatClient next(*bench.loop, *bench.queue, {bench.socket(1), {}});
  next.configure({ClusterId{numbered_uuid(1, 1)}, TwoNodes::host(1), {}});
  bench.until([deadline = boottime() + Duration(1500)] { return boottime() > deadline; });
  const auto written = std::filesystem::last_write_time(bench.folder + "/san");
  bench.until([deadline = boottime() + Duration(2500)] { return boottime() > deadline; });
  CHECK(std::filesystem::last_write_time(bench.folder + "/san") == written);
}

TEST_CASE("heartbeat writer: the storage renews a lease without a daemon, but not without a key") {
  const std::string key = GENERATE("secret", "");
  TwoNodes bench;
  const WatchdogClientOptions options{.device = bench.folder + "/fifo",
                                      .socket = bench.options(2).watchdog_socket,
                                      .reason_file = bench.folder + "/reason"};
  REQUIRE(mkfifo(options.device.c_str(), 0600) == 0);
  const Descriptor fifo(open(options.device.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
  const test::BackgroundLoop<WatchdogServer> server(
      WatchdogServer::create({options.socket, options.reason_file}));
  const RunningWriter one(HeartbeatWriter::create(bench.options(1, key)));
  const RunningWriter two(HeartbeatWriter::create(bench.options(2, key)));
  const Instant first = boottime() + Duration(15000);
  {
    WatchdogClient device(*bench.loop, *bench.queue, options);
    device.renew({first, Duration(20000), Duration(1000)});
    HeartbeatClient daemon(*bench.loop, *bench.queue, {bench.socket(2), {}});
    daemon.configure_renewer(TwoNodes::renewer(2, 1));
    daemon.configure(bench.request(2, 1));
    bench.until([&] { return bench.device.open && bench.reports.contains(2); });
  }
  HeartbeatClient port(*bench.loop, *bench.queue, {bench.socket(1), {}});
  port.configure(bench.request(1, 2));
  port.configure_renewer(TwoNodes::renewer(1, 2));
  bench.until([&] { return bench.beats(2) == true && bench.reports.contains(1); });
  if (key.empty()) {
    CHECK(bench.reports.at(1).accepted_at.empty());
    return;
  }
  bench.until([&] { return bench.reports.at(1).paths.storage; });
  // The server reports its deadline to each new client.
  while (bench.device.until == first && boottime() < first) {
    bench.device.open = false;
    const WatchdogClient next(*bench.loop, *bench.queue, options);
    bench.until([&] { return bench.device.open; });
  }
  CHECK(bench.device.until > first);
}

TEST_CASE("heartbeat writer: a missing writer confirms every request for the renewer") {
  TwoNodes bench;
  const Instant before = boottime();
  HeartbeatClient port(*bench.loop, *bench.queue, {bench.socket(1), {}});
  port.configure(bench.request(1, 2));
  port.configure_renewer(TwoNodes::renewer(1, 2));
  bench.until([&] { return bench.reports.contains(1); });
  CHECK(bench.reports.at(1).started >= before);
  CHECK(bench.reports.at(1).until == Instant{});
}

TEST_CASE("heartbeat writer: a restarted writer resumes, unless a daemon has found it missing") {
  const bool was_missed = GENERATE(false, true);
  TwoNodes bench;
  {
    auto writer = std::make_unique<RunningWriter>(HeartbeatWriter::create(bench.options(1)));
    HeartbeatClient daemon(*bench.loop, *bench.queue, {bench.socket(1), {}});
    daemon.configure(bench.request(1, 2));
    daemon.configure_renewer(TwoNodes::renewer(1, 2));
    bench.until([&] { return bench.reports.contains(1); });
    writer.reset();
    const Instant stopped = boottime();
    if (was_missed) bench.until([&] { return bench.reports.at(1).started >= stopped; });
  }
  if (was_missed) {
    CHECK_FALSE(read_saved_request(bench.socket(1)).value());
    return;
  }
  const RunningWriter one(HeartbeatWriter::create(bench.options(1)));
  const RunningWriter two(HeartbeatWriter::create(bench.options(2)));
  HeartbeatClient port(*bench.loop, *bench.queue, {bench.socket(2), {}});
  port.configure(bench.request(2, 1));
  port.configure_renewer(TwoNodes::renewer(2, 1));
  bench.until([&] { return bench.reports.contains(2) && bench.reports.at(2).paths.storage; });
}

TEST_CASE("heartbeat writer: a restarted writer needs neither its daemon nor Corosync") {
  TwoNodes bench;
  const auto options = [&](int host) {
    RenewerOptions linked = bench.options(host);
    linked.read_endpoints = [](std::uint16_t port) -> Result<std::vector<RenewerEndpoint>> {
      std::vector<RenewerEndpoint> endpoints{{NodeId(1)}, {NodeId(2)}};
      for (RenewerEndpoint& one : endpoints) {
        // Each process has its own loopback addresses.
        const auto own = static_cast<std::uint32_t>(getpid() % 0xffff + 1) << 8;
        const sockaddr_in address{
            AF_INET, htons(port), {htonl(0x7f000000 | own | one.node.value)}, {}};
        std::memcpy(&one.address, &address, sizeof address);
      }
      return endpoints;
    };
    return linked;
  };
  {
    const RunningWriter writer(HeartbeatWriter::create(options(1)));
    HeartbeatClient daemon(*bench.loop, *bench.queue, {.socket = bench.socket(1), .port = 25403});
    daemon.configure(bench.request(1, 2));
    daemon.configure_renewer(TwoNodes::renewer(1, 2));
    bench.until([&] {
      const auto memory = load_renewer_memory(bench.socket(1)).value();
      return memory && memory->endpoints.size() == 2;
    });
  }
  using std::filesystem::perms;
  CHECK(std::filesystem::status(renewer_memory_path(bench.socket(1))).permissions() ==
        (perms::owner_read | perms::owner_write));
  RenewerOptions alone = bench.options(1);
  alone.read_keys = []() -> Result<SlotKeys> { return Error{"Corosync is not running"}; };
  const RunningWriter one(HeartbeatWriter::create(alone));
  const RunningWriter two(HeartbeatWriter::create(options(2)));
  HeartbeatClient port(*bench.loop, *bench.queue, {.socket = bench.socket(2), .port = 25403});
  port.configure(bench.request(2, 1));
  port.configure_renewer(TwoNodes::renewer(2, 1));
  bench.until([&] {
    return bench.reports.contains(2) && bench.reports.at(2).paths == LeasePaths{true, true};
  });
}

TEST_CASE("heartbeat writer: the saved request keeps what a new daemon leaves unchanged") {
  TwoNodes bench;
  const RunningWriter writer(HeartbeatWriter::create(bench.options(1)));
  ConfigureRenewer first = TwoNodes::renewer(1, 2);
  first.refused = {NodeId(2)};
  {
    HeartbeatClient daemon(*bench.loop, *bench.queue, {bench.socket(1), {}});
    daemon.configure(bench.request(1, 2));
    daemon.configure_renewer(first);
  }
  const auto saved = [&] { return read_saved_request(bench.socket(1)).value().value().renewer; };
  HeartbeatClient next(*bench.loop, *bench.queue, {bench.socket(1), {}});
  next.configure(bench.request(1, 2));
  CHECK(saved() == first);
  ConfigureRenewer second = TwoNodes::renewer(1, 2);
  second.lease = Duration(0);
  next.configure_renewer(second);
  CHECK(saved() == TwoNodes::renewer(1, 2));
}

TEST_CASE("heartbeat writer: a writer that hangs counts as missing, and ends when it resumes") {
  TwoNodes bench;
  const auto hung = HeartbeatWriter::create(bench.options(1));
  REQUIRE(hung.ok());
  HeartbeatClient port(*bench.loop, *bench.queue, {bench.socket(1), {}});
  port.configure(bench.request(1, 2));
  port.configure_renewer(TwoNodes::renewer(1, 2));
  bench.until([&] { return bench.reports.contains(1); });
  CHECK_FALSE(hung.value()->run_once(Duration(0)));
}

}  // namespace heartbeat_writer_test
