// Tests which agent-reported addresses are probed. The prober tests count real connections.
#include "resource-agents/probes/address_filter.h"

#include <ifaddrs.h>

#include "resource-agents/probes/socket_address.h"
#include "tests/support/catch.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace address_filter_test {

using namespace clusterd;
using namespace clusterd::probe_test;
using namespace clusterd::probes;

namespace {

using Reason = RejectedAddress::Reason;
using Hosts = std::set<std::string>;
using List = std::vector<std::string>;

struct Filter {
  explicit Filter(HostResolver::ReadLinks links = {}) : resolver(std::move(links), 10ms) {}

  // Returns nullopt if the address is accepted.
  std::optional<Reason> reason(const std::string& address, const List& networks = {}) {
    const AddressChoice choice = filter.choose({address}, networks);
    const auto* rejected = std::get_if<RejectedAddress>(&choice);
    return rejected != nullptr ? std::optional(rejected->reason) : std::nullopt;
  }

  HostResolver resolver;
  AddressFilter filter{resolver, false};
};

// A guest whose agent reports 127.0.0.1, where a server counts the connections.
struct ReportingGuest : Bench {
  ReportingGuest() {
    agent.on_addresses = [this](VmId) { return reported; };
  }
  void watch(const std::string& declared = "", const List& networks = {}) {
    WatchGuest request = watch_request(vm(1), 1, {probe(ProbeKind::tcp, server.port)}, declared);
    request.policy.networks = networks;
    prober->watch(request);
  }
  void wait_for_more_checks() {
    const auto before = counts().inconclusive;
    REQUIRE(eventually([&] { return counts().inconclusive >= before + 5; }));
  }
  ~ReportingGuest() { prober.reset(); }

  List reported{"127.0.0.1"};
  Server server{nullptr};
};

}  // namespace

TEST_CASE_METHOD(Filter, "address filter: special-purpose and invalid addresses are rejected") {
  for (const char* address :
       {"127.0.0.1", "127.8.9.1", "0.0.0.0", "169.254.169.254", "224.0.0.1", "255.255.255.255",
        "::", "::1", "fe80::1", "ff02::1", "::ffff:127.0.0.1", "::10.0.0.1", "64:ff9b::a00:1"}) {
    INFO(address);
    CHECK(reason(address) == Reason::special_purpose);
  }
  for (const char* address : {"", "localhost", "0177.0.0.1", "2130706433", "203.0.113.1@bmc"}) {
    INFO(address);
    CHECK(reason(address) == Reason::invalid);
  }
  CHECK_FALSE(reason("203.0.113.9"));
  CHECK_FALSE(reason("2001:db8::9"));
}

TEST_CASE_METHOD(Filter, "address filter: every address of this host is rejected") {
  ifaddrs* list = nullptr;
  REQUIRE(::getifaddrs(&list) == 0);
  for (const ifaddrs* entry = list; entry != nullptr; entry = entry->ifa_next) {
    if (const auto address = ip_address_of(entry->ifa_addr)) CHECK(reason(address->str()));
  }
  ::freeifaddrs(list);
}

TEST_CASE_METHOD(Filter, "address filter: nodes and fence devices are rejected in any spelling") {
  resolver.set({{"2001:DB8:0::1"}, {"203.0.113.1"}});
  CHECK(reason("2001:db8::1") == Reason::node);
  CHECK(reason("203.0.113.1", {"203.0.113.0/24"}) == Reason::fence_device);
  CHECK(reason("::ffff:cb00:7101") == Reason::fence_device);
  resolver.set({{}, {"0xcb.0.113.2"}});  // a fence agent accepts this form, too
  CHECK(reason("203.0.113.2"));
  CHECK(eventually([&] { return reason("203.0.113.2") == Reason::fence_device; }));
  CHECK_FALSE(reason("203.0.113.1"));
}

TEST_CASE_METHOD(Filter, "address filter: the first acceptable address is chosen") {
  resolver.set({{}, {"203.0.113.1"}});
  const List networks{"203.0.113.0/24", "2001:db8::/32"};
  CHECK(reason("198.51.100.1", networks) == Reason::outside_networks);
  const AddressChoice choice = filter.choose(
      {"203.0.113.1", "bmc", "198.51.100.1", "::ffff:203.0.113.7", "203.0.113.8"}, networks);
  CHECK(std::get<IpAddress>(choice).str() == "203.0.113.7");
}

TEST_CASE("address filter: no address is accepted until Corosync's links have been read") {
  const auto stage = std::make_shared<std::atomic<int>>(0);
  const auto reads = std::make_shared<std::atomic<int>>(0);
  Filter bench([stage, reads]() -> Result<Hosts> {
    ++*reads;
    if (*stage == 1) return Hosts{"203.0.113.1"};
    if (*stage == 3) return Hosts{"203.0.113.2"};
    return Error{"Corosync is down"};
  });
  const auto enter = [&](int next) {
    *stage = next;
    const int before = *reads;
    REQUIRE(eventually([&] { return *reads >= before + 2; }));
  };
  bench.resolver.set({});
  CHECK(bench.reason("203.0.113.2") == Reason::unverifiable);
  enter(0);
  CHECK(bench.reason("203.0.113.2") == Reason::unverifiable);
  for (const int next : {1, 2}) {  // the last result remains valid while Corosync is down
    enter(next);
    CHECK(bench.reason("203.0.113.1") == Reason::node);
    CHECK_FALSE(bench.reason("203.0.113.2"));
  }
  enter(3);
  CHECK(bench.reason("203.0.113.2") == Reason::node);
}

TEST_CASE_METHOD(ReportingGuest, "probes: a rejected address gets no connection and is unknown") {
  GuestProberOptions options = quick();
  ExcludeFromProbes excluded;
  List networks;
  SECTION("loopback") {
    options.allow_loopback = false;
  }
  SECTION("a node") {
    excluded.nodes = {"127.0.0.1"};
  }
  SECTION("a fence device declared by name") {
    excluded.fence_devices = {"localhost"};
  }
  SECTION("not on a network of the guest") {
    options.read_interfaces = [](VmId, const std::string&) {
      return std::vector<libvirt::GuestInterface>{{"52:54:00:00:00:01", "vnet0", "br0"}};
    };
  }
  SECTION("outside the declared networks") {
    networks = {"192.0.2.0/24"};
  }
  start(options);
  prober->exclude(excluded);
  watch("", networks);
  wait_for_more_checks();
  agent.change([](FakeAgent& fake) { fake.on_addresses = [](VmId) { return unresponsive(); }; });
  wait_for_more_checks();
  CHECK(contains(sink.first(vm(1)).detail, "127.0.0.1"));
  for (const auto& result : sink.checked(vm(1))) CHECK(result.outcome == CheckOutcome::unknown);
  CHECK(sink.checked(vm(1)).size() <= 2);  // an unchanged result is not reported again
  CHECK(server.served == 0);
}

TEST_CASE_METHOD(ReportingGuest, "probes: a declared address is always used") {
  start(GuestProberOptions{.late_after = 20s});
  prober->exclude({{"127.0.0.1"}, {"127.0.0.1"}});
  watch("127.0.0.1", {"192.0.2.0/24"});
  CHECK(sink.first(vm(1)).outcome == CheckOutcome::passed);
}

TEST_CASE_METHOD(ReportingGuest, "probes: a cached address is dropped when it becomes excluded") {
  start();
  watch();
  CHECK(sink.first(vm(1)).outcome == CheckOutcome::passed);
  prober->exclude({{}, {"127.0.0.1"}});
  wait_for_more_checks();
  CHECK(sink.checked(vm(1)).back().outcome == CheckOutcome::unknown);
  // The check resumes with the last reported address even if the agent has died in the meantime.
  agent.change([](FakeAgent& fake) { fake.on_addresses = [](VmId) { return unresponsive(); }; });
  prober->exclude({});
  CHECK(eventually([&] { return sink.checked(vm(1)).back().outcome == CheckOutcome::passed; }));
}

TEST_CASE_METHOD(ReportingGuest, "probes: a script never receives a rejected address") {
  start();
  prober->exclude({{}, {"127.0.0.1"}});
  Probe script = probe(ProbeKind::script);
  script.name = "script";
  script.command = {"/bin/sh", "-c", "test -n \"$CLUSTERD_ADDRESS\""};
  prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::tcp, server.port), script}, ""));
  const auto script_was = [&](CheckOutcome outcome) {
    const auto results = sink.checked(vm(1));
    return std::any_of(results.begin(), results.end(), [&](const GuestChecked& result) {
      return result.check == "script" && result.outcome == outcome;
    });
  };
  REQUIRE(eventually([&] { return script_was(CheckOutcome::unknown); }));
  CHECK_FALSE(script_was(CheckOutcome::passed));
  prober->exclude({});
  CHECK(eventually([&] { return script_was(CheckOutcome::passed); }));
}

TEST_CASE("probes: an HTTP redirect does not lead to a second connection") {
  Server target(nullptr);
  Server guest([port = target.port](int fd) {
    receive_request(fd);
    send_text(fd, "HTTP/1.1 302 Found\r\nContent-Length: 0\r\nLocation: http://127.0.0.1:" +
                      std::to_string(port) + "/\r\n\r\n");
  });
  Bench bench;
  CHECK(bench.first_of(probe(ProbeKind::http, guest.port)).outcome == CheckOutcome::failed);
  CHECK(target.served == 0);
}

}  // namespace address_filter_test
