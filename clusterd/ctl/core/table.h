// Table: text in aligned columns, or as Markdown.
#pragma once

#include <string>
#include <vector>

namespace clusterd::ctl {

class Table {
 public:
  explicit Table(std::vector<std::string> header) : rows_{std::move(header)} {}
  // Appends a row. Each cell is reduced to one line of printable text.
  void add(std::vector<std::string> row);
  // Returns whether the table has only its header.
  [[nodiscard]] bool empty() const { return rows_.size() == 1; }
  // Returns the aligned rows, without trailing spaces.
  [[nodiscard]] std::string str() const;
  // Returns a Markdown table with its header in lower case.
  [[nodiscard]] std::string markdown() const;

 private:
  std::vector<std::vector<std::string>> rows_;
};

}  // namespace clusterd::ctl
