// Runs shell scripts as OCF agents through the real clusterd-ocf.
#include "resource-agents/ocf/ocf_agents.h"

#include <sys/stat.h>

#include <condition_variable>
#include <deque>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <mutex>

#include "clusterd/os/tool.h"
#include "resource-agents/ocf/action_files.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace ocf_agents_test {

using namespace clusterd;
using namespace clusterd::ocf;

namespace {

struct Bench final : Sink<ResourceAgentEvent> {
  test::TemporaryFolder folder;
  OcfResource resource{.agent = "ocf:test:agent", .parameters = {{"dir", folder.path}}};
  std::mutex mutex;
  std::condition_variable changed;
  std::deque<ResourceAgentEnded> events;
  OcfAgents agents{options(), *this};

  explicit Bench(const std::string& script) {
    std::filesystem::create_directories(folder.path + "/resource.d/test");
    const std::string path = folder.path + "/resource.d/test/agent";
    std::ofstream(path) << "#!/bin/sh\ncd $OCF_RESKEY_dir\n" << script;
    ::chmod(path.c_str(), 0755);
    // The checkout may belong to another user, whose programs clusterd does not run.
    std::filesystem::copy_file(default_ocf_options("").runner, options().runner);
  }
  [[nodiscard]] OcfAgentsOptions options() const {
    return {folder.path + "/run", folder.path + "/clusterd-ocf", false, folder.path};
  }
  void on_posted(ResourceAgentEvent event) override {
    const std::lock_guard lock(mutex);
    events.push_back(std::get<ResourceAgentEnded>(event));
    changed.notify_all();
  }
  ResourceAgentEnded next() {
    std::unique_lock lock(mutex);
    REQUIRE(changed.wait_for(lock, std::chrono::minutes(1), [&] { return !events.empty(); }));
    const ResourceAgentEnded event = events.front();
    events.pop_front();
    return event;
  }
  ResourceAgentEnded call(ResourceAction action) {
    agents.run({"fs", resource, action});
    return next();
  }
  // Blocks until the end of the file, which may be a FIFO.
  [[nodiscard]] std::string read(const std::string& name) const {
    std::ifstream file(folder.path + "/" + name);
    return {std::istreambuf_iterator<char>(file), {}};
  }
};

}  // namespace

TEST_CASE("The exit status of an OCF agent determines the result") {
  Bench bench("exit $OCF_RESKEY_status");
  using enum AgentResult;
  for (const auto& [status, result] : std::map<std::string, AgentResult>{
           {"0", success}, {"1", failed}, {"5", unusable}, {"7", not_running}, {"8", failed}}) {
    bench.resource.parameters["status"] = status;
    CHECK(bench.call(ResourceAction::monitor).result == result);
  }
  bench.resource.agent = "ocf:test:missing";
  CHECK(bench.call(ResourceAction::probe).result == unusable);
}

TEST_CASE("An OCF agent receives its secret, which does not appear in the result") {
  Bench bench(
      "echo \"ocf-exit-reason:$1 $OCF_RESKEY_CRM_meta_interval $OCF_RESKEY_password$HOME\"\n"
      "echo noise; exit 1");
  const std::string secret = bench.resource.secrets["password"] = bench.folder.path + "/secret";
  std::ofstream(secret) << "hunter2\n";
  ::chmod(secret.c_str(), 0600);
  CHECK_THAT(bench.call(ResourceAction::probe).detail, Catch::EndsWith("monitor 0 [hidden]"));
}

TEST_CASE("A timeout ends the orphans of an OCF agent, but a successful start keeps its daemon") {
  Bench bench(
      "case $1 in\n"
      "  start) (setsid sleep 600 & echo $! >pid); sleep $OCF_RESKEY_delay ;;\n"
      "  monitor) kill $(cat pid) || exit 7 ;;\n"
      "esac");
  bench.resource.parameters["delay"] = "0";
  CHECK(bench.call(ResourceAction::start).result == AgentResult::success);
  CHECK(bench.call(ResourceAction::monitor).result == AgentResult::success);
  bench.resource.parameters["delay"] = "600";
  bench.resource.start_timeout = Duration(1000);
  CHECK(bench.call(ResourceAction::start).result == AgentResult::failed);
  CHECK(bench.call(ResourceAction::monitor).result == AgentResult::not_running);
}

TEST_CASE("No action overlaps the start that an earlier daemon has requested") {
  Bench bench("[ $1 = start ] && { echo >begun; cat proceed; }\necho $1 >>log");
  for (const char* name : {"/begun", "/proceed"})
    ::mkfifo((bench.folder.path + name).c_str(), 0600);
  OcfAgents(bench.options(), bench).run({"fs", bench.resource, ResourceAction::start});
  REQUIRE(bench.read("begun") == "\n");
  bench.resource.monitor_timeout = Duration(200);
  CHECK(bench.call(ResourceAction::probe).result == AgentResult::failed);
  bench.agents.run({"fs", bench.resource, ResourceAction::stop});
  std::ofstream(bench.folder.path + "/proceed").close();
  CHECK(bench.next().result == AgentResult::success);
  CHECK(bench.read("log") == "start\nstop\n");
}

TEST_CASE("A delayed clusterd-ocf does nothing after a later request") {
  Bench bench("echo $1 >>log");
  const ActionFiles files(bench.folder.path + "/fs");
  const auto run = [&](const std::string& id) {
    return run_tool({bench.options().runner, files.stem(), id}, Duration(60000),
                    ToolStderr::captured)
        .value()
        .succeeded;
  };
  REQUIRE(
      files.write_request({"1", bench.folder.path, {"fs", bench.resource, ResourceAction::start}}));
  REQUIRE(
      files.write_request({"2", bench.folder.path, {"fs", bench.resource, ResourceAction::stop}}));
  CHECK(run("2"));
  CHECK(!run("1"));
  CHECK(bench.read("log") == "stop\n");
}

}  // namespace ocf_agents_test
