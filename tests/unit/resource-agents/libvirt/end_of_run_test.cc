#include "resource-agents/libvirt/hook/end_of_run.h"

#include <fstream>

#include "resource-agents/libvirt/inventory/observe.h"
#include "resource-agents/libvirt/inventory/observe_devices.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace end_of_run_test {

using namespace clusterd;
using namespace clusterd::hook;

namespace {

const VmId kVm{*Uuid::parse("11111111-2222-3333-4444-555555555555")};
const std::string kDomain = "<domain><uuid>" + kVm.str() +
                            "</uuid><devices><disk type='file'><source file='/san/top'/>"
                            "<target dev='vda'/></disk></devices></domain>";
const std::string kRunning = "<domstatus state='running' reason='booted'>";
const std::string kReverting = kRunning + "<job type='none' async='start'/>";

struct StoppingHost {
  test::TemporaryFolder folder;
  libvirt::SavedDomains saved{folder.path};
  libvirt::RevertPermits reverts{folder.path};
  GuardFiles files{[](const Uuid&) { return FilePresence::present; },
                   [](const Uuid&) { return std::optional<OpId>(); },
                   {},
                   [this](const Uuid&) {
                     return reverts.all().value().empty() ? FilePresence::absent
                                                          : FilePresence::present;
                   }};

  // `status` is the beginning of libvirt's status file, or empty if there is none.
  void call(const std::string& operation, const std::string& status) {
    const std::string path = folder.path + "/g.xml";
    std::filesystem::remove(path);
    if (!status.empty()) std::ofstream(path) << status << kDomain << "</domstatus>";
    REQUIRE(
        record_end_of_run({"g", operation, "", kDomain}, files, saved, reverts, folder.path).ok());
  }
  bool allows(const char* operation) {
    return decide({"g", operation, "begin", kDomain}, files).allowed;
  }
  std::optional<ObservedDevices> devices() {
    return libvirt::saved_devices(folder.path, kVm).value();
  }
};

}  // namespace

TEST_CASE_METHOD(StoppingHost, "end of a run: the hook's devices replace those of the daemon") {
  REQUIRE(libvirt::keep_devices(folder.path, {kVm, RunningDevices{}}).ok());
  CHECK(devices().value().devices.empty());
  call("stopped", kRunning);
  REQUIRE(libvirt::keep_devices(folder.path, {kVm}).ok());
  CHECK(devices().value().devices.at("disk/vda").signature.source == "/san/top");
  CHECK_FALSE(allows("prepare"));
  call("prepare", "");
  CHECK_FALSE(devices());
}

TEST_CASE_METHOD(StoppingHost, "end of a run: a failed start saves and permits nothing") {
  const bool is_revert = GENERATE(false, true);
  call("stopped", is_revert ? kReverting : kRunning);
  call("prepare", "");
  call("stopped",
       GENERATE("", "<domstatus state='paused' reason='starting up'><job async='start'/>"));
  CHECK(devices().has_value() == is_revert);  // those of the guest that the revert has stopped
  CHECK_FALSE(allows("prepare"));
}

TEST_CASE_METHOD(StoppingHost, "end of a run: a completed revert discards the earlier devices") {
  call("stopped", kReverting);
  call("prepare", "");
  call("started", "");
  CHECK_FALSE(devices());
}

TEST_CASE_METHOD(StoppingHost, "end of a run: a damaged file is an error and not an absence") {
  REQUIRE(saved.save(kVm, libvirt::SavedBy::hook, "<dom").ok());
  CHECK_FALSE(libvirt::saved_devices(folder.path, kVm).ok());
}

TEST_CASE_METHOD(StoppingHost, "end of a run: a revert may restart QEMU until an absence is seen") {
  call("stopped", kReverting);
  CHECK((allows("prepare") && allows("start")));
  CHECK_FALSE((allows("migrate") || allows("restore")));

  libvirt::CallCounter calls;
  libvirt::Session session("test:///default", calls, folder.path, folder.path);
  REQUIRE(session.ensure(libvirt::Clock::now() + std::chrono::seconds(30)).ok());
  const libvirt::AgentCache agents;
  if (GENERATE(false, true)) {
    CHECK(libvirt::list_domains(session, agents, {{1, {kVm}}, {}, "test"}).reply.ok);
  } else {
    CHECK(libvirt::observe_vm(session, agents, kVm).value().observation.state ==
          DomainState::absent);
  }
  CHECK_FALSE(allows("prepare"));
}

TEST_CASE_METHOD(StoppingHost, "end of a run: only a guest's own shutdown is reported as one") {
  const std::string start = "TIME: starting up libvirt version: 9.0.0\n";
  const std::string by_libvirtd = "TIME qemu: terminating on signal 15 from pid 70 (libvirtd)\n";
  const std::string by_other = "TIME qemu: terminating on signal 15 from pid 701 (bash)\n";
  const std::string shutdown = "TIME: shutting down, reason=shutdown\n";
  libvirt::CallCounter calls;
  libvirt::Session session("test:///default", calls, folder.path, folder.path);
  REQUIRE(session.ensure(libvirt::Clock::now() + std::chrono::seconds(30)).ok());
  const libvirt::AgentCache agents;
  const auto cause_after = [&](const char* operation, const std::string& log) {
    std::ofstream(folder.path + "/g.log", std::ios::app) << log;
    REQUIRE(record_guest_shutdown({"g", operation, "", kDomain}, files,
                                  libvirt::GuestShutdowns(folder.path), folder.path, 70)
                .ok());
    return libvirt::observe_vm(session, agents, kVm).value().observation.cause;
  };
  CHECK(cause_after("stopped", shutdown) == StopCause::none);
  CHECK(cause_after("stopped", start + by_libvirtd + shutdown) == StopCause::guest_shutdown);
  const auto listing = libvirt::list_domains(session, agents, {{1, {kVm}}, {}, "test"});
  CHECK(listing.reply.domains.at(0).cause == StopCause::guest_shutdown);
  CHECK(cause_after("prepare", "") == StopCause::none);
  CHECK(cause_after("stopped", start + by_other + shutdown) == StopCause::none);
  CHECK(cause_after("stopped", start + shutdown) == StopCause::guest_shutdown);
  CHECK(cause_after("stopped", start + by_libvirtd + "TIME: shutting down, reason=destroyed\n") ==
        StopCause::none);
}

TEST_CASE("end of a run: a domain that ends during a query has no devices") {
  libvirt::CallCounter calls;
  libvirt::Session session("test:///default", calls);
  REQUIRE(session.ensure(libvirt::Clock::now() + std::chrono::seconds(30)).ok());
  const char* const xml =
      "<domain type='test'><name>ends</name><memory>8192</memory><os><type>hvm</type></os>"
      "</domain>";
  const libvirt::Domain ended(virDomainCreateXML(session.connection(), xml, 0));
  REQUIRE(virDomainDestroy(ended.get()) == 0);
  const auto devices = libvirt::active_devices(session, ended.get());
  REQUIRE(devices.ok());
  CHECK_FALSE(devices.value().has_value());
}

}  // namespace end_of_run_test
