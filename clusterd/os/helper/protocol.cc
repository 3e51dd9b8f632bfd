#include "clusterd/os/helper/protocol.h"

#include <fmt/core.h>

#include <nlohmann/json.hpp>

namespace clusterd::helper {

std::string encode_progress(const Progress& progress) {
  return fmt::format(R"({{"kind":"progress","done":{},"total":{}}})", progress.done,
                     progress.total);
}

std::variant<Progress, ResultLine, DiagnosticLine> classify_line(std::string_view line) {
  if (!line.starts_with('{')) return DiagnosticLine{};
  if (!line.starts_with(R"({"kind":"progress")")) return ResultLine{};
  try {
    const auto json = nlohmann::json::parse(line);
    return Progress{json.at("done").get<std::uint64_t>(), json.at("total").get<std::uint64_t>()};
  } catch (const nlohmann::json::exception&) {
    return DiagnosticLine{};
  }
}

}  // namespace clusterd::helper
