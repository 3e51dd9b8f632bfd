#include "clusterd/os/tool.h"
#include "tests/support/catch.h"

namespace tool_test {

using namespace clusterd;
using namespace std::chrono_literals;

TEST_CASE("tool: the arguments are passed without a shell") {
  const auto echo = run_tool({"echo", "$HOME; *"}, 20s, ToolStderr::discarded);
  REQUIRE(echo.ok());
  CHECK(echo.value().succeeded);
  CHECK(echo.value().output == "$HOME; *\n");
}

TEST_CASE("tool: the exit status is reported, and stderr is captured only on request") {
  const std::vector<std::string> command{"sh", "-c", "echo out; echo error >&2; exit 3"};
  const ToolResult quiet = run_tool(command, 20s, ToolStderr::discarded).value();
  CHECK_FALSE(quiet.succeeded);
  CHECK(quiet.output == "out\n");
  CHECK(run_tool(command, 20s, ToolStderr::captured).value().output == "out\nerror\n");
}

TEST_CASE("tool: a program that is missing or times out is an error") {
  CHECK_FALSE(run_tool({"no-such-program"}, 20s, ToolStderr::discarded).ok());
  CHECK_FALSE(run_tool({"sleep", "60"}, 50ms, ToolStderr::discarded).ok());
}

}  // namespace tool_test
