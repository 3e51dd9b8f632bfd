#include "clusterd/model/vm/use_record.h"

#include <fmt/core.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/limits.h"

namespace clusterd {
namespace {

constexpr std::string_view kFormatName = "clusterd-use-1";

// Tabs separate the fields, and sanitize_line() leaves none in a text.
std::string record_field(std::string_view text) {
  return sanitize_line(text, kUseRecordText);
}

}  // namespace

std::string to_text(const UseRecord& record) {
  return fmt::format("{}\t{:020}\t{}\t{}\t{}\t{}\tend", kFormatName, record.written.ms,
                     record.cluster.str(), record.partial ? "partial" : "whole",
                     record_field(record.plan), record_field(record.successor));
}

UseRecord parse_use_record(std::string_view text) {
  if (text.empty()) return {};
  std::vector<std::string> fields;
  std::istringstream line{std::string(text.substr(0, kUseRecordSize))};
  for (std::string field; std::getline(line, field, '\t');) fields.push_back(field);
  if (fields.size() < 7 || fields[0] != kFormatName) return {.damaged = true};
  std::int64_t written = 0;
  const bool has_time = static_cast<bool>(std::istringstream(fields[1]) >> written);
  const std::optional<Uuid> cluster = Uuid::parse(fields[2]);
  if (!has_time || written <= 0 || written >= limits::kLatest.ms || !cluster) {
    return {.damaged = true};
  }
  return {.cluster = ClusterId{*cluster},
          .written = ClusterTime{written},
          .partial = fields[3] == "partial",
          .plan = record_field(fields[4]),
          .successor = record_field(fields[5])};
}

std::string use_record_path(const std::string& disk) {
  const std::size_t name = disk.rfind('/') + 1;
  return disk.substr(0, name) + kUseRecordDirectory + "/" + disk.substr(name);
}

}  // namespace clusterd
