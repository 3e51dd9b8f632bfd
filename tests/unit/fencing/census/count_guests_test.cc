// The census of a host, from files like those of the kernel and libvirt. The lab test
// absent_daemon.py counts real guests.
#include "fencing/census/count_guests.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "clusterd/os/descriptor.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::census::count_guests_test {
namespace {

const VmId kWeb{*Uuid::parse("0b1e7c52-6f0a-4c1d-9a55-2d8f3e4a7b01")};

struct Host {
  test::TemporaryFolder folder;
  HostPaths paths{folder.path + "/proc", folder.path + "/qemu", folder.path, folder.path,
                  folder.path};

  Host() {
    std::filesystem::create_directories(paths.domains);
    process("1", "systemd");
  }
  void process(const std::string& pid, const std::string& name, char state = 'S',
               unsigned flags = 0) const {
    std::filesystem::create_directories(paths.proc + "/" + pid);
    std::ofstream(paths.proc + "/" + pid + "/stat")
        << pid << " (" << name << ") " << state << " 1 7 7 0 -1 " << flags << " 0 0\n";
  }
  void domain(const std::string& state, const std::string& job = "", int pid = 70) const {
    std::ofstream(paths.domains + "/web.xml")
        << "<domstatus state='" << state << "' pid='" << pid << "'>" << job << "<domain><uuid>"
        << kWeb.str() << "</uuid></domain></domstatus>";
  }
  [[nodiscard]] Census census() const {
    const auto counted = count_guests(paths);
    REQUIRE(counted);
    return counted.value();
  }
};

TEST_CASE("census: the kernel's own files show whether a process exists") {
  Host host;
  host.paths.proc = "/proc";
  host.domain("paused", "", ::getpid());
  CHECK(host.census().paused == FlatSet<VmId>{kWeb});
  host.domain("paused", "", 0);
  CHECK(host.census().paused.empty());
}

TEST_CASE("census: a domain counts while it has a process whose guest has not crashed") {
  const Host host;
  host.domain("running");
  CHECK(host.census() == Census{});
  host.process("70", "a) Z (wrapper");
  CHECK(host.census() == Census{1});
  host.process("70", "qemu-system-x86");
  CHECK(host.census() == Census{1});
  host.domain("paused");
  CHECK(host.census() == Census{1, {kWeb}});
  host.domain("crashed");
  CHECK(host.census() == Census{});
}

TEST_CASE("census: an emulator counts although libvirt does not know it") {
  const Host host;
  host.process("2", "kvm", 'I', 0x00200040);
  host.process("3", "qemu-ga");
  host.process("4", "qemu-system-x86", 'Z');
  CHECK(host.census().guests == 0);
  host.process("5", "qemu-system-x86", 'D');
  host.process("6", "kvm");
  host.process("7", "qemu:web");
  CHECK(host.census().guests == 3);
}

TEST_CASE("census: a guest that may have left by an external migration counts") {
  const Host host;
  SECTION("the hook has not run yet") {
    host.domain("paused", "<job async='migration out' flags='0x1'/>");
  }
  SECTION("the hook has recorded it") {
    REQUIRE(libvirt::DepartureRecords(host.paths.state_dir, host.paths.run_dir)
                .add(kWeb, libvirt::DepartureKind::migration));
  }
  CHECK(host.census() == Census{1});
}

TEST_CASE("census: it has the guests that have shut down, and notices dpkg") {
  const Host host;
  REQUIRE(libvirt::GuestShutdowns(host.paths.run_dir).add(kWeb));
  const Descriptor file(::open((host.paths.dpkg + "/lock").c_str(), O_RDWR | O_CREAT, 0600));
  CHECK(host.census() == Census{.powered_off = {kWeb}});
  struct flock lock{};
  lock.l_type = F_WRLCK;
  REQUIRE(::fcntl(file.get(), F_SETLK, &lock) == 0);
  CHECK(host.census().upgrading);
}

TEST_CASE("census: there is none if a guest could be overlooked") {
  Host host;
  SECTION("a status file is damaged") {
    std::ofstream(host.paths.domains + "/web.xml") << "<domsta";
  }
  SECTION("the processes cannot be listed") {
    host.paths.proc += "/missing";
  }
  SECTION("the processes of other users are hidden") {
    std::filesystem::remove_all(host.paths.proc + "/1");
    host.process("9", "clusterd-heartb");
  }
  SECTION("the census has a PID namespace of its own") {
    std::filesystem::create_symlink("1", host.paths.proc + "/self");
  }
  SECTION("a process is listed, but cannot be read") {
    std::filesystem::create_symlink("70", host.paths.proc + "/70");  // root cannot follow a loop
  }
  CHECK_FALSE(count_guests(host.paths));
}

}  // namespace
}  // namespace clusterd::census::count_guests_test
