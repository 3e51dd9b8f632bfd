#include "clusterd/ctl/core/table.h"
#include "tests/support/catch.h"

namespace table_test {

TEST_CASE("table: a cell with several lines or control characters stays in its row") {
  clusterd::ctl::Table table({"A", "B", "C"});
  table.add({"one\ntwo\n", "\x1b\xc2\x9b", "end"});
  CHECK(table.str() == "A        B   C\none two  ??  end\n");
}

TEST_CASE("table: the Markdown form has a lower-case header and a separator row") {
  clusterd::ctl::Table table({"PHASE", "DURATION"});
  table.add({"Boot", "7 s"});
  CHECK(table.markdown() == "| phase | duration |\n|---|---|\n| Boot | 7 s |\n");
}

}  // namespace table_test
