#include "clusterd/ctl/core/remote.h"

#include <cstdlib>
#include <fstream>

#include "clusterd/base/serialize.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/status/node_bundle.h"
#include "tests/support/temporary_folder.h"

namespace remote_test {

using namespace clusterd;
using namespace clusterd::ctl;

// Replaces ssh with a shell script.
class FakeSsh {
 public:
  explicit FakeSsh(const std::string& script) {
    std::ofstream(file("ssh")) << "#!/bin/sh\ncd " << folder_.path << "\n" << script << "\n";
    std::filesystem::permissions(file("ssh"), std::filesystem::perms::owner_all);
    ::setenv("PATH", (folder_.path + ":" + path_).c_str(), 1);
  }
  ~FakeSsh() { ::setenv("PATH", path_.c_str(), 1); }
  [[nodiscard]] std::string file(const std::string& name) const {
    return folder_.path + "/" + name;
  }

 private:
  test::TemporaryFolder folder_;
  std::string path_ = std::getenv("PATH");
};

TEST_CASE("remote: a command does not write its output file on the host") {
  const FakeSsh ssh("touch called");
  std::string output = GENERATE(true, false) ? "out" : "";
  bool ran_here = false;
  const auto run = [&](const std::string& path, const std::string& option) {
    const Command command{"", "", {{option, &output, ""}}, [&](const Options&) {
                            ran_here = true;
                            return 0;
                          }};
    return run_against_host(Options{.host = "n1"}, command, path, {});
  };
  SECTION("a report is written here") {
    CHECK(run("site test", "--report") == 0);
    CHECK(ran_here == !output.empty());
  }
  SECTION("an extraction is rejected") {
    CHECK(run("backup files", "--to") == (output.empty() ? 0 : exit_code(ReplyCode::usage)));
    CHECK_FALSE(ran_here);
  }
  CHECK(std::filesystem::exists(ssh.file("called")) == output.empty());
}

TEST_CASE("remote: a session keeps its program running until it is destroyed") {
  const FakeSsh ssh("exec 9>lock; flock -w $(head -n 1) 9 || exit 1; echo locked; cat");
  const auto lock = [](const char* seconds) {
    return open_ssh_session("n1", {"lock"}, Duration(60'000), seconds, "locked\n");
  };
  {
    const auto first = lock("0\n");
    REQUIRE(first);
    CHECK_FALSE(lock("0\n"));
  }
  CHECK(lock("30\n"));
}

TEST_CASE("remote: the error output of a host is limited, and a short one is exact") {
  const std::size_t size = GENERATE(0U, 5U, 10'000'000U);
  const FakeSsh ssh("head -c $(cat) /dev/zero >&2; stat -L -c %s /proc/self/fd/2");
  const auto ran = run_over_ssh("n1", {"true"}, Duration(60'000), std::to_string(size));
  REQUIRE(ran);
  CHECK(ran.value().errors.size() == std::min<std::size_t>(size, 64 << 10));
  CHECK(std::stoul(ran.value().output) <= 64 << 10);
}

TEST_CASE("remote: the bundle of a host cannot name a file outside its directory") {
  const FakeSsh ssh("cat reply");
  NodeBundle bundle{.name = "n1", .nodes = {"n1", "n2"}};
  bundle.files["recording/1.rec"] = std::string("steps");
  const auto is_accepted = [&] {
    std::ofstream(ssh.file("reply")) << to_bytes(bundle);
    return std::holds_alternative<NodeBundle>(collect_node_bundle({.host = "n1"}));
  };
  REQUIRE(is_accepted());
  const std::string path = GENERATE("..", "../a", "/etc/a", "recording/../../a");
  SECTION("as a file") {
    bundle.files[path] = std::string("text");
  }
  SECTION("as its own name") {
    bundle.name = path;
  }
  SECTION("as another node") {
    bundle.nodes.insert(path);
  }
  CHECK_FALSE(is_accepted());
}

}  // namespace remote_test
