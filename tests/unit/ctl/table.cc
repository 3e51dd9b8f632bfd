#include "clusterd/ctl/table.h"

#include <catch2/catch.hpp>

TEST_CASE("table: a cell with several lines or control characters stays in its row") {
  clusterd::ctl::Table table({"A", "B", "C"});
  table.add({"one\ntwo\n", "\x1b\xc2\x9b", "end"});
  CHECK(table.str() == "A        B   C\none two  ??  end\n");
}
