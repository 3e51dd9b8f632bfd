#include "clusterd/os/program_queue.h"
#include "tests/support/temporary_folder.h"

#include <sys/stat.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "tests/support/catch.h"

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

struct Log {
  std::mutex mutex;
  std::vector<std::string> lines;
  void add(const std::string& line) {
    const std::lock_guard lock(mutex);
    lines.push_back(line);
  }
  std::size_t size() {
    const std::lock_guard lock(mutex);
    return lines.size();
  }
};

template <class Condition>
bool within(std::chrono::seconds limit, Condition condition) {
  const auto end = std::chrono::steady_clock::now() + limit;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    std::this_thread::sleep_for(5ms);
  }
  return true;
}

}  // namespace

TEST_CASE("program queue: runs are sequential, and each has its own environment") {
  const Folder folder;
  Log log;
  ProgramQueue queue({folder.script("echo \"$WHAT $HOME\" >> " + folder.path + "/out"),
                      [&](const std::string& line) { log.add(line); }});
  queue.run({"WHAT=one"});
  queue.run({"WHAT=two"});
  CHECK(within(10s, [&] { return folder.read("out") == "one /root\ntwo /root\n"; }));
  CHECK(log.size() == 0);
}

TEST_CASE("program queue: a program that fails, hangs or is missing is logged") {
  const Folder folder;
  Log log;
  const auto noted = [&](const std::string& line) { log.add(line); };
  SECTION("fails") {
    ProgramQueue queue({folder.script("echo no mail here; exit 3"), noted});
    queue.run({});
    REQUIRE(within(10s, [&] { return log.size() == 1; }));
    CHECK(log.lines[0].ends_with("3: no mail here\n"));
  }
  SECTION("hangs") {
    ProgramQueue queue({folder.script("sleep 60"), noted, Duration(200)});
    queue.run({});
    queue.run({});
    REQUIRE(within(10s, [&] { return log.size() == 2; }));
    CHECK(log.lines[0].find("0.2 s") != std::string::npos);
  }
  SECTION("does not exist") {
    ProgramQueue queue({"/nowhere/program", noted});
    queue.run({});
    REQUIRE(within(10s, [&] { return log.size() == 1; }));
  }
}

TEST_CASE("program queue: the destructor does not wait for a running program") {
  const Folder folder;
  const auto begun = std::chrono::steady_clock::now();
  {
    ProgramQueue queue(
        {folder.script("touch " + folder.path + "/began; sleep 60"), [](const std::string&) {}});
    queue.run({});
    REQUIRE(within(10s, [&] { return std::filesystem::exists(folder.path + "/began"); }));
  }
  CHECK(std::chrono::steady_clock::now() - begun < 15s);
}

}  // namespace program_queue_test
