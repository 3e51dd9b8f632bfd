// The forms of YAML that mean the same as the plain form, and the ambiguous ones that are errors.
#include <fmt/core.h>

#include <filesystem>
#include <fstream>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/config/web_config.h"
#include "clusterd/model/config/quantity.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace yaml_forms_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

namespace fs = std::filesystem;
using Positions = std::vector<std::string>;

void expect_same(const std::string& form, const std::string& plain) {
  CAPTURE(form);
  const LoadedDeclarations first = parse_declarations("form", form);
  const LoadedDeclarations second = parse_declarations("plain", plain);
  for (const ConfigError& error : first.errors) FAIL_CHECK(error.str());
  for (const ConfigError& error : second.errors) FAIL_CHECK(error.str());
  CHECK(first.declarations == second.declarations);
}

// Returns "LINE:COLUMN" for each error in the text.
Positions errors_in(const std::string& text) {
  Positions positions;
  for (const ConfigError& error : parse_declarations("text", text).errors) {
    positions.push_back(fmt::format("{}:{}", error.place.line, error.place.column));
  }
  return positions;
}

// Returns a file whose aliases double in size from each line to the next.
std::string doubling(int lines) {
  std::string text = "x-0: &a0 [x]\n";
  for (int i = 1; i < lines; ++i) text += fmt::format("x-{0}: &a{0} [*a{1}, *a{1}]\n", i, i - 1);
  return text;
}

struct Tree : test::TemporaryFolder {
  std::string write(const std::string& name, const std::string& text) const {
    const fs::path file = fs::path(path) / name;
    fs::create_directories(file.parent_path());
    std::ofstream(file) << text;
    return file.string();
  }
  [[nodiscard]] LoadedDeclarations load() const { return load_declarations(path, {}); }
};

}  // namespace

TEST_CASE("yaml forms: aliases and merge keys are expanded") {
  expect_same("vms: { a: &v { priority: &p 7 }, b: *v, c: { vcpus: *p } }",
              "vms: { a: { priority: 7 }, b: { priority: 7 }, c: { vcpus: 7 } }");
  const std::string bases = "x-a: &a { priority: 1, vcpus: 1 }\nx-b: &b { vcpus: 2, group: g }\n";
  expect_same(bases + "vms: { v: { priority: 3, <<: [*a, *b] } }",
              "vms: { v: { priority: 3, vcpus: 1, group: g } }");
  expect_same(bases + "x-c: &c { <<: *b, vcpus: 4 }\nvms:\n  v:\n    !!merge <<: *c\n",
              "vms: { v: { vcpus: 4, group: g } }");
  expect_same("x-n: &n { n1: {} }\nnodes: { <<: *n, n2: {} }", "nodes: { n1: {}, n2: {} }");
}

TEST_CASE("yaml forms: invalid aliases and merge keys are errors") {
  CHECK(errors_in("vms: &a { v: *a }") == Positions{"1:14"});
  CHECK(errors_in("vms: &a { <<: *a }") == Positions{"1:15"});
  CHECK(errors_in("vms: *a") == Positions{"1:6"});
  CHECK(errors_in("x-a: &a {}\n---\nvms: *a") == Positions{"3:6"});
  CHECK(errors_in("vms: { <<: text }") == Positions{"1:12"});
  CHECK(errors_in("vms: { <<: {}, <<: {} }") == Positions{"1:16"});
  CHECK(errors_in("vms: { '<<': {} }") == Positions{"1:8"});
  CHECK(errors_in("x-a: &a { vcpus: 1, vcpus: 2 }\nvms: { v: { <<: *a } }") == Positions{"1:21"});
}

TEST_CASE("yaml forms: the expansion of aliases is bounded in size and depth") {
  CHECK(errors_in(doubling(10)).empty());
  CHECK(errors_in(doubling(30)).size() == 1);
  std::string deep = "x-0: &a0 x\n";
  for (int i = 1; i < 40; ++i) deep += fmt::format("x-{0}: &a{0} [*a{1}]\n", i, i - 1);
  CHECK(errors_in(deep).size() == 1);

  std::string wide = "x-a: &a " + std::string(100'000, 'x') + "\nx-b:\n";
  for (int i = 0; i < 600; ++i) wide += "  - *a\n";
  Tree tree;
  tree.write("a.yaml", wide);
  CHECK(tree.load().errors.empty());
  tree.write("b.yaml", wide);
  CHECK(tree.load().errors.size() == 1);
}

TEST_CASE("yaml forms: a file may have several documents, or none") {
  const std::string plain = "nodes: { n1: {}, n2: {} }";
  expect_same("---\nnodes: { n1: {} }\n---\n# none\n--- # last\nnodes: { n2: {} }\n---", plain);
  expect_same(
      "\xEF\xBB\xBF%YAML 1.2\r\n---\r\nnodes:\r\n  n1:\r\n...\r\n---\r\nnodes:\r\n  n2:\r\n",
      plain);
  for (const char* empty : {"", "\n", "# comment", "---\n", "null"}) expect_same(empty, "{}");
  CHECK(errors_in("nodes: { n1: {} }\n---\nnodes: { n1: {} }") == Positions{"3:10"});
  CHECK(errors_in("cluster: {}\n---\ncluster: {}") == Positions{"3:10"});
  CHECK(errors_in("  nodes: {}\nvms: {}") == Positions{"2:1"});
  CHECK(errors_in("{}\n---\n, a").size() == 1);
}

TEST_CASE("yaml forms: booleans have the usual spellings") {
  const auto vm = [](const std::string& word) {
    return "vms: { v: { preemptible: " + word + " } }";
  };
  for (const char* word : {"True", "TRUE", "yes", "On", "'true'", "1"}) {
    expect_same(vm(word), vm("true"));
  }
  for (const char* word : {"False", "NO", "off", "n", "0"}) expect_same(vm(word), vm("false"));
  CHECK(errors_in(vm("2")) == Positions{"1:26"});
}

TEST_CASE("yaml forms: sizes have binary units, and a unit with two meanings is an error") {
  const auto size = [](const char* text) { return parse_quantity(text, schema::Kind::size); };
  for (const char* text : {"4G", "4g", "4Gi", "4 GiB", "4096M", "4.0G", "4294967296B"}) {
    CHECK(size(text) == 4ULL << 30);
  }
  CHECK(size("1.5GiB") == 1536ULL << 20);
  CHECK(size("0") == 0U);
  for (const char* text : {"4GB", "4mb", "4096", "G", "", "1G512M", "1,5G", "0.1K", "4.G", "4g gi",
                           "-4G", "16777216T"}) {
    CAPTURE(text);
    CHECK_FALSE(size(text));
  }
}

TEST_CASE("yaml forms: durations may have several parts") {
  const auto ms = [](const char* text) { return parse_quantity(text, schema::Kind::duration); };
  for (const char* text : {"1h30m", "1h 30min", "1.5h", "90 minutes", "1h29m59s1000ms"}) {
    CHECK(ms(text) == 5'400'000U);
  }
  CHECK(ms("1w1d") == ms("192h"));
  CHECK(format_quantity(ms("1w").value(), schema::Kind::duration) == "168h");
  for (const char* text : {"60", "1h30", "30m1h", "1m30m", "1M", "1:30", "0.5ms", "1y",
                           "18446744073709550s18446744073709550ms"}) {
    CAPTURE(text);
    CHECK_FALSE(ms(text));
  }
}

TEST_CASE("yaml forms: a single value is a list of one") {
  expect_same("vms: { v: { requires: san, placement: { prefer: n1, avoid: n2 } } }",
              "vms: { v: { requires: [san], placement: { prefer: [n1], avoid: [n2] } } }");
  expect_same("vms: { v: { health: { probes: { name: p, exec: { command: /bin/p } } } } }",
              "vms: { v: { health: { probes: [{ name: p, exec: { command: [/bin/p] } }] } } }");
  expect_same("nodes: { a: { fencing: x }, b: { fencing: [x] }, c: { fencing: [x, [y, z]] } }",
              "nodes: { a: { fencing: [[x]] }, b: { fencing: [[x]] },"
              " c: { fencing: [[x], [y, z]] } }");
  CHECK(errors_in("nodes: { a: { fencing: [x, y] } }") == Positions{"1:24"});
  CHECK(errors_in("vms: { v: { health: { repair: { command: /bin/p -v } } } }") ==
        Positions{"1:42"});
  CHECK(errors_in("vms:\n  v:\n    requires: a, b") == Positions{"3:15"});
}

TEST_CASE("yaml forms: an empty key for a list or a mapping counts as omitted") {
  expect_same("cluster:\nnodes:\n  n1:\n    labels:\n    capacity:\n    fencing:\nsites:\n",
              "nodes: { n1: {} }");
  expect_same("cluster:\n  fencing:\n  timers:\n", "cluster: {}");
  expect_same("profiles:\n  p:\nvms:\n  v:\n    placement:\n    backup:\n    requires:\n",
              "profiles: { p: {} }\nvms: { v: {} }");
  for (const char* text : {"vms: { v: { state: } }", "vms: { v: { health: { guest_agent: } } }",
                           "vms: { v: { health: { networks: } } }",
                           "vms: { v: { health: { probes: [~] } } }", "fence_devices: { b: }",
                           "sites: { s: { addresses: } }", "nodes: { n: { fencing: [~] } }"}) {
    CAPTURE(text);
    CHECK_FALSE(errors_in(text).empty());
  }
}

TEST_CASE("yaml forms: node settings accept the same forms, in one document") {
  const Tree tree;
  const auto load = [&](const char* text) { return load_node_settings(tree.write("a", text)); };
  const auto settings = std::get<NodeSettings>(
      load("---\nx-d: &d /d\nrun_dir: *d\ndetect_hung_io: No\nweb_names: ha\n---\n"));
  CHECK(settings.run_dir == "/d");
  CHECK_FALSE(settings.detect_hung_io);
  CHECK(settings.web_names == std::set<std::string>{"ha"});
  CHECK(std::get<ConfigErrors>(load("run_dir: /a\n---\nrun_dir: /b\n")).at(0).place.line == 3);
}

TEST_CASE("yaml forms: an empty key does not turn off the protection of the web console") {
  const Tree tree;
  ConfigErrors errors;
  const char* text = GENERATE("basic_auth_users:\n", "tls_server_config:\n");
  CHECK(load_web_config(tree.write("web.yml", text), errors).users.empty());
  CHECK_FALSE(errors.empty());
}

TEST_CASE("yaml files: subdirectories are read, and hidden files and backups are not") {
  const Tree tree;
  tree.write("a.yaml", "nodes: { a: }");
  tree.write("sub/deep.yaml/b.YML", "nodes: { b: }");
  tree.write("empty.yaml", "");
  for (const char* name : {".git/c.yaml", ".c.yaml", "a.yaml~", "#a.yaml#", "a.yaml.bak"}) {
    tree.write(name, "[");
  }
  fs::create_symlink("user@host.1", tree.path + "/.#a.yaml");
  CHECK(tree.load().errors.empty());
  CHECK(tree.load().declarations.nodes.size() == 2);
  CHECK(load_declarations(tree.path + "/.git", {}).errors.at(0).place.file.ends_with("c.yaml"));
}

TEST_CASE("yaml files: a file with several names is read once, and a broken link is an error") {
  const Tree tree;
  const std::string file = tree.write("sub/a.yaml", "nodes: { a: }");
  fs::create_symlink("..", tree.path + "/sub/loop");
  fs::create_symlink("sub/a.yaml", tree.path + "/link.yaml");
  const LoadedDeclarations loaded =
      load_declarations(std::set{tree.path, tree.path + "/sub", file}, {});
  CHECK(loaded.errors.empty());
  CHECK(loaded.declarations.nodes.size() == 1);
  fs::create_symlink("self", tree.path + "/self");
  fs::create_symlink("unmounted", tree.path + "/vms");
  CHECK(tree.load().errors.size() == 2);
}

TEST_CASE("yaml files: a domain is relative to its YAML file, also behind a link") {
  const Tree tree;
  tree.write("real/vms/v.yaml", "vms: { v: { domain: ../v.xml } }");
  tree.write("real/v.xml",
             "<domain type='qemu'><name>v</name><uuid>00000000-0000-4000-8000-000000000001</uuid>"
             "<memory>1024</memory><os><type>hvm</type></os></domain>");
  tree.write("top/v.xml", "another file");
  fs::create_symlink("../real/vms", tree.path + "/top/vms");
  const LoadedDeclarations loaded = load_declarations(tree.path + GENERATE("/real", "/top"), {});
  CHECK(loaded.errors.empty());
  CHECK(loaded.domain_files.size() == 1);
}

TEST_CASE("yaml forms: a description may be a block, but has no control characters") {
  expect_same("nodes:\n  n1:\n    description: |\n      a: b\n      # c\n",
              R"(nodes: { n1: { description: "a: b\n# c\n" } })");
  CHECK(errors_in(R"(nodes: { n1: { description: "\e[2J" } })") == Positions{"1:29"});
}

}  // namespace yaml_forms_test
