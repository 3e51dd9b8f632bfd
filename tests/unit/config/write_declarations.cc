// An exported configuration must load back unchanged.
#include "clusterd/config/write_declarations.h"

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/domain_file.h"
#include "clusterd/config/time_zone.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/serialization.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/random_value.h"
#include "tests/support/source_file.h"
#include "tests/support/temporary_folder.h"

namespace write_declarations_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

void expect_same_after_export(const Configuration& config) {
  const test::TemporaryFolder folder;
  std::filesystem::create_directory(folder.path + "/domains");
  const auto files = write_declarations(config);
  for (const auto& [name, text] : files) {
    std::ofstream(folder.path + "/" + name, std::ios::binary) << text;
  }
  INFO(files.at("cluster.yaml"));
  const LoadedDeclarations loaded = load_declarations(folder.path, {});
  for (const ConfigError& error : loaded.errors) UNSCOPED_INFO(error.str());
  REQUIRE(loaded.errors.empty());
  Configuration back = merge(Configuration{}, loaded.declarations);
  back.version = config.version;
  REQUIRE((serialized(back) == serialized(config)));
}

// Adjusts a random configuration so that the loader could have produced it. References between
// objects stay invalid, because the loader does not check them.
class Loadable {
 public:
  explicit Loadable(Prng& prng) : prng_(prng) {}

  template <class T>
  void fit(T& value) {
    using namespace serialize_detail;
    if constexpr (std::is_same_v<T, bool> || std::is_enum_v<T> || is_strong_id<T>::value ||
                  std::is_same_v<T, DomainFacts> || std::is_same_v<T, DomainTexts>) {
      // Any value is valid. rules(Configuration&) replaces the last two types.
    } else if constexpr (std::is_same_v<T, Duration>) {
      const Duration unit(one_of({1, 1000, 60'000, 3'600'000}));
      value = std::max(value - value % unit, Duration(10'000));
    } else if constexpr (std::is_same_v<T, std::uint64_t>) {
      value = (value + 1) << one_of({0, 10, 20});
    } else if constexpr (std::is_integral_v<T>) {
      value = std::max(value, T{1});
    } else if constexpr (std::is_same_v<T, std::string>) {
      std::erase_if(value, [](char c) { return !is_name({&c, 1}); });
      if (prng_.chance(100)) value = one_of({"null", "true", "1e3", "0x1f", "n.1-a_b"});
    } else if constexpr (is_optional<T>::value) {
      if (value) fit(*value);
    } else if constexpr (is_list<T>::value || is_set<T>::value) {
      T fitted;
      for (auto element : value) {
        fit(element);
        if (std::find(fitted.begin(), fitted.end(), element) != fitted.end()) continue;
        fitted.insert(fitted.end(), element);
      }
      value = fitted;
    } else if constexpr (std::is_same_v<T, UtcOffsets>) {
      value.clear();  // they follow from the name of the zone
    } else if constexpr (is_map<T>::value) {
      T fitted;
      for (const auto& [key, drawn] : value) {
        auto element = drawn;
        std::string name = key;
        fit(name);
        if constexpr (std::is_same_v<typename T::mapped_type, std::string>) {
          element = text();
        } else {
          fit(element);
        }
        fitted.emplace(name, element);
      }
      value = fitted;
    } else {
      T::fields(value, [this](auto&... members) { (fit(members), ...); });
      rules(value);
    }
  }

 private:
  template <class T>
  T one_of(std::initializer_list<T> all) {
    return all.begin()[prng_.below(all.size())];
  }
  // Returns text with characters that are special in YAML.
  std::string text() {
    static const std::string kMarks = "-~ #:\t\n'\"\\%a[],{}|>&*!?@=0";
    std::string text = prng_.chance(10) ? "\r" : "";  // switches the export to double quotes
    for (auto n = prng_.between(1, 4); n > 0; --n) {
      text += prng_.chance(800) ? std::string(1, kMarks[prng_.below(kMarks.size())])
                                : one_of<std::string>({"null", "\xc3\xa9", "\xe2\x80\xa8",
                                                       "\xef\xbb\xbf", "\xf0\x9f\x90\xa7"});
    }
    return text;
  }
  std::vector<std::string> command() { return {"/" + text(), text(), text()}; }

  template <class T>
  void rules(T&) {}
  void rules(Overcommit& o) { o = {factor(), factor(), factor()}; }
  std::uint32_t factor() { return static_cast<std::uint32_t>(prng_.between(1, limits::kFactor)); }
  void rules(ClusterSettings& s) {
    s.time_zone = "Europe/Berlin";
    s.utc_offsets = read_time_zone(s.time_zone).value();
    for (auto& [name, path] : s.storage_heartbeats) path = "/" + path;
  }
  void rules(Timers& t) { t.qemu_hang_timeout = std::max(t.qemu_hang_timeout, Duration(45'000)); }
  void rules(ConditionSettings& c) {
    c.storage_loss_timeout = std::max(c.storage_loss_timeout, Duration(30'000));
  }
  void rules(FenceDevice& d) {
    for (auto& [name, path] : d.secrets) path = "/" + path;
  }
  void rules(OcfResource& r) {
    for (auto& [name, path] : r.secrets) path = "/" + path;
  }
  void rules(Repository& r) {
    for (auto& [name, path] : r.secrets) path = "/" + path;
    r.ca_file = "/" + r.ca_file;
  }
  void rules(Site& s) {
    s.addresses.assign(1, "192.0.2.7:7443");
    s.journal_dir = "/" + s.journal_dir;
    s.ceph_config = "/" + s.ceph_config;
  }
  void rules(RecoveryPlan& p) {
    p.vms.insert("web");
    p.disks["/" + text()] = "/" + text();
    for (auto* names : {&p.bridges, &p.placement.nodes, &p.repositories}) {
      for (auto& [from, to] : *names) to = from;
    }
    for (auto& [vm, words] : p.after_start) words = command();
    p.received = false;
    p.files.clear();
  }
  void rules(NodeDeclaration& n) {
    std::erase(n.fencing, std::vector<std::string>{});
    for (auto& [uplink, interface] : n.uplinks) interface = uplink;
  }
  void rules(NodeMirroring& m) { m.address = one_of({"192.0.2.7", "fd00::7"}); }
  void rules(ExistingCopy& c) {
    c = {"/" + c.device, one_of({"", "/dev/meta"}), one_of({"", "fd00::7"})};
  }
  void rules(MirrorDeclaration& m) { m.verify_every = Duration(one_of({0, 90'000, 86'400'000})); }
  void rules(Preference& p) {
    std::set<std::string> listed;
    for (auto& tier : p.nodes) {
      std::erase_if(tier, [&](const std::string& node) { return listed.contains(node); });
      listed.insert(tier.begin(), tier.end());
    }
    std::erase(p.nodes, std::vector<std::string>{});
  }
  void rules(Probe& p) {
    const Probe defaults;
    const bool runs = p.kind == ProbeKind::exec || p.kind == ProbeKind::script;
    const bool http = p.kind == ProbeKind::http;
    p.port = runs ? defaults.port : p.port;
    p.command = runs ? command() : defaults.command;
    p.path = http ? "/" + text() : defaults.path;
    p.body = http ? text() : defaults.body;
    p.expect = http ? static_cast<std::uint16_t>(prng_.between(100, 599)) : defaults.expect;
  }
  void rules(HealthPolicy& h) {
    for (std::size_t i = 0; i < h.probes.size(); ++i) h.probes[i].name += std::to_string(i);
    h.address = one_of({"", "192.0.2.7", "fd00::7"});
    h.networks.clear();
    if (h.address.empty()) h.networks = {"192.0.2.0/24", "fd00::/64", "::/0"};
    if (h.repair.empty()) {
      h.repair_timeout = HealthPolicy{}.repair_timeout;
    } else {
      h.repair = command();
    }
  }
  void rules(StoragePool& p) {
    p.directory = "/" + p.directory;
    p.heartbeat = "/" + p.heartbeat;
    for (auto& [name, path] : p.luns) path = "/" + path;
  }
  void rules(DeclaredDisk& d) { d.image = "/" + d.image; }
  void rules(DeclaredNetwork& n) { n.gateway = n.dns = {"192.0.2.1", "fd00::1"}; }
  void rules(CloudInit& c) { c.user_data = text(); }
  void rules(VmPolicy& policy) {
    if (!policy.hardware) return;
    VmHardware& hardware = *policy.hardware;
    hardware.uuid.clear();
    hardware.time_zone = "Asia/Tokyo";
    for (std::string& iso : hardware.isos) iso.insert(0, "/");
    for (auto& [target, disk] : hardware.disks) disk.volume.clear();
    for (auto& [name, network] : hardware.networks) {
      network.mac.clear();
      network.address.clear();
    }
    if (hardware.cloud_init) hardware.cloud_init->volume.clear();
  }
  void rules(VmDeclaration& vm) {
    vm.policy.hardware.reset();
    vm.inherited.clear();  // profile_hardware.cc tests the export of these
    if (prng_.chance(500)) vm.profile.clear();
    vm.filled_with.clear();  // the plan of a change derives it
    if (!vm.hardware.is_set() || prng_.chance(500)) {
      vm.hardware = {};
      return;
    }
    for (std::string& iso : vm.hardware.isos) iso = "/" + iso;
    if (!vm.hardware.time_zone.empty()) vm.hardware.time_zone = "Asia/Tokyo";
    // The loader leaves these two to generate_domains().
    vm.domain = {};
    vm.disk_sizes.clear();
  }
  void rules(Configuration& config) {
    config.domain_xml.clear();
    for (auto& [name, vm] : config.vms.edit_all()) {
      if (vm.hardware.is_set()) continue;
      const std::string xml =
          "<domain type='kvm'>\r\n<name>" + name + "</name><uuid>" + vm.domain.uuid.str() +
          "</uuid>\n<memory>" + std::to_string(prng_.between(1, 9999)) +
          "</memory><os><type/></os><!-- \xc3\xa9 \t --></domain>" + one_of({"", "\n", "\n\n "});
      ConfigErrors errors;
      vm.domain = read_domain("", xml, name, errors).value();
      config.domain_xml[vm.domain.xml] = xml;
    }
  }

  Prng& prng_;
};

}  // namespace

TEST_CASE("export: the example configuration loads back unchanged") {
  const auto loaded = load_declarations(test::source_file("etc/examples/cluster.yaml"), {});
  REQUIRE(loaded.errors.empty());
  Configuration config = merge(Configuration{}, loaded.declarations);
  config.version = ConfigVersion(7);
  expect_same_after_export(config);
}

TEST_CASE("export: a reload gives the same declarations, even if the stored facts are outdated") {
  Configuration config;
  for (int number = 10; number < 40; ++number) {
    const std::string name = "vm" + std::to_string(number);
    const std::string xml = "<domain type='kvm'><name>" + name +
                            "</name><uuid>5ca1e000-0000-4000-8000-0000000000" + name.substr(2) +
                            "</uuid><memory>1024</memory><os><type>hvm</type></os></domain>";
    ConfigErrors errors;
    config.vms[name].domain = read_domain("text", xml, name, errors).value();
    config.domain_xml.insert_or_assign(digest_of(xml), xml);
  }
  const test::TemporaryFolder folder;
  std::filesystem::create_directory(folder.path + "/domains");
  for (const auto& [name, text] : write_declarations(config, {"vms", {}})) {
    std::ofstream(folder.path + "/" + name, std::ios::binary) << text;
  }
  config.vms["vm38"].domain.machine = "other";
  config.vms["vm39"].domain.settings.clear();
  int calls = 0;
  const auto reload = [&] {
    return reload_declarations({folder.path}, {}, [&] {
      ++calls;
      return &config;
    });
  };
  CHECK((reload().declarations == load_declarations(folder.path, {}).declarations));
  CHECK(calls == 1);
  std::ofstream(folder.path + "/domains/vm37.xml") << "<domain/>";
  CHECK_FALSE(reload().errors.empty());
}

TEST_CASE("export: defaults are omitted, but an optional section that is set is written") {
  Configuration config;
  config.cluster.name = "prod";
  config.cluster.parallel_starts_per_node.reset();
  config.cluster.overcommit.memory = 1250;
  config.cluster.min_healthy_percent = 40;
  config.cluster.watchdog.lease = Duration(5000);
  config.cluster.watchdog.allow_unsafe = true;
  config.cluster.timers.ack_timeout = Duration(90'000);
  config.cluster.timers.restart_backoff = Duration(0);
  config.nodes["n1"].fencing = {{"bmc"}, {"pdu-a", "pdu-b"}};
  config.nodes["n2"];
  config.profiles["web"].restart = RestartPolicy{};
  config.profiles["web"].memory = 4ULL << 30;
  CHECK(write_declarations(config).at("cluster.yaml") == R"(cluster:
  name: prod
  overcommit:
    memory: 1.250
  limits:
    parallel_starts_per_node: null
  fencing:
    min_healthy: 40%
    watchdog:
      lease: 5s
    allow_unsafe_watchdog: true
  timers:
    ack_timeout: 90s
    restart_backoff: 0ms
fence_devices: {}
nodes:
  n1:
    fencing: [[bmc], [pdu-a, pdu-b]]
  n2: {}
profiles:
  web:
    restart: {}
    memory: 4GiB
vms: {}
)");
  expect_same_after_export(config);
  expect_same_after_export(Configuration{});
}

TEST_CASE("export: any configuration that the loader can produce loads back unchanged") {
  std::size_t vms = 0;
  for (std::uint64_t seed = 1; seed <= test::cases(300); ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    auto config = test::RandomValue(prng, 0).make<Configuration>();
    Loadable(prng).fit(config);
    expect_same_after_export(config);
    vms += config.vms.size();
  }
  CHECK(vms > 100);
}

}  // namespace write_declarations_test
