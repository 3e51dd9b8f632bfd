#include "clusterd/ctl/core/table.h"

#include <algorithm>

#include "clusterd/base/text.h"

namespace clusterd::ctl {

void Table::add(std::vector<std::string> row) {
  for (std::string& cell : row) cell = sanitize_line(cell);
  rows_.push_back(std::move(row));
}

std::string Table::str() const {
  std::vector<std::size_t> widths;
  for (const auto& row : rows_) {
    widths.resize(std::max(widths.size(), row.size()));
    for (std::size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  std::string text;
  for (const auto& row : rows_) {
    std::string line;
    for (std::size_t i = 0; i < row.size(); ++i) {
      line += row[i];
      if (i + 1 < row.size()) line += std::string(widths[i] - row[i].size() + 2, ' ');
    }
    line.erase(line.find_last_not_of(' ') + 1);
    text += line + "\n";
  }
  return text;
}

std::string Table::markdown() const {
  std::string text;
  for (const auto& row : rows_) {
    const bool is_header = &row == rows_.data();
    std::string rule = "|";
    text += "|";
    for (const std::string& cell : row) {
      text += " " + (is_header ? lower_ascii(cell) : cell) + " |";
      rule += "---|";
    }
    text += "\n" + (is_header ? rule + "\n" : "");
  }
  return text;
}

}  // namespace clusterd::ctl
