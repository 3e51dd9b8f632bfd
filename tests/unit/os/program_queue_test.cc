#include "clusterd/os/program_queue.h"
#include "tests/support/temporary_folder.h"

#include <sys/stat.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "clusterd/adapters/qb/main_loop.h"
#include "tests/support/catch.h"
#include "tests/support/run_until.h"

namespace program_queue_test {

using namespace clusterd;
using namespace std::chrono_literals;

namespace {

struct Folder : test::TemporaryFolder {
  std::string script(const std::string& text) const {
    const std::string file = path + "/program";
    std::ofstream(file) << "#!/bin/sh\n" << text << "\n";
    REQUIRE(::chmod(file.c_str(), 0755) == 0);
    return file;
  }
  std::string read(const std::string& name) const {
    std::ifstream in(path + "/" + name);
    std::stringstream all;
    all << in.rdbuf();
    return all.str();
  }
};

struct Bench {
  std::unique_ptr<qb::MainLoop> loop = qb::MainLoop::create().value();
  std::vector<std::string> log;
  std::function<void(const std::string&)> note = [this](const auto& line) { log.push_back(line); };

  bool run_until(const std::function<bool()>& condition) {
    return test::run_until(*loop, condition, 10s);
  }
};

}  // namespace

TEST_CASE("program queue: runs are sequential, and each has its own environment") {
  const Folder folder;
  Bench bench;
  ProgramQueue queue(
      *bench.loop, {folder.script("echo \"$WHAT $HOME\" >> " + folder.path + "/out"), bench.note});
  queue.run({"WHAT=one"});
  queue.run({"WHAT=two"});
  CHECK(bench.run_until([&] { return folder.read("out") == "one /root\ntwo /root\n"; }));
  CHECK(bench.log.size() == 0);
}

TEST_CASE("program queue: a program that fails, hangs or is missing is logged") {
  const Folder folder;
  Bench bench;
  SECTION("fails") {
    ProgramQueue queue(*bench.loop, {folder.script("echo no mail here; exit 3"), bench.note});
    queue.run({});
    REQUIRE(bench.run_until([&] { return bench.log.size() == 1; }));
    CHECK(bench.log[0].ends_with("3: no mail here\n"));
  }
  SECTION("hangs") {
    ProgramQueue queue(*bench.loop, {folder.script("sleep 60"), bench.note, Duration(200)});
    queue.run({});
    queue.run({});
    REQUIRE(bench.run_until([&] { return bench.log.size() == 2; }));
    CHECK(bench.log[0].find("0.2 s") != std::string::npos);
  }
  SECTION("does not exist") {
    ProgramQueue queue(*bench.loop, {"/nowhere/program", bench.note});
    queue.run({});
    REQUIRE(bench.run_until([&] { return bench.log.size() == 1; }));
  }
}

TEST_CASE("program queue: the destructor does not wait for a running program") {
  const Folder folder;
  Bench bench;
  const auto begun = std::chrono::steady_clock::now();
  {
    ProgramQueue queue(*bench.loop,
                       {folder.script("touch " + folder.path + "/began; sleep 60"), bench.note});
    queue.run({});
    REQUIRE(bench.run_until([&] { return std::filesystem::exists(folder.path + "/began"); }));
  }
  CHECK(std::chrono::steady_clock::now() - begun < 15s);
}

}  // namespace program_queue_test
