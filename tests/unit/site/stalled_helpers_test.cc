// A failover waits for clusterd-replicator and for QEMU's tools. Needs root.
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "tests/support/catch.h"
#include "tests/support/child_processes.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::stalled_helpers_test {
namespace {

// A job whose disk is on an NBD server that never answers, so that its helpers keep running.
struct SilentServer : test::ReplicaBench {
  SilentServer() {
    sockaddr_un address{.sun_family = AF_UNIX};
    socket.copy(address.sun_path, sizeof address.sun_path - 1);
    REQUIRE(::bind(listener.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
    REQUIRE(::listen(listener.get(), 8) == 0);
  }

  // Returns true when the test has waited too long for a helper's own deadline.
  [[nodiscard]] bool is_overdue() const { return libvirt::Clock::now() > begun + kTimeout; }

  const std::string socket = folder.path + "/silent";
  const Descriptor listener{::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  const libvirt::Clock::time_point begun = libvirt::Clock::now();
  libvirt::CallCounter calls;
  libvirt::Session session{options.uri, calls};
  block::JobOptions impatient{.stall_timeout = Duration(2000)};
  block::JobContext context{impatient, session, folder.path, -1, [this] { return is_overdue(); }};
};

TEST_CASE_METHOD(SilentServer, "Only root can stop the applier, and a stopped one is killed") {
  for (const char fill : {'a', 'b'}) replicate({{"vda", std::string(kBlock, fill)}});
  const auto pinned = node->pin(vm, std::nullopt, [] { return false; });
  REQUIRE((pinned && pinned.value().deltas.changes_disks()));
  std::optional<pid_t> applier;
  context.cancelled = [&] {
    if (!applier && (applier = test::unprivileged_child("clusterd-replicator"))) {
      const auto sent = run_tool(
          {"setpriv", "--reuid=65534", "sh", "-c", "kill -STOP " + std::to_string(*applier)},
          kTimeout, ToolStderr::captured);
      CHECK_FALSE(sent.value().succeeded);
      CHECK(::kill(*applier, SIGSTOP) == 0);
    }
    return is_overdue();
  };
  CHECK_FALSE(pinned.value().deltas.apply(context, {{"vda", socket}}));
  CHECK_FALSE(is_overdue());
  REQUIRE(applier);
  CHECK(::kill(*applier, 0) != 0);
}

TEST_CASE_METHOD(SilentServer, "A tool of QEMU that makes no progress is killed") {
  const nlohmann::json server = {{"type", "unix"}, {"path", socket}};
  const block::DiskImage image{
      "vda", "raw", "", {{"driver", "raw"}, {"file", {{"driver", "nbd"}, {"server", server}}}}};
  CHECK_FALSE(block::inspect_image(context, image));
  CHECK_FALSE(block::DiskServer::start(context, image, {}));
  CHECK_FALSE(is_overdue());
}

}  // namespace
}  // namespace clusterd::site::stalled_helpers_test
