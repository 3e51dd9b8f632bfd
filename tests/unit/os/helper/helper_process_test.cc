#include "clusterd/os/helper/helper_process.h"

#include "tests/support/catch.h"

namespace clusterd::helper::helper_process_test {
namespace {

using Cause = NoResult::Cause;

HelperOptions script(const std::string& text, Duration stall_timeout = Duration(60'000)) {
  return {.command = {"/bin/sh", "-c", text}, .stall_timeout = stall_timeout, .max_line = 100};
}

void finish(HelperProcess& process) {
  for (int round = 0; !process.wait(Duration(10)); ++round) REQUIRE(round < 6000);
}

TEST_CASE("A helper's first JSON object that is not progress is its result") {
  HelperOptions options = script("cat");
  std::vector<std::uint64_t> done;
  options.on_progress = [&](const Progress& progress) { done.push_back(progress.done); };
  HelperProcess process(
      "warning\n" + encode_progress({}) + "\n" + encode_progress({3, 4}) + "\n{1}\n{2}\n", options);
  finish(process);
  CHECK(done == std::vector<std::uint64_t>{3});
  CHECK(process.result() == "{1}");
}

TEST_CASE("A helper without a result has a cause") {
  const auto [options, cause] = GENERATE(table<HelperOptions, Cause>(
      {{HelperOptions{.command = {"/nonexistent"}}, Cause::not_started},
       {script("exit 0"), Cause::died},
       {script("kill -STOP $$", Duration(100)), Cause::stalled},
       {script("while :; do echo diagnostic; sleep 0.01; done", Duration(100)), Cause::stalled}}));
  HelperProcess process("", options);
  finish(process);
  CHECK_FALSE(process.result());
  CHECK(process.no_result().cause == cause);
}

TEST_CASE("Progress restarts the deadline of a helper") {
  const std::string steps =
      "read line; for i in $(seq 30); do echo $line; sleep 0.1; done; echo {}";
  HelperProcess process(encode_progress({}) + "\n", script(steps, Duration(2000)));
  finish(process);
  CHECK(process.result() == "{}");
}

}  // namespace
}  // namespace clusterd::helper::helper_process_test
