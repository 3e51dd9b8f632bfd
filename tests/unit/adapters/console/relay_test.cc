// The parts of a graphical console, with real TLS and sockets.
#include "clusterd/adapters/console/peer.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/domain/screen.h"
#include "clusterd/notices/console.h"
#include "tests/support/catch.h"

namespace relay_test {

using namespace clusterd;
using namespace clusterd::console;

namespace {

// A daemon whose one screen needs an administrator.
struct ScreenHost {
  Result<Opened> request(const std::string& own_key, const std::string& client_key,
                         bool privileged) {
    return request_screen(connect(own_key), client_key, {{}, privileged}, never);
  }

  Descriptor connect(const std::string& own_key) {
    const Descriptor listener = http::listen_at("127.0.0.1:0").value().socket;
    sockaddr_storage address{};
    socklen_t size = sizeof address;
    REQUIRE(::getsockname(listener.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0);
    Descriptor client = connect_to_peer({.ss_family = AF_INET}, address, never).value();
    REQUIRE(waiter.wait({{listener.get(), POLLIN, 0}}).ok());
    int ends[2];
    REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
    qemu.emplace(Descriptor(ends[0]));
    screen.reset(ends[1]);
    const auto open = [this](const ScreenRequest& wanted, const Wakeup&) -> Opened {
      asked = true;
      if (!wanted.privileged) return notice::console_needs_administrator("filesystem");
      return std::make_unique<Channel>(std::move(screen));
    };
    const auto read_load = [this](const LoadQuery& query) {
      asked = true;
      const LoadCurves::Curve full(kGraphSteps, static_cast<std::uint64_t>(query.elapsed.count()));
      return LoadCurves{{kLoadMetrics, full}};
    };
    thread.emplace(
        [=, fd = ::accept(listener.get(), nullptr, nullptr)](const Wakeup& cancel) {
          (void)serve_peer(Descriptor(fd), own_key, open, read_load, cancel);
        },
        [](const Error&) {});
    return client;
  }

  Wakeup never;
  Waiter waiter{never, Duration(60'000)};
  std::atomic<bool> asked = false;
  Descriptor screen;
  std::optional<Channel> qemu;
  std::optional<RelayThread> thread;
};

}  // namespace

TEST_CASE("console relay: only a daemon with the same key receives the recorded load") {
  ScreenHost host;
  const auto load = request_load(host.connect("key"), "key", {{}, Duration(7)}, host.never);
  REQUIRE(load.ok());
  CHECK(load.value().curves == std::vector(kLoadMetrics, LoadCurves::Curve(kGraphSteps, 7)));
  ScreenHost other;
  CHECK_FALSE(request_load(other.connect("key"), "wrong", {}, other.never).ok());
  CHECK_FALSE(other.asked);
}

TEST_CASE("console: a peer without Corosync's key reaches no screen") {
  for (const auto& [own, other] : {std::pair{"new", "old"}, std::pair{"", ""}}) {
    ScreenHost host;
    CHECK_FALSE(host.request(own, other, true).ok());
    CHECK_FALSE(host.asked.load());
  }
}

TEST_CASE("console: the rejection of the VM's node reaches the user's node") {
  const auto opened = ScreenHost().request("key", "key", false);
  CHECK(std::get<Notice>(opened.value()).code() == "console_needs_administrator");
}

TEST_CASE("console: the relay is paced, loses no byte, and ends when it is cancelled") {
  ScreenHost host;
  const auto viewer = std::get<0>(host.request("key", "key", true).value());
  std::string all;
  while (all.size() < 8'000'000) all += std::to_string(all.size());
  std::string unsent = all;
  std::string received;
  const auto begun = std::chrono::steady_clock::now();
  while (received.size() < all.size()) {
    if (!unsent.empty()) REQUIRE(host.qemu->write(unsent).ok());
    REQUIRE(host.waiter.wait({{viewer->fd(), POLLIN, 0}}).ok());
    received += viewer->read().value();
  }
  CHECK((received == all));
  CHECK(std::chrono::steady_clock::now() - begun > Duration(1200));  // both ends share the limit
  host.thread.reset();
  CHECK_FALSE(host.qemu->read().ok());
}

TEST_CASE("console: a screen is privileged if it reaches beyond the guest") {
  const auto screen = [](const std::string& devices, const std::string& rest = "") {
    return domain::find_screen("<domain><devices><graphics type='spice'/>" + devices +
                               "</devices>" + rest + "</domain>");
  };
  const std::string vnc = "<graphics type='vnc'/>";
  CHECK_FALSE(screen("").has_value());
  CHECK(screen(vnc)->index == 1);
  CHECK_FALSE(screen(vnc)->privileged_part.has_value());
  CHECK(screen(vnc + "<filesystem/>")->privileged_part.has_value());
  CHECK(screen(vnc, "<qemu:commandline/>")->privileged_part.has_value());
  CHECK(screen("<graphics type='vnc' powerControl='yes'/>")->privileged_part.has_value());
}

}  // namespace relay_test
