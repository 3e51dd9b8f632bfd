// Any text that a cluster can store survives an export, in every position in which it is written.
#include <utf8cpp/utf8.h>

#include <fstream>

#include "clusterd/base/prng.h"
#include "clusterd/base/text.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace export_texts_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

// Each text becomes a key, a value, and an item of a list on one line and of a list of mappings.
void expect_preserved(const std::vector<std::string>& texts) {
  Configuration config;
  for (std::size_t i = 0; i < texts.size(); ++i) {
    const std::string& text = texts[i];
    RecoveryPlan& plan = config.recovery_plans["p" + std::to_string(i)];
    plan.site = "s";
    plan.vms = {"v"};
    plan.disks[text] = text;
    plan.after_start["v"] = {"/bin/p", text, text};
    Probe probe;
    probe.name = "p";
    probe.kind = ProbeKind::http;
    probe.port = 80;
    probe.body = text;
    config.profiles["p" + std::to_string(i)].health.emplace().probes = {probe};
  }
  const std::string yaml = write_declarations(config).at("cluster.yaml");
  INFO(yaml.substr(0, 3000));
  CHECK_FALSE(needs_escaping(yaml));
  const test::TemporaryFolder folder;
  std::ofstream(folder.path + "/a.yaml", std::ios::binary) << yaml;
  const LoadedDeclarations loaded = load_declarations(folder.path, {});
  for (const ConfigError& error : loaded.errors) FAIL(error.str());
  CHECK(loaded.declarations.recovery_plans == config.recovery_plans);
  CHECK(loaded.declarations.profiles == config.profiles);
}

std::string character(std::uint32_t code) {
  std::string text;
  utf8::append(code, std::back_inserter(text));
  return text;
}

}  // namespace

TEST_CASE("export texts: the words that mean something in YAML are preserved") {
  expect_preserved({"<<",       "~",     "null",          "NULL",    "---",    "...",
                    "--- a",    "-",     "- a",           "?",       "? a",    ":",
                    "::1",      "a:",    "a: b",          "a #b",    "a#b",    " a",
                    "a ",       "%YAML", "!!str",         "x-a",     "\\",     "\\n",
                    "a\r\nb\r", "\n",    "\u201ca\u201d", "\u2013a", "\u00a0", "\ufeffa"});
}

TEST_CASE("export texts: a long key is preserved, whatever the length of its escapes") {
  expect_preserved({std::string(1000, 'a'), std::string(1025, 'a'), std::string(600, '\t'),
                    std::string(limits::kDetail, '"')});
}

TEST_CASE("export texts: each character is preserved") {
  std::vector<std::string> texts;
  for (const std::uint32_t first : {0x0U, 0x2000U, 0xfd00U, 0xfe00U, 0xff00U, 0x10ff00U}) {
    for (std::uint32_t code = first; code < first + 256; ++code) {
      if (has_control(character(code))) continue;
      texts.push_back(character(code));
      texts.push_back("a" + character(code) + "b");
    }
  }
  expect_preserved(texts);
}

TEST_CASE("export texts: any mixture of special characters is preserved") {
  const std::u32string alphabet =
      U"  --::,?#[]{}&*!|>'\"%@`\\<~.aé0\t\n\r\x85\xa0\x2013\x201c\x2028\x202e\xfeff\xffff\x1f427";
  for (std::uint64_t seed = 1; seed <= test::cases(100); ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    std::vector<std::string> texts(30);
    for (std::string& text : texts) {
      for (auto n = prng.between(1, 4); n > 0; --n) {
        text += character(alphabet[prng.below(alphabet.size())]);
      }
    }
    expect_preserved(texts);
  }
}

}  // namespace export_texts_test
