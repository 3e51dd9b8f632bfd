#include <fstream>
#include <iterator>

#include "tests/sim/tasks.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace task_conflicts_test {

TEST_CASE("tasks: the documented table of conflicts is the one in the code") {
  std::ifstream file(clusterd::test::source_file("docs/design/disks.md"));
  const std::string page{std::istreambuf_iterator<char>(file), {}};
  INFO("Replace the table with the output of `clusterd-sim --conflicts`");
  CHECK(page.find(clusterd::sim::conflict_table()) != std::string::npos);
}

}  // namespace task_conflicts_test
