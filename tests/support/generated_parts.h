// Keeps the generated parts of the reference up to date (docs/development/testing.md).
#pragma once

#include <cstdlib>
#include <fstream>
#include <functional>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace clusterd::test {

using TableRow = std::vector<std::string>;

// Returns the cells of each table row in `markdown` that begins with a name in backticks.
inline std::vector<TableRow> table_rows(const std::string& markdown) {
  std::vector<TableRow> rows;
  std::istringstream lines(markdown);
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with("| `")) continue;
    TableRow& row = rows.emplace_back();
    std::istringstream cells(line.substr(1));
    for (std::string cell; std::getline(cells, cell, '|');) {
      cell.erase(cell.find_last_not_of(' ') + 1);
      row.push_back(cell.erase(0, cell.find_first_not_of(' ')));
    }
  }
  return rows;
}

inline std::string table_line(const TableRow& row) {
  std::string line = "|";
  for (const std::string& cell : row) line += cell.empty() ? " |" : " " + cell + " |";
  return line + "\n";
}

// Returns the last cell of the row whose first cell is `name`, or "" if there is no such row.
inline std::string note_of(const std::vector<TableRow>& rows, const std::string& name) {
  for (const TableRow& row : rows) {
    if (row.front() == name) return row.back();
  }
  return {};
}

inline std::string backticked(std::string_view text) {
  return "`" + std::string(text) + "`";
}

// Returns the new text of a part. `rows` are its present rows, which have the hand-written cells.
using GeneratePart =
    std::function<std::string(const std::string& argument, const std::vector<TableRow>& rows)>;

// Checks that the text between each "<!-- generated: ARGUMENT -->" and "<!-- end -->" in the page
// is what `generate` returns. With CLUSTERD_REWRITE set, replaces the text instead. Returns the
// page with the new text.
inline std::string check_generated_parts(const std::string& path, const GeneratePart& generate) {
  const std::string begin = "<!-- generated: ";
  const std::string close = " -->\n\n";
  const bool rewrites = std::getenv("CLUSTERD_REWRITE") != nullptr;
  std::ifstream in(source_file(path));
  std::string page{std::istreambuf_iterator<char>(in), {}};
  REQUIRE(page.find(begin) != page.npos);
  for (auto at = page.find(begin); at != page.npos; at = page.find(begin, at)) {
    at += begin.size();
    const std::string argument = page.substr(at, page.find(close, at) - at);
    INFO(path << ", part \"" << argument << "\": rewrite it with CLUSTERD_REWRITE=1");
    at += argument.size() + close.size();
    const auto end = page.find("<!-- end -->", at);
    REQUIRE(end < page.find(begin, at));
    const std::string present = page.substr(at, end - at);
    const std::string wanted = generate(argument, table_rows(present)) + "\n";
    if (!rewrites) CHECK(present == wanted);
    page.replace(at, end - at, wanted);
  }
  if (rewrites) REQUIRE((std::ofstream(source_file(path)) << page << std::flush).good());
  return page;
}

}  // namespace clusterd::test
