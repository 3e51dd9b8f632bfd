// Checks that the names on which scripts, alerts and repositories depend are still there.
#include <nlohmann/json.hpp>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/model/state.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/notices/render.h"
#include "tests/support/catch.h"
#include "tests/support/generated_parts.h"
#include "tests/unit/formats/filled_report.h"
#include "tests/unit/formats/releases.h"

namespace released_names_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// Adds a line for each value, such as `status.vms[].state "running"`. The value shows the type, the
// unit and the names of an enum.
void add_values(const std::string& path, const nlohmann::json& json, SampleLines& lines) {
  if (json.is_object()) {
    for (const auto& item : json.items()) add_values(path + "." + item.key(), item.value(), lines);
  } else if (json.is_array()) {
    for (const auto& element : json) add_values(path + "[]", element, lines);
  } else {
    lines.insert(path + " " + json.dump());
  }
}

std::string reference_page(const std::string& name) {
  std::ifstream in(source_file("docs/reference/" + name));
  return {std::istreambuf_iterator<char>(in), {}};
}

// Returns the words in the code block of the section about rejections.
SampleLines documented_rejections() {
  const std::string page = reference_page("api.md");
  std::istringstream words(page.substr(page.find("```text", page.find("### Rejections")) + 7));
  SampleLines codes;
  for (std::string word; words >> word && word != "```";) codes.insert(word);
  return codes;
}

}  // namespace

TEST_CASE("formats: JSON documents keep their keys, types, units and values") {
  SampleLines lines;
  const auto add = [&](const char* name, const std::string& text) {
    add_values(name, nlohmann::json::parse(text), lines);
  };
  for (std::size_t i = 0; i < kVariations; ++i) {
    add("status", to_json(filled<StatusReport>(i)));
    add("explain", to_json(filled<ExplainReport>(i)));
    add("forecast", to_json(filled<ForecastReport>(i)));
    add("rebalance", to_json(filled<RebalanceReport>(i)));
    ClusterState state;
    state.failovers[1] = filled<FailoverRecord>(i);
    add("failovers", to_json(report_failovers(state, std::nullopt, Duration(7))));
    add("history", history_json({{history_line(state, filled<HistoryEvent>(i))}}));
    add("diagnostics", diagnostics_json(state, VmId{}, NodeId(1), {filled<SavedDiagnostics>(i)}));
  }
  check_kept("json.txt", lines);
}

TEST_CASE("formats: alarms and rejections keep their codes and arguments") {
  SampleLines codes = documented_rejections();
  REQUIRE(codes.contains("unknown_vm"));
  SampleLines lines;
  for (const AlarmType& alarm : alarm_types()) {
    if (find_notice(alarm.code) != nullptr) codes.emplace(alarm.code);  // others are not notices
  }
  for (const std::string& code : codes) {
    CAPTURE(code);
    REQUIRE(find_notice(code) != nullptr);
    const NoticeDefinition& definition = *find_notice(code);
    lines.insert(code);
    // A stored notice has its arguments by position.
    for (std::size_t i = 0; i < definition.parameters.size(); ++i) {
      lines.insert(code + " " + std::to_string(i) + " " + definition.parameters[i]);
    }
  }
  check_kept("notices.txt", lines);
}

// metrics_exporter_test.cc generates the rows from the exported metrics.
TEST_CASE("formats: metrics keep their names and types") {
  SampleLines lines;
  for (const TableRow& row : table_rows(reference_page("metrics.md"))) {
    if (!row[0].starts_with("`clusterd_")) continue;
    lines.insert(row[0].substr(1, row[0].size() - 2) + " " + row.at(1));
  }
  check_kept("metrics.txt", lines);
}

TEST_CASE("formats: restore points keep their tags in restic") {
  const mover::Point point{.id = "p1",
                           .vm = "07000000-0000-0000-0000-000000000000",
                           .vm_name = "web1",
                           .name = "before, after",
                           .time_ms = 1767225600123,
                           .consistency = "quiesced",
                           .size = 1,
                           .bytes_read = 2,
                           .bytes_added = 3,
                           .snapshot = "0123abcd",
                           .cluster = "c1"};
  SampleLines lines;
  for (const std::string& label : mover::data_labels(point)) lines.insert("data " + label);
  for (const std::string& label : mover::seal_labels(point)) lines.insert("seal " + label);
  check_kept("restic-tags.txt", lines);
}

}  // namespace released_names_test
