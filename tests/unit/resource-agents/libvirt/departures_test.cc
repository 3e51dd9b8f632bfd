#include "resource-agents/libvirt/operations/departures.h"

#include <fmt/core.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <future>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/inventory/process_scan.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace departures_test {

using clusterd::libvirt::Clock;
using clusterd::libvirt::has_ended;

namespace {

constexpr pid_t kQemu = 70;
constexpr unsigned kRuns = 0x400140;
constexpr unsigned kExits = 0x40014c;

// A status file and a /proc, in which QEMU is exiting after a confirmed migration.
class Source {
 public:
  Source() {
    save("pid='70'", "async='migration out' phase='confirm3' flags='0x33023'");
    thread(kQemu, kExits, 2);
    thread(kQemu + 1, kExits, 2);
  }

  void save(const std::string& process, const std::string& job) const {
    std::ofstream(folder_.path + "/g.xml")
        << fmt::format("<domstatus {}><job {}/><domain type='kvm'/></domstatus>", process, job);
  }
  void thread(pid_t id, unsigned flags, int threads) const {
    const std::string stat = fmt::format(
        "{} (CPU 0) R) R 1 69 69 0 -1 {} 9 0 0 0 5 3 0 0 20 0 {} 0", id, flags, threads);
    const std::string directory = fmt::format("{}/task/{}", process(), id);
    std::filesystem::create_directories(directory);
    std::ofstream(directory + "/stat") << stat;
    if (id == kQemu) std::ofstream(process() + "/stat") << stat;
  }
  [[nodiscard]] std::string process() const { return fmt::format("{}/{}", folder_.path, kQemu); }
  [[nodiscard]] bool has_departed() const {
    return clusterd::libvirt::departed_domain("g", kQemu, folder_.path, folder_.path).has_value();
  }

 private:
  clusterd::test::TemporaryFolder folder_;
};

}  // namespace

TEST_CASE("departures: every thread of QEMU must be exiting") {
  const Source source;
  CHECK(source.has_departed());
  SECTION("one is still in a write") {
    source.thread(kQemu + 1, kRuns, 2);
    CHECK_FALSE(source.has_departed());
  }
  SECTION("the listing has missed one") {
    source.thread(kQemu, kExits, 3);
    CHECK_FALSE(source.has_departed());
  }
  SECTION("the process cannot be read") {
    std::filesystem::remove(source.process() + "/stat");
    CHECK_FALSE(source.has_departed());
  }
  SECTION("the process is gone") {
    std::filesystem::remove_all(source.process());
    CHECK(source.has_departed());
  }
}

TEST_CASE("departures: the target must have confirmed clusterd's migration of this process") {
  const Source source;
  SECTION("another phase or migration") {
    source.save("pid='70'",
                GENERATE("async='migration out' phase='perform3_done' flags='0x33023'",
                         "async='migration out' phase='confirm3_cancelled' flags='0x33023'",
                         "async='migration out' phase='confirm3' flags='0x101'", "async='none'"));
    CHECK_FALSE(source.has_departed());
  }
  SECTION("another process") {
    source.save("pid='90'", "async='migration out' phase='confirm3' flags='0x33023'");
    CHECK_FALSE(source.has_departed());
  }
}

TEST_CASE("departures: a real process has ended when it is killed, and not when it is stopped") {
  const pid_t child = ::fork();
  REQUIRE(child >= 0);
  if (child == 0) {
    static_cast<void>(::raise(SIGSTOP));
    ::_exit(0);
  }
  siginfo_t info{};
  CHECK(::waitid(P_PID, static_cast<id_t>(child), &info, WSTOPPED) == 0);
  CHECK_FALSE(has_ended(child));
  ::kill(child, SIGKILL);
  CHECK(::waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | WNOWAIT) == 0);
  CHECK(has_ended(child));
  ::waitpid(child, nullptr, 0);
}

TEST_CASE("departures: the queries of a VM and all listings wait for its call") {
  const clusterd::VmId vm{clusterd::Uuid::parse("11111111-2222-3333-4444-555555555555").value()};
  clusterd::libvirt::Departures departures;
  std::promise<clusterd::Status> call;
  departures.add(vm, call.get_future());
  CHECK_FALSE(departures.await(vm, Clock::now()).ok());
  CHECK_FALSE(departures.await(std::nullopt, Clock::now()).ok());
  CHECK(departures.await(clusterd::VmId{}, Clock::now()).ok());
  call.set_value(clusterd::ok_status());
  CHECK(departures.await(vm, Clock::now()).ok());
}

}  // namespace departures_test
