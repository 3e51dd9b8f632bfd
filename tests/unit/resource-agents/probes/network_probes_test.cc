// Tests TCP, HTTP and heartbeat probes against loopback servers, and the choice of the address.
#include <stdlib.h>

#include "clusterd/base/text.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace network_probes_test {

using namespace clusterd;
using namespace clusterd::probe_test;

namespace {

constexpr auto kPassed = CheckOutcome::passed;
constexpr auto kFailed = CheckOutcome::failed;

std::string page(const std::string& status, const std::string& body, const std::string& more = "") {
  return "HTTP/1.1 " + status + "\r\n" + more + "Content-Length: " + std::to_string(body.size()) +
         "\r\n\r\n" + body;
}

Server::Serve responds(const std::string& text) {
  return [text](int fd) {
    receive_request(fd);
    send_text(fd, text);
  };
}

Server::Serve sends(const std::string& text) {
  return [text](int fd) { send_text(fd, text); };
}

std::uint16_t closed_port() {
  return Server(nullptr).port;
}

// Returns the first result of an HTTP probe against a server that runs `serve`.
GuestChecked http(const Server::Serve& serve, const std::string& body = "",
                  std::uint16_t expect = 200, Duration timeout = 10s) {
  Server server(serve);
  Bench bench;
  Probe sent = probe(ProbeKind::http, server.port, timeout);
  sent.path = "/health?deep=1";
  sent.body = body;
  sent.expect = expect;
  const auto result = bench.first_of(sent);
  INFO(result.detail);
  CHECK(result.detail.size() <= 200);
  CHECK(is_utf8(result.detail));
  CHECK_FALSE(has_control(result.detail));
  bench.prober.reset();
  CHECK(eventually([&] { return server.live == 0; }));  // no connection is left open
  return result;
}

}  // namespace

TEST_CASE("probes: tcp passes if the port is open") {
  Server server(nullptr);
  Bench bench;
  CHECK(bench.first_of(probe(ProbeKind::tcp, server.port)).outcome == kPassed);
  REQUIRE(eventually([&] { return server.served >= 5; }));
  CHECK(bench.sink.checked(vm(1)).size() == 1);
}

TEST_CASE("probes: tcp closes its connections") {
  Server server([](int fd) { wait_for_close(fd); });
  Bench bench;
  CHECK(bench.first_of(probe(ProbeKind::tcp, server.port)).outcome == kPassed);
  REQUIRE(eventually([&] { return server.served >= 10; }));
  bench.prober->unwatch({vm(1)});
  CHECK(eventually([&] { return server.live == 0; }));
}

TEST_CASE("probes: tcp fails if the port is closed") {
  Bench bench;
  const auto result = bench.first_of(probe(ProbeKind::tcp, closed_port()));
  CHECK(result.outcome == kFailed);
  CHECK(contains(result.detail, "refused"));
}

TEST_CASE("probes: tcp fails if the connection times out") {
  // The kernel drops connection attempts while the listen queue is full.
  Listener listener(0);
  std::vector<Descriptor> clients;
  for (int i = 0; i < 4; ++i) {
    clients.emplace_back(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));
    ::connect(clients.back().get(), listener.any(), sizeof listener.address);
  }
  Bench bench;
  const auto result = bench.first_of(probe(ProbeKind::tcp, listener.port(), 200ms));
  CHECK(result.outcome == kFailed);
  CHECK(result.detail == "no response within 0.2 s");
}

TEST_CASE("probes: http requests the path and ignores proxies in the environment") {
  ::setenv("http_proxy", ("http://127.0.0.1:" + std::to_string(closed_port())).c_str(), 1);
  std::string request;
  const auto result = http([&](int fd) {
    const std::string got = receive_request(fd);
    if (request.empty()) request = got;
    send_text(fd, page("200 OK", "fine"));
  });
  ::unsetenv("http_proxy");
  CHECK(result.outcome == kPassed);
  CHECK(result.detail == "HTTP status 200");
  CHECK(contains(request, "GET /health?deep=1 HTTP/1.1\r\n"));
}

TEST_CASE("probes: http checks the status and the body") {
  CHECK(http(responds(page("200 OK", "state: up")), "state: up").outcome == kPassed);
  const auto lacks = http(responds(page("200 OK", "state: down")), "state: up");
  CHECK(lacks.outcome == kFailed);
  CHECK(contains(lacks.detail, "lacks"));
  const auto status = http(responds(page("500 Broken", "state: up")), "state: up");
  CHECK(status.outcome == kFailed);
  CHECK(status.detail == "HTTP status 500, expected 200");
  CHECK(http(responds(page("503 Busy", "")), "", 503).outcome == kPassed);
  CHECK(http(responds("HTTP/1.1 204 Empty\r\n\r\n"), "", 204).outcome == kPassed);
}

TEST_CASE("probes: http finds its text across packets") {
  const auto result = http(
      [](int fd) {
        receive_request(fd);
        send_text(fd, "HTTP/1.1 200 OK\r\n\r\n" + std::string(5000, 'x') + "stat");
        std::this_thread::sleep_for(50ms);
        send_text(fd, "e: up" + std::string(5000, 'x'));
      },
      "state: up");
  CHECK(result.outcome == kPassed);
}

TEST_CASE("probes: http follows no redirect") {
  const auto result = http([](int fd) {
    const std::string request = receive_request(fd);
    send_text(fd, contains(request, "/good") ? page("200 OK", "")
                                             : page("302 Found", "", "Location: /good\r\n"));
  });
  CHECK(result.outcome == kFailed);
  CHECK(result.detail == "HTTP status 302, expected 200");
}

TEST_CASE("probes: http times out if the response never begins or never ends") {
  const auto mute = http([](int fd) { wait_for_close(fd); }, "", 200, 200ms);
  CHECK(mute.outcome == kFailed);
  CHECK(mute.detail == "no response within 0.2 s");
  const auto dribbles = http(
      [](int fd) {
        receive_request(fd);
        send_text(fd, "HTTP/1.1 200 OK\r\n\r\n");
        while (send_text(fd, "x")) std::this_thread::sleep_for(10ms);
      },
      "state: up", 200, 300ms);
  CHECK(dribbles.detail == "no response within 0.3 s");
}

TEST_CASE("probes: http stops reading an endless body or endless headers") {
  const auto endless = [](const std::string& head, const std::string& more) {
    return [head, more](int fd) {
      receive_request(fd);
      bool listening = send_text(fd, head);
      while (listening) listening = send_text(fd, more);
    };
  };
  const std::string lines(4000, 'x');
  const auto pages = http(endless("HTTP/1.1 200 OK\r\n\r\n", lines), "state: up");
  CHECK(pages.outcome == kFailed);
  CHECK(contains(pages.detail, "lacks"));
  // If no text is expected, the status alone decides.
  CHECK(http(endless("HTTP/1.1 200 OK\r\n\r\n", lines)).outcome == kPassed);
  const auto headers = http(endless("HTTP/1.1 200 OK\r\n", "A: " + lines + "\r\n"));
  CHECK(headers.outcome == kFailed);
  CHECK(contains(headers.detail, "64 KiB"));
}

TEST_CASE("probes: a response that is not HTTP fails with a sanitized detail") {
  CHECK(http(responds("\x01\xff\x1b[31m garbage\r\n\r\n")).outcome == kFailed);
  CHECK(http(responds("")).outcome == kFailed);
  CHECK(http(responds("HTTP/1.1 \xff\xfe\r\n\r\n")).outcome == kFailed);
}

TEST_CASE("probes: a heartbeat passes as long as it changes") {
  std::atomic<int> beat{0};
  std::atomic<bool> beating{true};
  Server server([&](int fd) {
    if (beating) ++beat;
    send_text(fd, "beat " + std::to_string(beat) + "\nand more");
    wait_for_close(fd);
  });
  Bench bench;
  CHECK(bench.first_of(probe(ProbeKind::heartbeat, server.port)).outcome == kPassed);
  REQUIRE(eventually([&] { return beat >= 10; }));
  CHECK(bench.sink.checked(vm(1)).size() == 1);
  beating = false;
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).size() >= 3; }));
  const auto stuck = bench.sink.checked(vm(1))[1];
  CHECK(stuck.outcome == kFailed);
  CHECK(contains(stuck.detail, "\"beat " + std::to_string(beat) + "\""));
  beating = true;
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).back().outcome == kPassed; }));
  bench.prober->unwatch({vm(1)});
  CHECK(eventually([&] { return server.live == 0; }));  // no connection is left open
}

TEST_CASE("probes: if the first heartbeat does not pass, a stuck one never does") {
  Server stuck([](int fd) { send_text(fd, "beat\n"); });
  Bench bench;
  auto options = quick();
  options.first_heartbeat_passes = false;
  bench.start(options);
  CHECK(bench.first_of(probe(ProbeKind::heartbeat, stuck.port)).outcome == kFailed);
}

TEST_CASE("probes: a heartbeat ends with its line, its connection or 256 bytes") {
  Server endless([](int fd) {
    while (send_text(fd, std::string(1000, '\xff'))) {
    }
  });
  Bench bench;
  CHECK(bench.first_of(probe(ProbeKind::heartbeat, endless.port)).outcome == kPassed);
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).size() >= 2; }));
  const auto stuck = bench.sink.checked(vm(1))[1];
  CHECK(stuck.outcome == kFailed);
  CHECK(stuck.detail.size() <= 200);
  CHECK(is_utf8(stuck.detail));
}

TEST_CASE("probes: a heartbeat fails if the server sends nothing") {
  Server mute([](int fd) { wait_for_close(fd); });
  Server rude(sends(""));
  Server terse(sends("7"));
  Bench bench;
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::heartbeat, mute.port, 200ms)}));
  bench.prober->watch(watch_request(vm(2), 1, {probe(ProbeKind::heartbeat, rude.port)}));
  bench.prober->watch(watch_request(vm(3), 1, {probe(ProbeKind::heartbeat, terse.port)}));
  CHECK(bench.sink.first(vm(1)).detail == "no response within 0.2 s");
  CHECK(bench.sink.first(vm(2)).detail == "the connection was closed without a heartbeat");
  CHECK(bench.sink.first(vm(3)).outcome == kPassed);
}

TEST_CASE("probes: the address is queried once, and again after a failure") {
  Server server(nullptr);
  std::string address = "127.0.0.1";
  Bench bench;
  bench.agent.on_addresses = [&address](VmId) {
    return std::vector<std::string>{address, "192.0.2.1"};
  };
  bench.start();
  Probe other = probe(ProbeKind::tcp, server.port);
  other.name = "q";
  bench.prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::tcp, server.port), other}, ""));
  CHECK(bench.sink.outcomes(vm(1), 2) == std::vector<CheckOutcome>{kPassed, kPassed});
  REQUIRE(eventually([&] { return server.served >= 10; }));
  CHECK(bench.agent.lookups == 1);
  // 127.0.0.2 is also local, but the server does not listen on it.
  bench.agent.change([&](FakeAgent&) { address = "127.0.0.2"; });
  bench.prober->watch(watch_request(vm(1), 2, {probe(ProbeKind::tcp, server.port)}, ""));
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).size() >= 5; }));
  CHECK(bench.sink.checked(vm(1))[3].outcome == kFailed);
  bench.agent.change([&](FakeAgent&) { address = "127.0.0.1"; });
  CHECK(eventually([&] { return bench.sink.checked(vm(1)).back().outcome == kPassed; }));
  CHECK(bench.agent.lookups >= 4);
}

TEST_CASE("probes: a network check fails if the guest has no known address") {
  Bench bench;
  bench.agent.on_addresses = [](VmId of) -> libvirt::AgentReply<std::vector<std::string>> {
    if (of == vm(1)) return std::vector<std::string>{};
    if (of == vm(2)) return unresponsive();
    return frozen();
  };
  bench.start();
  for (unsigned i = 1; i <= 3; ++i) {
    bench.prober->watch(watch_request(vm(i), 1, {probe(ProbeKind::tcp, closed_port())}, ""));
  }
  CHECK(bench.sink.first(vm(1)).outcome == kFailed);
  CHECK(contains(bench.sink.first(vm(1)).detail, "no address"));
  CHECK(bench.sink.first(vm(1)).lacks_agent);
  CHECK(bench.sink.first(vm(2)).outcome == kFailed);
  CHECK(bench.sink.first(vm(2)).lacks_agent);
  CHECK(contains(bench.sink.first(vm(2)).detail, "no address"));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 3; }));
  CHECK(bench.sink.checked(vm(3)).empty());
}

TEST_CASE("probes: failures are not reported while the guest's file systems are frozen") {
  Bench bench;
  bool is_frozen = true;
  const bool is_changing = GENERATE(false, true);  // the freeze or the thaw has not returned yet
  bench.agent.on_command = [&](VmId,
                               const nlohmann::json& sent) -> libvirt::AgentReply<std::string> {
    REQUIRE(sent.at("execute") == "guest-fsfreeze-status");
    if (is_frozen && is_changing) return frozen();
    return std::string(is_frozen ? R"({"return":"frozen"})" : R"({"return":"thawed"})");
  };
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::tcp, closed_port())}));
  // The first failures are reported, because the freeze is not known yet.
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 5; }));
  const std::size_t result = bench.sink.checked(vm(1)).size();
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 10; }));
  CHECK(bench.sink.checked(vm(1)).size() == result);
  bench.agent.change([&](FakeAgent&) { is_frozen = false; });
  CHECK(eventually([&] { return bench.sink.checked(vm(1)).size() > result; }));
}

TEST_CASE("probes: a host name that this node cannot resolve is unknown") {
  Bench bench;
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::tcp, 80)}, "nowhere.invalid"));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 2; }, 60s));
  CHECK(bench.sink.first(vm(1)).outcome == CheckOutcome::unknown);
}

}  // namespace network_probes_test
