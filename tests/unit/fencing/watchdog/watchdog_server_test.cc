// Tests WatchdogClient and WatchdogServer with real sockets and time, and a FIFO as the device.
#include "fencing/watchdog/watchdog_server.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <thread>

#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/runtime/event_queue.h"
#include "fencing/watchdog/watchdog_client.h"
#include "tests/support/background_loop.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace watchdog_server_test {

using namespace clusterd;
using namespace clusterd::watchdog;

namespace {

constexpr Duration kTimeout{10000};

using RunningServer = test::BackgroundLoop<WatchdogServer>;

struct Bench {
  test::TemporaryFolder home;
  const std::string& folder = home.path;
  std::unique_ptr<qb::MainLoop> loop;
  std::unique_ptr<EventQueue> queue;
  std::vector<WatchdogChanged> events;
  WatchdogServerOptions server;
  WatchdogClientOptions options;
  Descriptor device;

  Bench() {
    REQUIRE(mkfifo((folder + "/watchdog").c_str(), 0600) == 0);
    device.reset(open((folder + "/watchdog").c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
    loop = std::move(qb::MainLoop::create()).value();
    queue = std::make_unique<EventQueue>(
        *loop, [this](const Event& event) { events.push_back(std::get<WatchdogChanged>(event)); });
    server = {folder + "/run/socket", folder + "/reason"};
    options.device = folder + "/watchdog";
    options.boot = "boot-1";
    options.ring = Duration(2200);
    options.socket = server.socket;
    options.reason_file = server.reason_file;
  }

  // Runs the daemon's loop until the condition holds.
  void until(const std::function<bool()>& condition) {
    const Instant deadline = boottime() + kTimeout;
    bool done = false;
    std::function<void()> poll = [&] {
      done = condition();
      if (done || boottime() > deadline) {
        loop->stop();
      } else {
        loop->add_timer(Duration(5), poll);
      }
    };
    poll();
    loop->run();
    REQUIRE(done);
  }
  [[nodiscard]] bool is_open() const { return !events.empty() && events.back().open; }
  // Returns the bytes that were written to the device since the last call.
  [[nodiscard]] std::string fed() const {
    char bytes[256];
    const ssize_t got = read(device.get(), bytes, sizeof bytes);
    return {bytes, static_cast<std::size_t>(std::max<ssize_t>(got, 0))};
  }
  [[nodiscard]] std::string reason() const {
    std::ifstream in(server.reason_file);
    return {std::istreambuf_iterator<char>(in), {}};
  }
};

RenewWatchdog renewal_for(Duration span) {
  return {boottime() + span, Duration(5000), std::chrono::seconds(1)};
}

}  // namespace

TEST_CASE("watchdog server: feeding stops at the deadline, and the reason is stored") {
  Bench bench;
  const RunningServer server(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  const RenewWatchdog first = renewal_for(Duration(600));
  port.renew(first);
  bench.until([&] { return bench.is_open(); });
  CHECK(bench.events.back().timeout == std::chrono::seconds(1));
  CHECK(bench.events.back().until == first.until);
  CHECK(bench.events.back().ring == Duration(2200));
  CHECK_FALSE(bench.events.back().unsafe.empty());
  bench.until([&] { return !bench.reason().empty(); });
  CHECK(boottime() >= first.until);
  CHECK(bench.reason().starts_with("boot-1 "));
  CHECK(bench.reason().find("half of the nodes responded for 5 s") != std::string::npos);
  CHECK_FALSE(bench.fed().empty());
  // The server wakes up at least four times in this period and must not feed.
  bench.until([deadline = boottime() + Duration(1100)] { return boottime() > deadline; });
  CHECK(bench.fed().empty());

  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.reason().empty(); });
  CHECK_FALSE(bench.fed().empty());
}

TEST_CASE("watchdog server: a new ring time is posted immediately unless a close is pending") {
  Bench bench;
  const RunningServer server(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.is_open(); });
  port.set_ring(Duration(2200));
  port.set_ring(Duration(12000));
  bench.until([&] { return bench.events.back().ring == Duration(12000); });
  CHECK(bench.is_open());
  port.close();
  port.set_ring(Duration(3000));  // the last status predates the close request
  bench.until([&] { return bench.events.back().ring == Duration(3000); });
  CHECK_FALSE(bench.is_open());
}

TEST_CASE("watchdog server: a status that predates a close request is ignored") {
  Bench bench;
  const RunningServer server(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  port.close();
  bench.until([&] { return bench.fed().ends_with('V'); });
  bench.until([&] { return !bench.events.empty() && bench.events.back().timeout == Duration(0); });
  for (const WatchdogChanged& status : bench.events) CHECK_FALSE(status.open);
}

TEST_CASE("watchdog server: a restarted server resumes feeding") {
  Bench bench;
  auto server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.is_open(); });
  server.reset();
  bench.until([&] { return !bench.events.back().problem.empty(); });
  CHECK(bench.events.back().problem.find("cannot be reached") != std::string::npos);
  CHECK(bench.is_open());
  CHECK(bench.fed().find('V') == std::string::npos);  // the hardware keeps counting
  server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  bench.until([&] { return !bench.fed().empty(); });
  bench.until([&] { return bench.events.back().problem.empty(); });
}

TEST_CASE("watchdog server: without a daemon, only a valid lease reopens an armed device") {
  const bool was_closed = GENERATE(false, true);
  Bench bench;
  {
    const RunningServer server(WatchdogServer::create(bench.server));
    WatchdogClient port(*bench.loop, *bench.queue, bench.options);
    port.renew(renewal_for(kTimeout));
    bench.until([&] { return bench.is_open(); });
    if (was_closed) {
      port.close();
      bench.until([&] { return !bench.is_open(); });
    } else {
      port.renew(renewal_for(Duration(0)));
      bench.until([&] { return std::filesystem::exists(bench.server.reason_file); });
    }
  }
  REQUIRE_FALSE(bench.fed().empty());
  const auto server = std::move(WatchdogServer::create(bench.server)).value();
  const Descriptor renewer = connect_for_packets(bench.server.socket);
  server->run_once(Duration(0));
  const auto is_fed_after_extension = [&](Instant until) {
    const WatchdogRequest request{.until_ms = until.time_since_epoch().count(), .extend_only = 1};
    REQUIRE(send(renewer.get(), &request, sizeof request, 0) > 0);
    server->run_once(Duration(0));
    return !bench.fed().empty();
  };
  CHECK_FALSE(is_fed_after_extension(boottime()));
  CHECK(is_fed_after_extension(boottime() + kTimeout) != was_closed);
}

TEST_CASE("watchdog server: a restarted server feeds for the rest of the lease without a client") {
  Bench bench;
  {
    const RunningServer server(WatchdogServer::create(bench.server));
    WatchdogClient port(*bench.loop, *bench.queue, bench.options);
    port.renew(renewal_for(10 * kTimeout));
    bench.until([&] { return bench.is_open(); });
  }
  static_cast<void>(bench.fed());
  const auto server = std::move(WatchdogServer::create(bench.server)).value();
  server->run_once(Duration(0));
  CHECK_FALSE(bench.fed().empty());
}

TEST_CASE("watchdog server: a renewal without a timeout keeps the earlier one across a restart") {
  Bench bench;
  auto server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.is_open(); });
  port.renew({boottime() + kTimeout, Duration(5000), Duration(0)});
  server.reset();
  bench.until([&] { return !bench.events.back().problem.empty(); });
  server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  bench.until([&] { return bench.is_open() && bench.events.back().problem.empty(); });
  CHECK(bench.events.back().timeout == std::chrono::seconds(1));
}

TEST_CASE("watchdog server: a restarted server closes the device that its predecessor opened") {
  Bench bench;
  auto server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.is_open(); });
  server.reset();
  bench.until([&] { return !bench.events.back().problem.empty(); });
  port.close();
  CHECK(bench.fed().find('V') == std::string::npos);
  CHECK(bench.is_open());
  server = std::make_unique<RunningServer>(WatchdogServer::create(bench.server));
  bench.until([&] { return bench.fed().ends_with('V'); });
  bench.until([&] { return !bench.is_open(); });
}

TEST_CASE("watchdog server: the server exits after it has closed the watchdog") {
  Bench bench;
  const auto server = std::move(WatchdogServer::create(bench.server)).value();
  std::atomic<bool> ended = false;
  std::jthread program([&, deadline = boottime() + kTimeout] {
    while (!ended && boottime() < deadline) ended = !server->run_once(Duration(10));
  });
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return bench.is_open(); });
  CHECK_FALSE(ended);
  port.close();
  program.join();
  CHECK(ended);
  CHECK(bench.fed().ends_with('V'));
}

TEST_CASE("watchdog server: both ends accept the longer packets of a newer version") {
  Bench bench;
  const auto with_more = [](const auto& known) {
    return std::string(reinterpret_cast<const char*>(&known), sizeof known) + "more";
  };
  {
    const RunningServer server(WatchdogServer::create(bench.server));
    WatchdogRequest request;
    request.until_ms = (boottime() + kTimeout).time_since_epoch().count();
    request.timeout_s = 1;
    set_text(request.device, bench.options.device);
    PacketClient daemon(*bench.loop, bench.server.socket, {[] {}, [](auto) {}, [](const auto&) {}});
    daemon.connect();
    daemon.send(with_more(request));
    bench.until([&] { return !bench.fed().empty(); });
  }
  const Descriptor listener(listen_for_packets(bench.server.socket).value());
  const WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  const Descriptor client(accept(listener.get(), nullptr, nullptr));
  WatchdogReply status;
  status.open = 1;
  const std::string packet = with_more(status);
  CHECK(send(client.get(), packet.data(), packet.size(), 0) == static_cast<ssize_t>(packet.size()));
  bench.until([&] { return bench.is_open(); });
}

TEST_CASE("watchdog server: a new daemon receives the deadline and the cause of the last reset") {
  Bench bench;
  const RunningServer server(WatchdogServer::create(bench.server));
  const RenewWatchdog request = renewal_for(kTimeout);
  {
    WatchdogClient port(*bench.loop, *bench.queue, bench.options);
    port.renew(request);
    bench.until([&] { return bench.is_open(); });
  }
  std::ofstream(bench.server.reason_file) << "boot-0 it was alone\n";
  bench.events.clear();
  const WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  bench.until([&] { return bench.is_open(); });
  CHECK(bench.events.back().until == request.until);
  CHECK(bench.events.back().lease == request.lease);
  CHECK(bench.events.back().last_reset == "it was alone");
}

TEST_CASE("watchdog server: a device that cannot be opened is reported") {
  Bench bench;
  const RunningServer server(WatchdogServer::create(bench.server));
  bench.options.device = bench.folder + "/none";
  WatchdogClient port(*bench.loop, *bench.queue, bench.options);
  port.renew(renewal_for(kTimeout));
  bench.until([&] { return !bench.events.empty() && !bench.events.back().problem.empty(); });
  CHECK(bench.events.back().problem.find("/none") != std::string::npos);
  CHECK_FALSE(bench.is_open());
}

}  // namespace watchdog_server_test
