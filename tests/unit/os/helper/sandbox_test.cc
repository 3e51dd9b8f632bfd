// Runs real programs through clusterd-launcher. Needs root.
#include "clusterd/os/helper/sandbox.h"

#include <sys/stat.h>

#include <filesystem>

#include "clusterd/os/helper/supervise.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::helper::sandbox_test {
namespace {

Sandbox unprivileged() {
  return {.user = account_of(kReplicatorUser),
          .calls = SystemCalls::ordinary,
          .readable = system_paths({"/proc"})};
}

// Returns the exit status of a shell command.
int status_in(const Sandbox& sandbox, const std::string& script) {
  auto launched =
      launch(sandbox, {.command = {"/bin/sh", "-c", script}, .environment = {"PATH=/usr/bin"}});
  REQUIRE(launched);
  ChildProcess process = std::move(launched).value();
  std::string output;
  const auto ended = process.wait(Duration(60'000), append_to(output, 4096));
  UNSCOPED_INFO(output);
  REQUIRE((ended && !ended->by_signal));
  return ended->code;
}

TEST_CASE("A missing account is replaced by its reserved id, and never by root") {
  CHECK(account_of({"clusterd-missing", 65520}).uid == 65520U);
  CHECK(account_of({"root", 65520}).uid == 65520U);
  CHECK(account_of({"daemon", 65520}).uid == 1U);
}

TEST_CASE("A launched program sees only its paths, and writes only to the writable ones") {
  const test::TemporaryFolder folder;
  const std::string& path = folder.path;
  for (const char* name : {"/readable", "/writable", "/hidden"}) {
    std::filesystem::create_directory(path + name);
    REQUIRE(::chmod((path + name).c_str(), 0777) == 0);
  }
  Sandbox sandbox = unprivileged();
  sandbox.readable.insert(sandbox.readable.end(), {path + "/readable", path + "/missing"});
  sandbox.writable = {path + "/writable"};
  CHECK(status_in(sandbox, "ls " + path + "/readable") == 0);
  CHECK(status_in(sandbox, "touch " + path + "/readable/file") == 1);
  CHECK(status_in(sandbox, "touch " + path + "/writable/file") == 0);
  CHECK(std::filesystem::exists(path + "/writable/file"));
  CHECK(status_in(sandbox, "test -e " + path + "/hidden || test -e /etc") == 1);
}

TEST_CASE("A launched program has only the user, the capabilities and the network of its sandbox") {
  Sandbox sandbox = unprivileged();
  sandbox.user.uid = GENERATE_COPY(uid_t{0}, sandbox.user.uid);
  sandbox.capabilities = {CAP_FOWNER};
  CHECK(status_in(sandbox, "test $(id -u) = " + std::to_string(sandbox.user.uid)) == 0);
  CHECK(status_in(sandbox, "test $(grep -cE '^Cap(Prm|Eff|Bnd):.0+8$' /proc/self/status) = 3") ==
        0);
  const std::string ours = std::filesystem::read_symlink("/proc/self/ns/net");
  const std::string shares = "test $(readlink /proc/self/ns/net) = '" + ours + "'";
  CHECK(status_in(sandbox, shares) == 1);
  sandbox.network = true;
  CHECK(status_in(sandbox, shares) == 0);
}

TEST_CASE("The filter denies system calls even to root") {
  Sandbox sandbox = mounting_sandbox();
  CHECK(status_in(sandbox, "unshare --mount true") == 0);
  CHECK(status_in(sandbox, "nsenter --net=/proc/self/ns/net true") == 1);
  sandbox.calls = SystemCalls::ordinary;
  CHECK(status_in(sandbox, "unshare --mount true") == 1);
  sandbox.calls = SystemCalls::descriptors;
  CHECK(status_in(sandbox, "true") == kLaunchFailed);
}

}  // namespace
}  // namespace clusterd::helper::sandbox_test
