// The limits of the readers admit all that a cluster can store, and bound the cost of the rest.
#include "clusterd/config/input_limits.h"

#include <fmt/core.h>

#include <filesystem>
#include <fstream>

#include "clusterd/base/serialize.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/domain_file.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/config/input_files.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/engine/admin/commands/state_size.h"
#include "clusterd/engine/admin/commands/usable_paths.h"
#include "clusterd/model/config/finding_limit.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/config_limits.h"
#include "tests/support/catch.h"
#include "tests/support/large_texts.h"
#include "tests/support/source_file.h"
#include "tests/support/temporary_folder.h"

namespace input_limits_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

struct Files : test::TemporaryFolder {
  void write(const std::string& name, const std::string& text) const {
    std::ofstream(path + "/" + name, std::ios::binary) << text;
  }
  [[nodiscard]] LoadedDeclarations load() const { return load_declarations(path, {}); }
};

LoadedDeclarations load(const std::string& text) {
  const Files files;
  files.write("a.yaml", text);
  return files.load();
}

// Replaces {0} with the numbers from 0.
std::string repeated(std::size_t count, const std::string& pattern) {
  std::string text;
  for (std::size_t i = 0; i < count; ++i) text += fmt::format(fmt::runtime(pattern), i);
  return text;
}

void expect_refused(const LoadedDeclarations& loaded, const std::string& cause) {
  REQUIRE(loaded.errors.size() == 1);
  INFO(loaded.errors[0].message);
  CHECK(loaded.errors[0].message.find(cause) != std::string::npos);
  CHECK(loaded.declarations == Declarations());
}

// Sets every number to its longest form, and every other fixed-size value to one that is written.
template <class T>
void make_verbose(T& value, const schema::Format& format = {}) {
  using namespace serialize_detail;
  if constexpr (std::is_same_v<T, bool>) {
    value = !value;
  } else if constexpr (std::is_enum_v<T>) {
    value = value == enum_last(T{}) ? T{} : enum_last(T{});
  } else if constexpr (std::is_integral_v<T> || std::is_same_v<T, Duration>) {
    value = static_cast<T>(format.max - 1);
  } else if constexpr (is_optional<T>::value) {
    make_verbose(value.emplace(), format);
  } else if constexpr (schema::Section<T>) {
    schema::for_each_key(value, [](const auto& key) { make_verbose(key.value, key.format); });
  }
}

// Requires that a cluster which is filled with such objects can read its export.
void expect_export_fits(const Configuration& config) {
  const std::string yaml = write_declarations(config).at("cluster.yaml");
  YamlSession session;
  ConfigErrors errors;
  REQUIRE(parse_yaml_documents("", yaml, session, errors));
  const std::size_t copies = limits::kDeclarations / encoded_size(config);
  CHECK(copies * yaml.size() <= kMaxYamlBytes);
  CHECK(copies * (kMaxYamlValues - session.values_left) <= kMaxYamlValues);
}

}  // namespace

TEST_CASE("input limits: 10,000 VMs are read from one file each, and from their export") {
  const Files files;
  const std::string description(500, 'd');
  for (int i = 0; i < 10'000; ++i) {
    files.write(fmt::format("{}.yaml", i),
                fmt::format("vms: {{ v{}: {{ isos: /a.iso, description: {} }} }}", i, description));
  }
  const LoadedDeclarations loaded = files.load();
  REQUIRE(loaded.errors.empty());
  CHECK(loaded.declarations.vms.size() == 10'000);
  const std::string yaml = write_declarations(merge({}, loaded.declarations)).at("cluster.yaml");
  CHECK(yaml.size() > 5'000'000);
  CHECK(load(yaml).declarations.vms == loaded.declarations.vms);
}

TEST_CASE("input limits: the most verbose configurations that a cluster can store are readable") {
  Configuration config;
  const auto for_each_name = [](const auto& add) {
    for (int i = 0; i < 300; ++i) add(std::to_string(i));
  };
  VmPolicy policy;
  make_verbose(policy);
  SECTION("policies") {
    for_each_name([&](const std::string& name) { config.profiles[name] = policy; });
  }
  SECTION("probes") {
    Probe probe;
    probe.kind = GENERATE(ProbeKind::heartbeat, ProbeKind::http, ProbeKind::script);
    probe.name = "a";
    make_verbose(probe);
    policy.health->probes.assign(limits::kProbes, probe);
    for_each_name([&](const std::string& name) { config.profiles[name] = policy; });
  }
  SECTION("short items") {
    policy.health->repair.assign(256, "\t");
    for_each_name([&](const std::string& name) { config.profiles[name] = policy; });
  }
  SECTION("escapes") {
    const std::string text = repeated(500, GENERATE("\t", "\xc2\x80"));
    for_each_name([&](const std::string& name) { config.profiles[name].description = text; });
  }
  SECTION("repositories") {
    for_each_name([&](const std::string& name) { make_verbose(config.repositories[name]); });
  }
  SECTION("resources") {
    for_each_name([&](const std::string& name) { make_verbose(config.resources[name]); });
  }
  SECTION("fence devices") {
    for_each_name([&](const std::string& name) { make_verbose(config.fence_devices[name]); });
  }
  expect_export_fits(config);
}

TEST_CASE("input limits: no cluster can store as many VMs as the readers refuse") {
  const auto cost_of = [](const Declarations& declared) {
    Configuration none;
    none.nodes["n1"];
    const Configuration one = merge(none, declared);
    return std::pair(encoded_size(one) - encoded_size(none),
                     snapshot_budget({}, one) - snapshot_budget({}, none));
  };
  const auto most = [&](const Declarations& declared) {
    const auto [stored, budget] = cost_of(declared);
    return std::min(limits::kDeclarations / stored, limits::kSnapshot / budget);
  };
  const std::string xml =
      "<domain type='kvm'><name>a</name><uuid>5ca1e000000040008000000000000001</uuid>"
      "<memory>1024</memory><os><type>hvm</type></os></domain>";
  ConfigErrors errors;
  Declarations smallest;
  smallest.vms["a"].domain = read_domain("", xml, "a", errors).value();
  smallest.domain_xml[digest_of(xml)] = xml;
  CHECK(most(smallest) < std::min(kMaxYamlFiles, limits::kElements));
  Declarations generated = load("vms: { a: { memory: 1M, isos: /a } }").declarations;
  REQUIRE(generate_domains(generated, {}, {}).empty());
  CHECK(most(generated) < kMaxGeneratedVms);
  const VmDeclaration vm = generated.vms.at("a");
  for (std::size_t i = 1; i < kMaxGeneratedVms; ++i) {
    generated.vms[fmt::format("a{:05}", i)].hardware = vm.hardware;
  }
  CHECK(check_request_size(generated).empty());
  generated.vms["b"] = vm;
  CHECK(check_request_size(generated).at(0).notice == notice::config_too_many_generated);
}

TEST_CASE(
    "input limits: a request may be as large as a stored configuration, but not much larger") {
  Declarations declared;
  const auto fill_to = [&](std::size_t bytes) {
    while (declared.domain_xml.size() * limits::kDomainXml <= bytes) {
      auto xml = test::uncompressed(limits::kDomainXml, std::to_string(declared.domain_xml.size()));
      declared.domain_xml[xml.digest()] = xml;
    }
  };
  fill_to(limits::kDeclarations);
  CHECK(check_request_size(declared).empty());
  fill_to(limits::kRequest);
  CHECK(check_request_size(declared).at(0).notice == notice::config_request_too_large);
}

TEST_CASE("input limits: nothing is read if the files are too many, or too large together") {
  const Files files;
  files.write("a.yaml", "nodes: { a: }");
  for (const char* name : {"b.yaml", "c.yaml"}) {
    files.write(name, "");
    std::filesystem::resize_file(files.path + "/" + name, kMaxYamlBytes / 2);
  }
  expect_refused(files.load(), "too much YAML");
  ConfigErrors errors;
  CHECK(find_yaml_files({files.path}, errors, 3).size() == 3);
  CHECK(find_yaml_files({files.path}, errors, 2).empty());
  CHECK(errors.size() == 1);
}

TEST_CASE("input limits: the parser stops at a limit") {
  expect_refused(load("x-a: [" + repeated(limits::kElements + 1, "a,") + "]"), "too many items");
  expect_refused(load("vms: " + std::string(600'000, '[')), "nested too deeply");
  YamlSession session{.values_left = 5};
  ConfigErrors errors;
  CHECK(parse_yaml_documents("", "a: b", session, errors));
  CHECK_FALSE(parse_yaml_documents("", "a: b", session, errors));
  CHECK(session.is_over_limit);
}

TEST_CASE("input limits: a JSON document is read piece by piece") {
  const std::string text = "\"" + std::string(1000, ',') + "\",";
  CHECK(load("{\"x-a\": [" + repeated(600, text) + "0]}").errors.empty());
}

TEST_CASE("input limits: errors beyond the limit are counted, and end the checks") {
  const LoadedDeclarations loaded = load("x-a: &a {" + repeated(300, "k{0}: 1,") +
                                         "}\nprofiles:\n" + repeated(300, "  p{0}: *a\n"));
  CHECK(loaded.errors.size() == ConfigErrors::kLimit);
  CHECK(loaded.errors.left_out() == 90'000 - ConfigErrors::kLimit);
  CHECK(loaded.declarations == Declarations());
  ConfigErrors errors;
  const std::string xml =
      "<domain><devices>" + repeated(500, "<interface/>") + "</devices></domain>";
  CHECK_FALSE(read_domain("a.xml", xml, "a", errors));
  CHECK(errors.size() + errors.left_out() == 505);
}

TEST_CASE("input limits: XML that libvirt would find too deep is refused before it is read") {
  ConfigErrors errors;
  const std::string xml = "<domain><devices><rng>" + repeated(30'000, "<a>") +
                          repeated(30'000, "</a>") + "</rng></devices></domain>";
  CHECK_FALSE(read_domain("a.xml", xml, "a", errors));
  REQUIRE(errors.size() == 1);
  CHECK(errors[0].message.starts_with("nested too deeply"));
}

TEST_CASE("reference: the limits in the manual are those of the code") {
  std::ifstream in(test::source_file("docs/reference/configuration.md"));
  const std::string page{std::istreambuf_iterator<char>(in), {}};
  const auto mib = [](std::size_t bytes) { return fmt::format("{} MiB", bytes >> 20); };
  const auto kib = [](std::size_t bytes) { return fmt::format("{} KiB", bytes >> 10); };
  const auto thousands = [](std::size_t n) { return fmt::format("{},{:03}", n / 1000, n % 1000); };
  std::size_t disks = 0;
  while (domain::disk_position(fmt::format("vd{:c}", 'a' + disks))) ++disks;
  std::size_t interfaces = 0;
  while (domain::network_position(fmt::format("eth{}", interfaces))) ++interfaces;
  for (const std::string& row : {
           fmt::format("| {}, with compressed XML, in a replicated state of {} |",
                       mib(limits::kDeclarations), mib(limits::kSnapshot)),
           fmt::format("| {} files among {} million directory entries; {}; {} million keys",
                       thousands(kMaxYamlFiles), kMaxDirectoryEntries / 1'000'000,
                       mib(kMaxYamlBytes), kMaxYamlValues / 1'000'000),
           fmt::format("| {} items in a list or mapping; {} levels |", thousands(limits::kElements),
                       kMaxYamlDepth),
           fmt::format("| {}, counting {} bytes", mib(kMaxAliasBytes), kAliasBytesPerValue),
           fmt::format("| {}; {} levels |", kib(limits::kDomainXml), kMaxXmlDepth),
           fmt::format("| {} disks, {} interfaces", disks, interfaces),
           fmt::format("More than {} such VMs", thousands(kMaxGeneratedVms)),
           fmt::format("| {} `storage`, {} `mirrors`, {} `sites`, {} `recovery_plans` |",
                       kMaxStoragePools, kMaxMirrors, kMaxSites, kMaxRecoveryPlans),
           fmt::format("| {} bytes |", kMaxDiskPath),
           fmt::format("| {} from reading the files, and {} of each other kind",
                       ConfigErrors::kLimit, kMaxFindingsOfKind),
       }) {
    INFO(row);
    CHECK((page.find(row) != page.npos));
  }
}

}  // namespace input_limits_test
