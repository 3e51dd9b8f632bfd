#include "clusterd/os/trusted_path.h"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "clusterd/os/child_process.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace trusted_path_test {

using namespace clusterd;

namespace {

namespace fs = std::filesystem;
using Cause = UntrustedPath::Cause;

struct Files : test::TemporaryFolder {
  std::string directory(const std::string& name, mode_t mode) const {
    fs::create_directory(path + "/" + name);
    return with_mode(name, mode);
  }
  std::string script(const std::string& name, mode_t mode,
                     const std::string& interpreter = "/bin/sh") const {
    std::ofstream(path + "/" + name) << "#!" << interpreter << "\n";
    return with_mode(name, mode);
  }
  std::string link(const std::string& name, const std::string& target) const {
    fs::create_symlink(target, path + "/" + name);
    return path + "/" + name;
  }
  std::string with_mode(const std::string& name, mode_t mode) const {
    REQUIRE(::chmod((path + "/" + name).c_str(), mode) == 0);
    return path + "/" + name;
  }
};

// Returns the component that is at fault, or an empty string.
std::string fault(const std::vector<std::string>& command) {
  const auto untrusted = check_command(command, ::geteuid());
  return untrusted ? untrusted->component : "";
}

}  // namespace

TEST_CASE_METHOD(Files, "trusted path: a file that others can write to is not spawned") {
  CHECK(fault({script("good", 0755)}).empty());
  for (const mode_t mode : {0775U, 0757U, 01777U}) {
    const std::string file = script("bad", mode);
    CHECK(fault({file}) == file);
    CHECK(std::get<NotSpawned>(ChildProcess::spawn({{file}, {}, ""})).untrusted);
  }
}

TEST_CASE_METHOD(Files, "trusted path: a file of another user is not trusted") {
  const std::string file = script("theirs", 0755);
  if (::geteuid() == 0) REQUIRE(::chown(file.c_str(), 65534, 0) == 0);
  CHECK(check_path(file, 0).value().cause == Cause::owner);
}

TEST_CASE_METHOD(Files, "trusted path: every directory and symbolic link on the path is checked") {
  const std::string open = directory("open", 0777);
  directory("open/closed", 0755);
  const std::string good = script("good", 0755);
  CHECK(fault({script("open/closed/check", 0755)}) == open);
  CHECK(fault({link("into", "open/closed/check")}) == open);
  CHECK(fault({link("open/out", good)}) == open);
  CHECK(fault({link("through", open + "/out")}) == open);
  CHECK(fault({open + "/../good"}) == open);
  CHECK(fault({link("direct", "./good")}).empty());
  CHECK(fault({link("loop", "loop")}).empty());
}

TEST_CASE_METHOD(Files, "trusted path: a sticky directory protects only the files that exist") {
  const std::string sticky = directory("sticky", 01777);
  CHECK(fault({script("sticky/check", 0755)}).empty());
  CHECK(check_path(sticky + "/missing", ::geteuid()).value().cause == Cause::creatable);
  CHECK(fault({path + "/missing"}).empty());
}

TEST_CASE_METHOD(Files, "trusted path: interpreters and scripts are checked, data files are not") {
  const std::string bad = script("bad", 0777);
  CHECK(fault({script("good", 0755, bad)}) == bad);
  CHECK(fault({"/bin/sh", "-e", bad}) == bad);
  CHECK(fault({"/usr/bin/env", "A=b", "python3", bad}) == bad);
  CHECK(fault({"/bin/sh", "-c", "cd / && " + bad + " --quiet"}) == bad);
  CHECK(fault({"/bin/sh", "-c", "test -s " + bad}).empty());
  CHECK(fault({"/bin/cat", bad}).empty());
}

}  // namespace trusted_path_test
