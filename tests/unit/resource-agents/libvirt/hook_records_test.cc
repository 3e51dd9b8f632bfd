#include <fstream>

#include "resource-agents/libvirt/hook/records.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace hook_records_test {

using namespace clusterd;
using namespace clusterd::hook;

namespace {

const VmId kVm{*Uuid::parse("11111111-2222-3333-4444-555555555555")};

struct HookedHost {
  test::TemporaryFolder folder;
  libvirt::HookRecords records{folder.path};
  libvirt::DepartureRecords departures{folder.path, folder.path + "/run"};
  FilePresence protection = FilePresence::present;
  std::string state = "state='running' reason='booted'";

  Status call(const std::string& operation, const std::string& job, const std::string& more = "") {
    std::ofstream(folder.path + "/g.xml") << "<domstatus " << state << ">" << job << "</domstatus>";
    const std::string xml = "<domain><uuid>" + kVm.str() + "</uuid>" + more + "</domain>";
    const GuardFiles files{[this](const Uuid&) { return protection; }, {}, {}};
    return update_records({"g", operation, "end", xml}, files, records, departures,
                          {folder.path, folder.path, folder.path});
  }
  [[nodiscard]] bool departed() const { return departures.all().value().contains(kVm); }
};

}  // namespace

TEST_CASE("hook records: only another program's outgoing migration is a departure") {
  const auto [job, external] = GENERATE(table<std::string, bool>({
      {"", false},
      {"<job async='migration out' phase='confirm3' flags='0x101'/>", true},  // virsh --live
      {"<job async='migration out' phase='confirm3'/>", true},
      {"<job async='migration out' phase='confirm3' flags='0x1023'/>", false},  // clusterd
      {"<job async='migration out' phase='confirm3' flags='0x13023'/>", false},
      {"<job async='migration out' phase='confirm3' flags='0x33023'/>", false},  // parallel
      {"<job async='migration out' phase='confirm3' flags='0x1022'/>", false},   // emulated guest
      {"<job async='migration out' phase='confirm3' flags='0x102'/>", true},     // virsh --p2p
      {"<job async='migration out' phase='confirm3' flags='0x9023'/>", true},    // with post-copy
      {"<job async='migration in' phase='prepare' flags='0x1'/>", false},
      {"<job async='dump' flags='0x0'/>", false},
      {"<job async='not invented yet' flags='0x1023'/>", true},
  }));
  CAPTURE(job);
  HookedHost host;
  REQUIRE(host.call("stopped", job).ok());
  CHECK(host.departed() == external);
  REQUIRE(host.call("prepare", "").ok());
  CHECK_FALSE(host.departed());
}

TEST_CASE("hook records: a source that libvirt left paused without a job is a departure") {
  const auto [job, external] = GENERATE(table<std::string, bool>({
      {"", true},
      {"<job type='destroy' async='none'/>", true},
      {"<job async='migration out' phase='confirm3' flags='0x1023'/>", false},  // clusterd
      {"<job async='migration in' phase='finish3'/>", false},
  }));
  CAPTURE(job);
  HookedHost host;
  host.state = "state='paused' reason='migration'";
  REQUIRE(host.call("stopped", job).ok());
  CHECK(host.departed() == external);
}

TEST_CASE("hook records: a save is a departure unless QEMU has ended before it was complete") {
  const auto [log, complete] = GENERATE(table<std::string, bool>({
      {"1: starting up x\n2: shutting down, reason=saved\nterminating on signal 15\n", true},
      {"1: starting up x\n2: shutting down, reason=destroyed\n", false},
      {"1: shutting down, reason=saved\n2: starting up x\n3: shutting down, reason=crashed\n",
       false},
      {"1: shutting down, reason=crashed\n2: starting up x\n", true},  // the disk was full
      {"", true},
  }));
  CAPTURE(log);
  HookedHost host;
  std::ofstream(host.folder.path + "/g.log") << log;
  REQUIRE(host.call("stopped", "<job async='save' flags='0x0'/>").ok());
  CHECK(host.departed() == complete);
  REQUIRE(host.call("prepare", "").ok());
  CHECK_FALSE(host.departed());
}

TEST_CASE("hook records: only the record of a managed save ends with the boot") {
  const bool managed = GENERATE(false, true);
  HookedHost host;
  if (managed) std::ofstream(host.folder.path + "/g.save") << "memory";
  REQUIRE(host.call("stopped", "<job async='save' flags='0x0'/>").ok());
  CHECK(host.departed());
  const libvirt::DepartureRecords rebooted(host.folder.path, host.folder.path + "/next-run");
  CHECK(rebooted.all().value().empty() == managed);
}

TEST_CASE("hook records: a domain outside the cluster leaves no departure record") {
  HookedHost host;
  host.protection = FilePresence::absent;
  REQUIRE(host.call("stopped", "<job async='migration out' flags='0x1'/>").ok());
  CHECK_FALSE(host.departed());
}

TEST_CASE("hook records: a damaged status file is an error") {
  CHECK_FALSE(HookedHost().call("stopped", "<job").ok());
}

TEST_CASE("hook records: the user of a DAC label is recorded by number or by name") {
  HookedHost host;
  for (const std::string label : {"+4242:+1", "daemon:daemon", "no-such-user:x"}) {
    const std::string xml = "<seclabel model='dac'><label>" + label + "</label></seclabel>";
    REQUIRE(host.call("reconnect", "", xml).ok());
  }
  CHECK(host.records.qemu_users().value() == std::set<uid_t>{4242, 1});
}

TEST_CASE("QEMU's users: they are unknown unless every DAC base label can be resolved") {
  const auto users = [](const std::string& model, const std::string& label) {
    return libvirt::default_qemu_users("<capabilities><host><secmodel><model>" + model +
                                       "</model><baselabel type='kvm'>" + label +
                                       "</baselabel></secmodel></host></capabilities>");
  };
  CHECK(users("dac", "+64055:+64055") == std::set<uid_t>{64055});
  CHECK_FALSE(users("dac", "+:+"));
  CHECK_FALSE(users("selinux", "+1:+1"));
}

}  // namespace hook_records_test
