#include "resource-agents/libvirt/connection/daemon_killer.h"

#include <fcntl.h>
#include <sys/wait.h>

#include <csignal>
#include <fstream>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace daemon_killer_test {

using namespace clusterd;
using namespace std::chrono_literals;

// A stopped process that has locked a pid file, as libvirt's daemons do.
struct StoppedDaemon {
  explicit StoppedDaemon(const std::string& pid_file) : pid(::fork()) {
    if (pid == 0) {
      const int file = ::open(pid_file.c_str(), O_WRONLY | O_CREAT, 0600);
      if (::lockf(file, F_LOCK, 1) == 0) ::raise(SIGSTOP);
      ::_exit(1);
    }
    REQUIRE(pid > 0);
    int status = 0;
    REQUIRE(::waitpid(pid, &status, WUNTRACED) == pid);
    REQUIRE(WIFSTOPPED(status));
  }
  ~StoppedDaemon() {
    if (pid > 0) was_killed();
  }
  // Lets the process end, and returns whether it had been killed before.
  bool was_killed() {
    int status = 0;
    ::kill(pid, SIGCONT);
    ::waitpid(std::exchange(pid, 0), &status, 0);
    return WIFSIGNALED(status);
  }

  pid_t pid;
};

TEST_CASE("daemon killer: a daemon is killed only while its keepalive has expired") {
  const test::TemporaryFolder run;
  libvirt::DaemonKiller killer(run.path);
  std::ofstream(run.path + "/virtqemud.pid") << ::getpid();  // outdated, and not locked
  StoppedDaemon daemon(run.path + "/libvirtd.pid");
  killer.on_connected();
  CHECK_FALSE(killer.kill_if_hung(Instant()).value());
  killer.on_keepalive_expired();
  killer.on_connected();
  CHECK_FALSE(killer.kill_if_hung(Instant()).value());
  killer.on_keepalive_expired();
  CHECK(killer.kill_if_hung(Instant()).value().value_or(0) == daemon.pid);
  CHECK(daemon.was_killed());
}

TEST_CASE("daemon killer: the successor of a hung daemon is not killed") {
  const test::TemporaryFolder run;
  libvirt::DaemonKiller killer(run.path);
  StoppedDaemon hung(run.path + "/virtqemud.pid");
  killer.on_connected();
  killer.on_keepalive_expired();
  CHECK_FALSE(hung.was_killed());
  StoppedDaemon successor(run.path + "/virtqemud.pid");
  CHECK_FALSE(killer.kill_if_hung(Instant()).value());
  CHECK_FALSE(successor.was_killed());
}

TEST_CASE("daemon killer: the pause between kills doubles, and ends after a quiet hour") {
  const test::TemporaryFolder run;
  libvirt::DaemonKiller killer(run.path);
  const auto kills_at = [&](Duration time) {
    const StoppedDaemon daemon(run.path + "/virtqemud.pid");
    killer.on_connected();
    killer.on_keepalive_expired();
    return killer.kill_if_hung(Instant() + time).value().has_value();
  };
  CHECK(kills_at(0s));
  CHECK_FALSE(kills_at(59s));
  CHECK(kills_at(60s));
  CHECK_FALSE(kills_at(179s));
  CHECK(kills_at(180s));
  CHECK(kills_at(2h));
  CHECK(kills_at(2h + 60s));
}

TEST_CASE("daemon killer: an unidentified daemon is reported once") {
  const test::TemporaryFolder run;
  libvirt::DaemonKiller killer(run.path);
  killer.on_connected();
  killer.on_keepalive_expired();
  CHECK_FALSE(killer.kill_if_hung(Instant()));
  CHECK_FALSE(killer.kill_if_hung(Instant()).value());
}

}  // namespace daemon_killer_test
