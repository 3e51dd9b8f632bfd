// Tests the adapter with libvirt's test driver, which supports queries, starts, stops and lifecycle
// events. tests/integration covers blocked calls, the hook and guest agents.
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"

#include <libvirt/libvirt.h>

#include <condition_variable>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <fstream>
#include <future>
#include <mutex>
#include <thread>

#include "clusterd/ports/sink.h"
#include "resource-agents/block/handover/bitmap_carrier.h"
#include "resource-agents/libvirt/connection/event_connection.h"
#include "resource-agents/libvirt/inventory/observe.h"
#include "resource-agents/libvirt/operations/migration.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace libvirt_hypervisor_test {

using namespace clusterd;
using namespace clusterd::libvirt;
using namespace std::chrono_literals;

namespace {

class EventQueue final : public Sink<HypervisorEvent> {
 public:
  // Waits for the next event of this type that `wanted` accepts; drops the ones before it.
  template <class T>
  std::optional<T> next(const std::function<bool(const T&)>& wanted = [](const T&) {
    return true;
  }) {
    std::unique_lock lock(mutex_);
    const auto limit = std::chrono::steady_clock::now() + 10s;
    for (;;) {
      while (!events_.empty()) {
        const HypervisorEvent event = std::move(events_.front());
        events_.pop_front();
        const auto* found = std::get_if<T>(&event);
        if (found != nullptr && wanted(*found)) return *found;
      }
      if (changed_.wait_until(lock, limit) == std::cv_status::timeout) return std::nullopt;
    }
  }

 private:
  void on_posted(HypervisorEvent event) override {
    const std::lock_guard lock(mutex_);
    events_.push_back(std::move(event));
    changed_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<HypervisorEvent> events_;
};

struct Node {
  test::TemporaryFolder folder;
  const std::string& directory = folder.path;
  EventQueue events;
  libvirt::CallCounter called;
  libvirt::CallCounter returned;
  std::shared_ptr<block::BitmapCarrier> carrier = std::make_shared<block::BitmapCarrier>();
  std::unique_ptr<LibvirtHypervisor> hypervisor;

  explicit Node(const std::string& uri = "test:///default", Duration timeout = 5000ms,
                const std::string& hook = "") {
    LibvirtOptions options;
    options.uri = uri;
    options.run_dir = directory + "/run";
    options.state_dir = directory + "/state";
    options.hook = hook;
    options.change_carrier = carrier;
    options.query_timeout = timeout;
    options.list_timeout = timeout;
    options.called = [this](const char* function) { called.count(function); };
    options.returned = [this](const char* function, double seconds, bool failed) {
      if (seconds >= 0 && !failed) returned.count(function);
    };
    hypervisor = std::make_unique<LibvirtHypervisor>(options, events);
    const auto link = events.next<HypervisorConnection>();
    REQUIRE(link);
    CHECK(link->up == (uri == "test:///default"));
  }
  ~Node() { hypervisor.reset(); }
  std::optional<VmOperationEnded> ended() { return events.next<VmOperationEnded>(); }
  std::optional<DomainQueried> query(VmId vm) {
    hypervisor->query({vm, 77});
    return events.next<DomainQueried>();
  }
};

VmId vm(std::uint8_t n) {
  VmId id;
  id.uuid.bytes = {0x5e, 0xed, 0, 0, 0, 0, 0x40, 0, 0x80, 0, 0, 0, 0, 0, 0, n};
  return id;
}
OpId op(std::uint64_t index) {
  return {Epoch(2), LogIndex(index)};
}

DispatchStart start_request(VmId id, std::uint64_t index) {
  const std::string name = "vm" + id.str();
  return {op(index),
          id,
          name,
          Generation(1),
          "<domain type='test'><name>" + name +
              "</name><memory>8192</memory>"
              "<os><type>hvm</type></os></domain>",
          5000ms};
}

}  // namespace

TEST_CASE("libvirt: a change record counts only if no I/O error can have been missed") {
  Node node;
  // A carrier without a runner takes the record from the operation.
  const auto keeps_record = [&](const std::function<void()>& meanwhile) {
    const auto perform = [&] {
      meanwhile();
      node.carrier->on_domain_stopped(vm(1), StopCause::migrated);
      return VmOperationEnded{.outcome = Outcome::done, .changed_blocks = {{"vda", {}}}};
    };
    const DispatchMigration request{.vm = vm(1), .records_changes = true};
    return !node.carrier->around(request, perform).changed_blocks.empty();
  };
  CHECK(keeps_record([&] { node.carrier->on_io_error(vm(2)); }));
  CHECK(keeps_record([&] { node.carrier->on_event_connection(true); }));  // `up` is repeated
  CHECK_FALSE(keeps_record([&] {
    node.carrier->on_event_connection(false);
    node.carrier->on_event_connection(true);
  }));
  CHECK(keeps_record([] {}));
  CHECK_FALSE(keeps_record([&] { node.hypervisor.reset(); }));  // closes the event connection
  CHECK_FALSE(keeps_record([&] { node.carrier->on_event_connection(true); }));
}

TEST_CASE("libvirt: a started domain is running with its operation, and absent after a stop") {
  Node node;
  node.hypervisor->start(start_request(vm(1), 10));
  const auto started = node.ended();
  REQUIRE(started);
  CHECK(started->outcome == Outcome::done);
  CHECK(started->op == op(10));
  CHECK(started->state == DomainState::running);
  // The grant is removed once the domain runs, so that it cannot allow another start.
  CHECK_FALSE(std::filesystem::exists(node.directory + "/run/grants/" + vm(1).str()));
  const auto seen = node.query(vm(1));
  REQUIRE((seen && seen->found));
  CHECK(seen->query_id == 77);
  CHECK(seen->found->state == DomainState::running);
  CHECK(seen->found->started_by == op(10));
  CHECK_FALSE(seen->found->agent);
  node.hypervisor->stop({op(11), vm(1), 3000ms, 3000ms});
  const auto stopped = node.ended();
  REQUIRE(stopped);
  CHECK(stopped->outcome == Outcome::done);
  CHECK(stopped->state == DomainState::absent);
  const auto gone = node.query(vm(1));
  REQUIRE((gone && gone->found));
  CHECK(gone->found->state == DomainState::absent);
}

TEST_CASE("libvirt: a running VM is announced although its start has ended as unknown") {
  Node node;
  node.hypervisor->start(start_request(vm(77), 10));  // it has no interface to announce
  REQUIRE(node.ended().value().outcome == Outcome::done);
  // The next grant can be neither written nor removed.
  std::filesystem::create_directories(node.directory + "/run/grants/" + vm(77).str() + "/x");
  auto request = start_request(vm(77), 11);
  request.xml = "<domain type='test'><name>" + request.name +
                "</name><devices><interface type='user'/></devices></domain>";
  node.hypervisor->start(request);
  CHECK(node.ended().value().outcome == Outcome::unknown);
  const auto sent = [&] { return node.called.snapshot().contains("virDomainQemuMonitorCommand"); };
  for (int round = 0; round < 500 && !sent(); ++round) std::this_thread::sleep_for(10ms);
  CHECK(sent());
  node.hypervisor->stop({op(12), vm(77), 0ms, 3000ms});
  CHECK(node.ended());
}

TEST_CASE("libvirt: lifecycle events become DomainChanged with the cause") {
  Node node;
  node.hypervisor->start(start_request(vm(2), 10));
  REQUIRE(node.events.next<DomainChanged>([](const auto& e) { return e.vm == vm(2); }));
  node.hypervisor->stop({op(11), vm(2), 0ms, 3000ms});
  const auto stopped = node.events.next<DomainChanged>(
      [](const auto& e) { return e.vm == vm(2) && e.cause != StopCause::none; });
  REQUIRE(stopped);
  CHECK(stopped->cause == StopCause::destroyed);
}

TEST_CASE("libvirt: a start that libvirt rejects fails without effect") {
  Node node;
  auto request = start_request(vm(3), 10);
  request.xml = "<domain type='nonsense'/>";
  node.hypervisor->start(request);
  const auto rejected = node.ended();
  REQUIRE(rejected);
  CHECK(rejected->outcome == Outcome::failed_without_effect);
  CHECK(rejected->start_error == StartError::unsupported);  // VIR_ERR_CONFIG_UNSUPPORTED
  CHECK_FALSE(rejected->detail.empty());
  CHECK_FALSE(std::filesystem::exists(node.directory + "/run/grants/" + vm(3).str()));
}

TEST_CASE("libvirt: starting a running domain succeeds") {
  Node node;
  node.hypervisor->start(start_request(vm(4), 10));
  REQUIRE(node.ended());
  node.hypervisor->start(start_request(vm(4), 11));
  const auto again = node.ended();
  REQUIRE(again);
  CHECK(again->outcome == Outcome::done);
  const auto seen = node.query(vm(4));
  REQUIRE((seen && seen->found));
  CHECK(seen->found->started_by == op(10));
}

TEST_CASE("libvirt: stopping an absent domain succeeds") {
  Node node;
  node.hypervisor->stop({op(10), vm(5), 1000ms, 1000ms});
  const auto ended = node.ended();
  REQUIRE(ended);
  CHECK(ended->outcome == Outcome::done);
}

TEST_CASE("libvirt: a start fails if its operation was revoked before the request arrived") {
  Node node;
  node.hypervisor->revoke_and_query({op(10), vm(6), 5});
  const auto queried = node.events.next<DomainQueried>();
  REQUIRE((queried && queried->found));
  CHECK(queried->query_id == 5);
  CHECK(queried->found->state == DomainState::absent);
  node.hypervisor->start(start_request(vm(6), 10));
  const auto ended = node.ended();
  REQUIRE(ended);
  CHECK(ended->outcome == Outcome::failed_without_effect);
}

TEST_CASE("libvirt: a listing has the known and protected active domains and the host facts") {
  Node node;
  node.hypervisor->start(start_request(vm(7), 10));
  REQUIRE(node.ended());
  node.hypervisor->start(start_request(vm(8), 11));
  REQUIRE(node.ended());
  node.hypervisor->protect(vm(7));
  CHECK(node.hypervisor->protected_vms() == std::set<VmId>{vm(7)});
  node.hypervisor->list({3, {vm(8), vm(9)}});
  const auto listed = node.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK(listed->ok);
  CHECK(listed->query_id == 3);
  REQUIRE(listed->domains.size() == 2);
  CHECK(listed->domains[0].vm == vm(7));
  CHECK(listed->domains[1].vm == vm(8));
  CHECK(listed->facts.total.vcpus == 16);  // fixed in the test driver
  CHECK(listed->facts.total.memory == 3145728ULL * 1024);
  CHECK(listed->facts.problem.empty());
}

TEST_CASE("libvirt: a new VM is found absent only after the hook guards it (R23)") {
  Node node;
  const bool writable = GENERATE(true, false);
  const std::string files = node.directory + "/state/protected";
  std::filesystem::create_directories(node.directory + "/state");
  if (!writable) std::ofstream(files) << "not a directory";
  node.hypervisor->protect(vm(7));
  SECTION("by a query") {
    const auto queried = node.query(vm(7));
    REQUIRE(queried);
    CHECK(queried->found.has_value() == writable);
  }
  SECTION("by a listing") {
    node.hypervisor->list({3, {vm(7)}});
    const auto listed = node.events.next<DomainsListed>();
    REQUIRE(listed);
    CHECK(listed->ok == writable);
  }
  CHECK(std::filesystem::exists(files + "/" + vm(7).str()) == writable);
}

// The test driver has one predefined running domain.
TEST_CASE("libvirt: an undeclared domain is reported with its name and size") {
  Node node;
  node.hypervisor->list({3, {}});
  const auto listed = node.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK(listed->domains.empty());
  REQUIRE(listed->facts.undeclared.size() == 1);
  const auto& [id, domain] = *listed->facts.undeclared.begin();
  CHECK(domain == UndeclaredDomain{"test", {8ULL << 30, 2}, ""});
  node.hypervisor->query({id, 4, true});
  auto seen = node.events.next<DomainQueried>();
  REQUIRE((seen && seen->found));
  CHECK(seen->found->undeclared == domain);
  node.hypervisor->list({5, {id}});
  const auto known = node.events.next<DomainsListed>();
  REQUIRE(known);
  CHECK(known->facts.undeclared.empty());
}

TEST_CASE("libvirt: describe returns the XML of a running domain") {
  Node node;
  const auto call = [&](const std::string& name) {
    std::promise<Result<std::string>> reply;
    auto future = reply.get_future();
    node.hypervisor->describe(name, [&](Result<std::string> xml) { reply.set_value(xml); });
    return future.get();
  };
  const auto xml = call("test");
  REQUIRE(xml.ok());
  CHECK(xml.value().find("<name>test</name>") != std::string::npos);
  CHECK(xml.value().find("<uuid>") != std::string::npos);
  CHECK_FALSE(call("missing").ok());
}

TEST_CASE("libvirt: a persistent definition is listed, and is not a problem of the node") {
  Node node;
  const std::unique_ptr<virConnect, int (*)(virConnectPtr)> connection(
      virConnectOpen("test:///default"), virConnectClose);
  const auto xml = "<domain type='test'><name>old</name><uuid>" + vm(9).str() +
                   "</uuid><memory>8192</memory><os><type>hvm</type></os></domain>";
  const auto domain = virDomainDefineXML(connection.get(), xml.c_str());
  REQUIRE(domain != nullptr);
  virDomainSetAutostart(domain, 1);
  node.hypervisor->list({4, {vm(9)}});
  const auto listed = node.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK(listed->ok);
  CHECK(listed->domains.empty());
  CHECK(listed->facts.problem.empty());
  CHECK(listed->defined.at("old") == vm(9));
  const auto seen = node.query(vm(9));
  REQUIRE((seen && seen->found));
  CHECK(seen->found->state == DomainState::absent);
  virDomainUndefine(domain);
  virDomainFree(domain);
}

TEST_CASE("libvirt: calls are counted by function, and an idle adapter makes none") {
  Node node;
  const auto before = node.hypervisor->calls();
  CHECK(before.at("virConnectOpen") == 1);
  REQUIRE(node.query(vm(10)));
  const auto after = node.hypervisor->calls();
  CHECK(after.at("virDomainLookupByUUID") == 1);
  CHECK(node.hypervisor->calls() == after);
  CHECK(node.called.snapshot() == after);
  // A lookup of a missing domain does not count as a failure.
  CHECK(node.returned.snapshot().at("virDomainLookupByUUID") == 1);
}

TEST_CASE("libvirt: a closed call counter runs no callbacks") {
  int callbacks = 0;
  libvirt::CallCounter calls([&](const char*) { ++callbacks; });
  calls.count("virConnectOpen");
  calls.close();
  calls.count("virConnectOpen");
  CHECK(callbacks == 1);
  CHECK(calls.snapshot().at("virConnectOpen") == 2);
}

TEST_CASE("libvirt: if libvirt is unreachable, every request ends as unknown in time") {
  Node node("qemu+unix:///system?socket=/nowhere/libvirt-sock", 200ms);
  const auto seen = node.query(vm(1));
  REQUIRE(seen);
  CHECK_FALSE(seen->found);
  node.hypervisor->list({9, {vm(1)}});
  const auto listed = node.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK_FALSE(listed->ok);
  CHECK_FALSE(listed->facts.problem.empty());
  auto request = start_request(vm(1), 10);
  request.timeout = 200ms;
  node.hypervisor->start(request);
  const auto ended = node.ended();
  REQUIRE(ended);
  CHECK(ended->outcome == Outcome::unknown);
  CHECK_FALSE(std::filesystem::exists(node.directory + "/run/grants/" + vm(1).str()));
}

TEST_CASE("libvirt: known domain states are converted, and others give no result") {
  using libvirt::domain_state;
  CHECK(domain_state(VIR_DOMAIN_RUNNING, 0) == DomainState::running);
  CHECK(domain_state(VIR_DOMAIN_BLOCKED, 0) == DomainState::running);
  CHECK(domain_state(VIR_DOMAIN_PAUSED, VIR_DOMAIN_PAUSED_USER) == DomainState::paused);
  CHECK(domain_state(VIR_DOMAIN_PAUSED, VIR_DOMAIN_PAUSED_IOERROR) == DomainState::paused_io_error);
  CHECK(domain_state(VIR_DOMAIN_PAUSED, VIR_DOMAIN_PAUSED_WATCHDOG) == DomainState::crashed);
  CHECK(domain_state(VIR_DOMAIN_PAUSED, VIR_DOMAIN_PAUSED_MIGRATION) ==
        DomainState::paused_incoming);
  CHECK(domain_state(VIR_DOMAIN_PAUSED, VIR_DOMAIN_PAUSED_STARTING_UP) ==
        DomainState::paused_incoming);
  CHECK(domain_state(VIR_DOMAIN_SHUTDOWN, 0) == DomainState::shutting_down);
  CHECK(domain_state(VIR_DOMAIN_SHUTOFF, 0) == DomainState::absent);
  CHECK(domain_state(VIR_DOMAIN_CRASHED, 0) == DomainState::crashed);
  CHECK_FALSE(domain_state(VIR_DOMAIN_NOSTATE, 0));
  CHECK_FALSE(domain_state(99, 0));
}

TEST_CASE("libvirt: the stop cause distinguishes shutdown, destroy, crash and failure") {
  using libvirt::stop_cause;
  const auto stopped = [](int detail, bool killed = false) {
    return stop_cause(VIR_DOMAIN_EVENT_STOPPED, detail, killed);
  };
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN) == StopCause::guest_shutdown);
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN, true) == StopCause::destroyed);
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_DESTROYED) == StopCause::destroyed);
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_CRASHED) == StopCause::crashed);
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_FAILED) == StopCause::failed);
  CHECK(stopped(VIR_DOMAIN_EVENT_STOPPED_MIGRATED) == StopCause::migrated);
  CHECK(stop_cause(VIR_DOMAIN_EVENT_CRASHED, VIR_DOMAIN_EVENT_CRASHED_PANICKED, false) ==
        StopCause::crashed);
  CHECK(stop_cause(VIR_DOMAIN_EVENT_CRASHED, VIR_DOMAIN_EVENT_CRASHED_CRASHLOADED, false) ==
        StopCause::none);
  CHECK(stop_cause(VIR_DOMAIN_EVENT_SUSPENDED, VIR_DOMAIN_EVENT_SUSPENDED_IOERROR, false) ==
        StopCause::none);
}

TEST_CASE("libvirt: a missing hook is reported as a node problem") {
  Node bare("test:///default", 5000ms, "/nowhere/hook");
  bare.hypervisor->list({5, {}});
  auto listed = bare.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK(listed->ok);
  CHECK(listed->facts.problem.find("/nowhere/hook") != std::string::npos);

  Node guarded("test:///default", 5000ms, "/bin/true");
  guarded.hypervisor->list({5, {}});
  listed = guarded.events.next<DomainsListed>();
  REQUIRE(listed);
  CHECK(listed->facts.problem.empty());
}

namespace {

template <class T>
std::optional<AgentReply<T>> reply_of(
    const std::function<void(GuestAgent::ReplyHandler<T>)>& call) {
  const auto promise = std::make_shared<std::promise<AgentReply<T>>>();
  auto future = promise->get_future();
  call([promise](AgentReply<T> reply) { promise->set_value(std::move(reply)); });
  if (future.wait_for(10s) != std::future_status::ready) return std::nullopt;
  return future.get();
}

template <class T>
bool failed_as(const std::optional<AgentReply<T>>& reply, AgentFailure::Kind kind) {
  REQUIRE(reply);
  const auto* failure = std::get_if<AgentFailure>(&*reply);
  if (failure != nullptr) INFO(failure->detail);
  return failure != nullptr && failure->kind == kind;
}

}  // namespace

// The test driver cannot set an agent timeout, so the adapter does not call the agent at all.
TEST_CASE("libvirt: every agent call gets one reply, even if the domain has no agent") {
  Node node;
  LibvirtHypervisor& agents = *node.hypervisor;
  node.hypervisor->start(start_request(vm(20), 40));
  REQUIRE(node.ended());
  const auto alive =
      reply_of<AgentAlive>([&](auto on_reply) { agents.ping(vm(20), 2000ms, on_reply); });
  CHECK(failed_as(alive, AgentFailure::Kind::not_sent));
  CHECK(node.hypervisor->calls().count("virDomainGetTime") == 0);
  CHECK(failed_as(reply_of<std::string>([&](auto on_reply) {
                    agents.command(vm(20), R"({"execute":"guest-ping"})", 2000ms, on_reply);
                  }),
                  AgentFailure::Kind::not_sent));
  const auto output =
      reply_of<GuestIoCounters>([&](auto on_reply) { agents.output(vm(20), on_reply); });
  REQUIRE(output);
  CHECK(node.hypervisor->calls().at("virDomainListGetStats") == 1);
  const auto gone =
      reply_of<AgentAlive>([&](auto on_reply) { agents.ping(vm(21), 2000ms, on_reply); });
  CHECK(failed_as(gone, AgentFailure::Kind::not_sent));
}

TEST_CASE("libvirt: if libvirt is unreachable, agent calls fail as not sent") {
  Node node("qemu+unix:///system?socket=/nowhere/libvirt-sock", 200ms);
  LibvirtHypervisor& agents = *node.hypervisor;
  using Kind = AgentFailure::Kind;
  CHECK(failed_as(reply_of<AgentAlive>([&](auto on_reply) { agents.ping(vm(1), 100ms, on_reply); }),
                  Kind::not_sent));
  CHECK(failed_as(reply_of<std::vector<std::string>>(
                      [&](auto on_reply) { agents.addresses(vm(1), 100ms, on_reply); }),
                  Kind::not_sent));
  CHECK(failed_as(reply_of<GuestIoCounters>([&](auto on_reply) { agents.output(vm(1), on_reply); }),
                  Kind::not_sent));
}

TEST_CASE("migration: only an emulated guest is paused for the whole copy") {
  const auto flags = [](const std::string& type) {
    return libvirt::migration_flags({},
                                    libvirt::read_domain_facts("<domain type='" + type + "'/>"));
  };
  CHECK((flags("qemu") & VIR_MIGRATE_LIVE) == 0U);
  CHECK(flags("kvm") == (flags("qemu") | VIR_MIGRATE_LIVE));
}

TEST_CASE("migration: the default uses parallel channels, and counts as clusterd's own") {
  const unsigned flags = libvirt::migration_flags({}, {});
  CHECK((flags & VIR_MIGRATE_PARALLEL) != 0U);
  CHECK(libvirt::are_own_migration_flags(flags));
}

TEST_CASE("migration: only a machine type of QEMU 9.0 or later gets several channels") {
  const auto channels = [](const std::string& machine) {
    return libvirt::memory_channels(
        libvirt::read_domain_facts("<domain><os><type machine='" + machine + "'/></os></domain>"));
  };
  for (const char* old : {"pc-q35-7.2", "pc-i440fx-8.2", "pc-q35-rhel9.4.0", "microvm", ""}) {
    CHECK(channels(old) == 1);
  }
  CHECK(channels("pc-q35-9.0") == 4);
  CHECK(channels("pc-q35-10.0") == 4);
}

TEST_CASE("libvirt: the error for a blocked migration names the job and how to abort it") {
  using Catch::Contains;
  using libvirt::disk_job_text;
  using libvirt::guest_job_text;
  CHECK_THAT(disk_job_text("web1", "vda", VIR_DOMAIN_BLOCK_JOB_TYPE_COPY),
             Contains("copy") && Contains("virsh blockjob web1 vda --abort"));
  // A backup can be aborted only for the whole domain.
  CHECK_THAT(disk_job_text("web1", "vdb", VIR_DOMAIN_BLOCK_JOB_TYPE_BACKUP),
             Contains("backup") && Contains("vdb") && Contains("virsh domjobabort web1"));
  CHECK_THAT(disk_job_text("web1", "vda", 99), Contains("a job") && Contains("vda"));
  CHECK_THAT(guest_job_text("web1", VIR_DOMAIN_JOB_OPERATION_DUMP),
             Contains("dump") && Contains("virsh domjobabort web1"));
  CHECK_THAT(guest_job_text("web1", 99), Contains("a job"));
}

TEST_CASE("libvirt: no migration is admitted before the hook has passed its check") {
  const AdmitMigration request{op(10), vm(1)};
  CHECK(Node().hypervisor->admit(request).ok());
  CHECK_FALSE(Node("test:///default", 5000ms, "/nonexistent/hook").hypervisor->admit(request).ok());
}

}  // namespace libvirt_hypervisor_test
