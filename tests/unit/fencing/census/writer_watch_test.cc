// The proof that a daemon has left no writer, from files like those of the kernel.
#include "fencing/census/writer_watch.h"

#include <atomic>
#include <chrono>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <thread>

#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/cluster/census.h"
#include "clusterd/model/ids.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::census::writer_watch_test {
namespace {

constexpr const char* kMachine = "0b1e7c526f0a4c1d9a552d8f3e4a7b01";
constexpr const char* kDaemonGroup = "/system.slice/clusterd.service";

struct Host {
  test::TemporaryFolder folder;
  std::string proc = folder.path + "/proc";
  DaemonOutage outage{MachineId{Uuid::parse(kMachine).value_or(Uuid{})}, ClusterTime{5000}};
  std::atomic<int> flushes = 0;
  std::atomic<bool> storage_hangs = false;
  std::optional<WriterWatch> watch{WriterWatch::Host{proc, folder.path + "/id", [this] {
                                                       storage_hangs.wait(true);
                                                       ++flushes;
                                                     }}};

  Host() {
    std::ofstream(folder.path + "/id") << kMachine << "\n";
    process("1", "systemd", "/init.scope");
    process("self", "clusterd-heartb", "/system.slice/clusterd-heartbeat.service");
  }
  void process(const std::string& pid, const std::string& name, const std::string& cgroup,
               char state = 'S') const {
    std::filesystem::create_directories(proc + "/" + pid);
    std::ofstream(proc + "/" + pid + "/stat")
        << pid << " (" << name << ") " << state << " 1 7 7 0 -1 0 0 0\n";
    std::ofstream(proc + "/" + pid + "/cgroup") << "0::" << cgroup << "\n";
  }
  [[nodiscard]] std::optional<ClusterTime> ask() {
    return watch ? watch->ask(outage) : std::nullopt;
  }
  // Returns the first proof, or nullopt after a minute.
  [[nodiscard]] std::optional<ClusterTime> await_proof() {
    for (int round = 0; round < 6000 && !ask(); ++round) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return ask();
  }
};

}  // namespace

TEST_CASE("census: the writers have ended only when their cached writes have") {
  Host host;
  host.storage_hangs = true;
  const bool is_early = host.ask() || host.ask();
  // A daemon that is restarted and does not join makes no difference.
  host.process("70", "clusterd", kDaemonGroup);
  host.storage_hangs = false;
  host.storage_hangs.notify_all();
  CHECK_FALSE(is_early);
  CHECK(host.await_proof() == host.outage.down_since);
  CHECK(host.flushes == 1);

  host.outage.down_since = ClusterTime{9000};
  CHECK_FALSE(host.ask());
  std::filesystem::remove_all(host.proc + "/70");
  CHECK(host.await_proof() == ClusterTime{9000});
  CHECK(host.flushes == 2);
}

TEST_CASE("census: no proof begins while a writer may be left") {
  Host host;
  SECTION("a killed helper waits for its disk") {
    host.process("70", "qemu-nbd", kDaemonGroup, 'D');
  }
  SECTION("only its first thread has ended") {
    host.process("70", "qemu-nbd", kDaemonGroup, 'Z');
  }
  SECTION("the unit is in another slice, and has subgroups") {
    host.process("70", "sh", "/ha.slice/clusterd.service/job");
  }
  SECTION("the daemon was started by hand") {
    host.process("70", "clusterd", "/user.slice/session-1.scope");
  }
  SECTION("the cgroup of a process is unreadable") {
    host.process("70", "sh", "/");
    std::filesystem::remove(host.proc + "/70/cgroup");
  }
  SECTION("systemd does not run the services") {
    host.process("self", "clusterd-heartb", "/");
  }
  SECTION("another machine has the node id") {
    host.outage.machine = {};
  }
  CHECK_FALSE(host.ask());
  host.watch.reset();
  CHECK(host.flushes == 0);
}

}  // namespace clusterd::census::writer_watch_test
