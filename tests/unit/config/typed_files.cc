// A file as people type, paste and save it gives the same result as a clean one, or an error that
// names the cause.
#include <fmt/core.h>

#include <fstream>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/node_settings.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace typed_files_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

LoadedDeclarations load(const std::string& text) {
  const test::TemporaryFolder folder;
  std::ofstream(folder.path + "/a.yaml", std::ios::binary) << text;
  return load_declarations(folder.path, {}, Purpose::plan);
}

// Requires an error at "LINE:COLUMN" whose message contains `cause`.
void expect_cause(const std::string& text, const std::string& position, const std::string& cause) {
  std::string all;
  bool found = false;
  for (const ConfigError& error : load(text).errors) {
    all += error.str() + "\n";
    found = found || (fmt::format("{}:{}", error.place.line, error.place.column) == position &&
                      error.message.find(cause) != std::string::npos);
  }
  CAPTURE(text, position, cause, all);
  CHECK(found);
}

VmPolicy policy_of(const std::string& text) {
  const LoadedDeclarations loaded = load(text);
  for (const ConfigError& error : loaded.errors) FAIL(error.str());
  return loaded.declarations.vms.at("a").policy;
}

}  // namespace

TEST_CASE("typed files: a tab in the indentation is named") {
  expect_cause("vms:\n\ta:\n\t\tvcpus: 1\n", "2:3", "a tab in the indentation");
  expect_cause("vms:\n  a:\n    vcpus: 1\n\tgroup: g\n", "4:1", "a tab in the indentation");
  expect_cause("vms:\n  a:\n    requires:\n    \t- san\n", "4:6", "a tab in the indentation");
  CHECK(policy_of("vms:\n  a:\n    vcpus:\t2\t# two\n").vcpus == 2U);
}

TEST_CASE("typed files: an invisible character is named") {
  expect_cause("vms:\n\u00a0\u00a0a: {}\n", "2:1", "a no-break space (U+00A0)");
  expect_cause("vms:\n  a:\n    vcpus:\u00a01\n", "3:5", "U+00A0");
  expect_cause("vms:\n  a:\n    vcpus:\u00a01\n    group: g\n", "4:10", "Line 3 has a no-break");
  expect_cause("vms: { a: { memory: 4\u202fGiB } }", "1:21", "U+202F");
  expect_cause("vms: { a\u200b: {} }", "1:8", "U+200B");
  expect_cause("nodes: {}\n\ufeffvms: {}\n", "2:1", "a byte order mark");
  expect_cause("vms: { a: { labels: { env: prod\u00a0 } } }", "1:28", "U+00A0");
  expect_cause("vms: {}\n\x1a", "2:1", "U+001A");
}

TEST_CASE("typed files: typographic quotes and dashes do not become a part of a value") {
  expect_cause("vms: { a: { labels: { env: \u201cprod\u201d } } }", "1:28", "typographic quote");
  expect_cause("vms: { a: { state: \u2018stopped\u2019 } }", "1:20", "typographic quote");
  expect_cause("vms:\n  a:\n    isos:\n      \u2013 /a.iso\n", "4:7", "typographic dash");
  expect_cause("vms: { a: { health: { repair: { command: [/p, \u2014all] } } } }", "1:47",
               "U+2014");
  expect_cause("storage: { s: { directory: \u201c/srv\u201d } }", "1:28", "U+201C");
}

TEST_CASE("typed files: such characters are kept in quotes, in prose and in a description") {
  const VmPolicy policy = policy_of(
      "vms:\n  a:\n    description: \u201cA\u201d\u00a0b\n"
      "    labels: { a: '\u201cx\u00a0', b: Ann\u2019s \u2013 new, c: \"\\_\\N\" }\n");
  CHECK(policy.description == "\u201cA\u201d\u00a0b");
  CHECK(policy.labels->at("a") == "\u201cx\u00a0");
  CHECK(policy.labels->at("b") == "Ann\u2019s \u2013 new");
  CHECK(policy.labels->at("c") == "\u00a0\xc2\x85");
}

TEST_CASE("typed files: the texts of an earlier restore point and of the node settings are kept") {
  const LoadedDeclarations point =
      parse_declarations("", "vms: { a: { labels: { a: x\u00a0y } } }");
  REQUIRE(point.errors.empty());
  CHECK(point.declarations.vms.at("a").policy.labels->at("a") == "x\u00a0y");
  const test::TemporaryFolder folder;
  std::ofstream(folder.path + "/a") << "run_dir: /x\u00a0y\n";
  CHECK(std::get<NodeSettings>(load_node_settings(folder.path + "/a")).run_dir == "/x\u00a0y");
}

TEST_CASE(
    "typed files: an export of release 0.1.0 keeps the texts that it has left without quotes") {
  const LoadedDeclarations loaded = load(
      "cluster:\n  name: prod\nfence_devices: {}\nnodes:\n  n1: {}\nprofiles: {}\nvms:\n  a:\n"
      "    labels:\n      env: \u201cprod\u201d\n    isos: [/a\u00a0b.iso]\n"
      "    cloud_init:\n      ssh_keys: [ssh-ed25519 AAAA a\u00a0b]\n");
  for (const ConfigError& error : loaded.errors) FAIL(error.str());
  const VmDeclaration& vm = loaded.declarations.vms.at("a");
  CHECK(vm.policy.labels->at("env") == "\u201cprod\u201d");
  CHECK(vm.hardware.isos.at(0) == "/a\u00a0b.iso");
}

TEST_CASE("typed files: a missing value is reported in the line of its key") {
  expect_cause("vms:\n  a:\n    vcpus:\n\n    group: g\n", "3:5", "vcpus: a value is required");
}

TEST_CASE("typed files: a Markdown fence is named") {
  expect_cause("```yaml\nvms: {}\n```\n", "1:1", "Markdown");
}

TEST_CASE("typed files: another encoding is named") {
  using namespace std::string_literals;
  expect_cause("\xff\xfev\0m\0s\0:\0"s, "1:1", "UTF-16");
  expect_cause("\xfe\xff\0v\0m\0s\0:"s, "1:1", "UTF-16");
  expect_cause("v\0m\0s\0:\0"s, "1:2", "UTF-16");
  expect_cause("vms: {}\n# caf\xe9\n", "2:6", "save the file as UTF-8");
}

TEST_CASE("typed files: every kind of line break ends a comment") {
  const std::string end = GENERATE("\n", "\r\n", "\r");
  CHECK(policy_of("# VMs" + end + "vms:" + end + "  a:" + end + "    vcpus: 2" + end).vcpus == 2U);
  expect_cause("# VMs" + end + "vms:" + end + "  a: { vcpus: x }" + end, "3:15", "invalid number");
}

TEST_CASE("typed files: a mistyped key or value gets the nearest known one") {
  expect_cause("vms: { a: { lables: {} } }", "1:13", "did you mean \"labels\"?");
  expect_cause("vms: { a: { start-after: [] } }", "1:13", "did you mean \"start_after\"?");
  expect_cause("vms: { a: { startAfter: [] } }", "1:13", "did you mean \"start_after\"?");
  expect_cause("VMs: {}", "1:1", "did you mean \"vms\"?");
  expect_cause("cluster: { fencing: { watchdg: {} } }", "1:23", "did you mean \"watchdog\"?");
  expect_cause("vms: { a: { state: Runing } }", "1:20", "did you mean \"running\"?");
  expect_cause("vms: { a: { vcpus:2 } }", "1:13", "a space after the colon");
  expect_cause("vms: { a: { colour: red } }", "1:13", "\"colour\": expected one of");
  expect_cause("cluster: { fencing.startup_wait: 1m }", "1:12", "unknown key");
}

TEST_CASE("typed files: the positions in JSON are those of the file") {
  expect_cause(R"({"vms": {"a": {"vcpus": "x"}}})", "1:25", "invalid number");
  expect_cause("{\n\"vms\": 1}", "2:8", "expected a mapping");
}

}  // namespace typed_files_test
