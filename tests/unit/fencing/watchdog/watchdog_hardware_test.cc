// Tests WatchdogDevice and WatchdogServer with emulated drivers on a FIFO. The reset in software is
// only counted: the code that resets a host is not linked into any test.
#include <fcntl.h>
#include <linux/watchdog.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/packet_socket.h"
#include "fencing/watchdog/boottime.h"
#include "fencing/watchdog/software_reset.h"
#include "fencing/watchdog/watchdog_device.h"
#include "fencing/watchdog/watchdog_protocol.h"
#include "fencing/watchdog/watchdog_server.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::watchdog::watchdog_hardware_test {
namespace {

using std::chrono::seconds;

// A driver behind Linux's watchdog core. Like hpwdt, it keeps a pretimeout that fits the timeout.
struct Driver {
  std::string identity = "test_wdt";
  bool has_pretimeout = false;
  bool ignores_pretimeout_change = false;
  int pretimeout = 0;
  int timeout = 30;
  int earliest_panic = 30;  // the shortest time from a feed to the pretimeout so far
  std::optional<int> counter;
  bool running = true;
  Instant fed;

  int call(unsigned long request, void* argument) {
    int* value = static_cast<int*>(argument);
    if (request == WDIOC_GETSUPPORT) {
      auto* info = static_cast<watchdog_info*>(argument);
      info->options = WDIOF_MAGICCLOSE | (has_pretimeout ? WDIOF_PRETIMEOUT : 0);
      std::ranges::copy(identity, info->identity);
    } else if (request == WDIOC_SETTIMEOUT) {
      timeout = *value;
      if (timeout <= pretimeout) pretimeout = 0;
    } else if (request == WDIOC_GETTIMEOUT) {
      *value = timeout;
    } else if (request == WDIOC_SETPRETIMEOUT && has_pretimeout) {
      if (!ignores_pretimeout_change) pretimeout = *value;
    } else if (request == WDIOC_GETPRETIMEOUT && has_pretimeout) {
      *value = pretimeout;
    } else if (request == WDIOC_GETTIMELEFT && counter) {
      *value = *counter;
    } else if (request == WDIOC_KEEPALIVE) {
      fed = boottime();
    } else if (request == WDIOC_SETOPTIONS) {
      running = false;
    } else {
      errno = EOPNOTSUPP;
      return -1;
    }
    if (pretimeout != 0) earliest_panic = std::min(earliest_panic, timeout - pretimeout);
    return 0;
  }
};

struct CountedReset final : SoftwareReset {
  std::optional<Instant> at;

  [[nodiscard]] Status check(const std::string& /*device*/) const override { return ok_status(); }
  [[nodiscard]] Status reset(const std::string& /*device*/) override {
    at = at.value_or(boottime());
    return ok_status();
  }
};

struct Bench {
  test::TemporaryFolder folder;
  std::string path = folder.path + "/watchdog";
  Descriptor fifo;
  Driver driver;
  CountedReset reset;
  WatchdogServerOptions options{
      folder.path + "/socket", folder.path + "/reason", &reset,
      [this](unsigned long request, void* argument) { return driver.call(request, argument); }};
  std::unique_ptr<WatchdogServer> server;
  Descriptor client;
  WatchdogReply status;

  Bench() {
    REQUIRE(mkfifo(path.c_str(), 0600) == 0);
    fifo.reset(open(path.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
  }

  void start_server() {
    server.reset();
    server = std::move(WatchdogServer::create(options)).value();
    client = connect_for_packets(options.socket);
    server->run_once(Duration(0));
  }

  void request(Duration lease, seconds timeout, bool close = false) {
    WatchdogRequest packet{.close = close ? 1U : 0U,
                           .until_ms = (boottime() + lease).time_since_epoch().count(),
                           .lease_ms = lease.count(),
                           .timeout_s = timeout.count()};
    set_text(packet.device, path);
    REQUIRE(send(client.get(), &packet, sizeof packet, 0) > 0);
    server->run_once(Duration(0));
  }

  // Runs the server until the condition holds, and returns false if it did not within `limit`.
  bool run_until(const std::function<bool()>& condition, Duration limit = seconds(20)) {
    for (const Instant end = boottime() + limit; !condition();) {
      if (boottime() >= end) return false;
      server->run_once(Duration(10));
      while (recv(client.get(), &status, sizeof status, MSG_DONTWAIT) > 0) {
      }
    }
    return true;
  }
  bool resets_within(Duration limit) {
    return run_until([this] { return reset.at.has_value(); }, limit);
  }
  [[nodiscard]] std::string reason() const {
    return read_file(options.reason_file).value().value_or("");
  }
};

}  // namespace

TEST_CASE_METHOD(Bench, "watchdog device: a pretimeout is cleared before the timeout is set") {
  driver.has_pretimeout = true;
  driver.pretimeout = 9;
  const seconds timeout(GENERATE(5, 10, 11, 12, 30));
  const auto device = WatchdogDevice::open(path, timeout, options.fake_driver);
  REQUIRE(device.ok());
  CHECK(device.value()->timeout() == timeout);
  CHECK(driver.pretimeout == 0);
  CHECK(driver.earliest_panic == 21);
}

TEST_CASE_METHOD(Bench, "watchdog device: one that keeps its pretimeout is stopped again") {
  driver.has_pretimeout = driver.ignores_pretimeout_change = true;
  driver.pretimeout = 9;
  CHECK_FALSE(WatchdogDevice::open(path, seconds(10), options.fake_driver).ok());
  CHECK_FALSE(driver.running);
  CHECK(driver.earliest_panic == 21);
}

TEST_CASE_METHOD(Bench, "watchdog device: one without a pretimeout or a counter is reliable") {
  const auto device = WatchdogDevice::open(path, seconds(10), options.fake_driver);
  REQUIRE(device.ok());
  CHECK(device.value()->unsafe().empty());
  CHECK_FALSE(device.value()->counter());
}

TEST_CASE_METHOD(Bench, "watchdog device: a value that is constant by design is no counter") {
  const auto counter_of = [this](const char* identity, int value) {
    driver.identity = identity;
    driver.counter = value;
    return WatchdogDevice::open(path, seconds(16), options.fake_driver).value()->counter();
  };
  CHECK_FALSE(counter_of("wdat_wdt", 0));
  CHECK_FALSE(counter_of("NIC7018 Watchdog", 16));
  CHECK(counter_of("wdat_wdt", 16) == 16);
  CHECK(counter_of("iTCO_wdt", 0) == 0);
}

TEST_CASE_METHOD(Bench, "watchdog hardware: a counter that is stuck is reported as unsafe") {
  driver.counter = 2;
  start_server();
  request(seconds(60), seconds(3));
  CHECK(run_until([this] { return !text_of(status.unsafe).empty(); }));
  CHECK(status.open == 1);
  CHECK_FALSE(reset.at);
}

TEST_CASE_METHOD(Bench, "watchdog hardware: a host that outlives it is reset in software") {
  const bool server_dies = GENERATE(false, true);
  const seconds timeout(server_dies ? 1 : 2);
  start_server();
  request(Duration(600), timeout);
  REQUIRE(run_until([this] { return !reason().empty(); }));
  if (server_dies) start_server();
  REQUIRE(resets_within(seconds(20)));
  // The hardware has had both of its expiries.
  CHECK(reset.at > driver.fed + 2 * timeout);
  // The upper bound is the simulator's to check, because this machine may be busy.
  if (!server_dies) {
    CHECK(run_until([this] { return reason().find(kMissedReset) != std::string::npos; }));
  }
}

TEST_CASE_METHOD(Bench, "watchdog hardware: a disarmed host is not reset in software") {
  start_server();
  request(Duration(300), seconds(1));
  REQUIRE(run_until([this] { return !reason().empty(); }));
  request(Duration(0), seconds(1), true);
  CHECK_FALSE(resets_within(Duration(3500)));
  start_server();
  CHECK_FALSE(resets_within(Duration(200)));
}

TEST_CASE_METHOD(Bench, "watchdog hardware: a host with a lease is not reset in software") {
  start_server();
  request(seconds(60), seconds(1));
  // The next server cannot open the device, which therefore is not fed.
  fifo.reset();
  start_server();
  CHECK_FALSE(resets_within(Duration(3500)));
}

}  // namespace clusterd::watchdog::watchdog_hardware_test
