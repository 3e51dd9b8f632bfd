// Walks the configuration tables and checks each bound in the YAML loader and in the daemon.
#include <fstream>

#include "clusterd/base/serialize.h"
#include "clusterd/codec/validate.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/state.h"
#include "clusterd/notices/config.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace ranges_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

// Returns the daemon's rejection, which must be the same for a request, a log entry and a snapshot.
std::optional<Notice> daemon_rejection(const Declarations& declarations) {
  ApplyConfiguration request;
  request.upsert = declarations;
  const std::optional<Notice> rejection = validate(ControlRequest(request));
  CHECK(validate(Message{Epoch(1), Incarnation(1), ClusterTime{}, change_of(request)}) ==
        rejection);
  ClusterState state;
  state.config = merge({}, declarations);
  CHECK(validate(state) == rejection);
  return rejection;
}

// Sets one value after another to its bounds, and to the nearest values outside them.
class BoundsWalk {
 public:
  // The declarations contain every section, and an element in every container.
  BoundsWalk() {
    all_.cluster.emplace().storage_heartbeats = {{"san", "/dev/san"}};
    all_.cluster->conditions.subjects = {{"PSU 2", ConditionPolicy::evacuate}};
    all_.fence_devices["bmc"] = {"fence_x", {{"ip", "a"}}, {{"password", "/p"}}};
    NodeDeclaration& node = all_.nodes["n1"];
    node.provides = {"san"};
    node.labels = {{"rack", "r1"}};
    node.capacity = Resources{1ULL << 30, 1};
    node.fencing = {{"bmc"}};
    node.mirroring = NodeMirroring{"vms", "192.0.2.1"};
    all_.storage["s"] = {"/srv", RbdPool{"vms"}, {{"lun", "/dev/lun"}}, MirrorPool{{"n1"}}};
    HealthPolicy& health = all_.profiles["p"].health.emplace();
    health.repair = {"/bin/repair"};
    health.networks = {"192.0.2.0/24"};
    health.probes = {{.name = "a", .kind = ProbeKind::http, .port = 80},
                     {.name = "b", .kind = ProbeKind::exec, .command = {"/bin/b"}}};
    all_.vms["web"].policy.health.emplace().repair = health.repair;
  }

  // Returns the number of values that were rejected.
  std::size_t run() {
    schema::for_each_key(all_, [&](const auto& key) { this->walk(key.value, key.path(), {}); });
    return rejected_;
  }

 private:
  [[nodiscard]] ConfigErrors loader_errors() const {
    const std::string file = folder_.path + "/cluster.yaml";
    std::ofstream(file) << write_declarations(merge({}, all_)).at("cluster.yaml");
    return load_declarations(file, {}, Purpose::plan).errors;
  }

  template <class T>
  void expect(T& member, T value, const std::string& path, bool valid) {
    CAPTURE(path, valid);
    std::swap(member, value);
    const std::optional<Notice> rejection = daemon_rejection(all_);
    const ConfigErrors errors = loader_errors();
    std::swap(member, value);
    REQUIRE(errors.empty() == valid);
    REQUIRE(rejection.has_value() == !valid);
    if (valid) return;
    ++rejected_;
    REQUIRE(rejection == notice::config_invalid_value);
    CHECK(std::string(rejection->parts.at(1).text) == path);
    // The export omits port 0, which is the default, so the loader reports the probe instead.
    if (path.ends_with(".port")) return;
    // Some lists of one item are exported without brackets.
    const std::string single = path.ends_with("[0]") ? path.substr(0, path.size() - 3) : path;
    CHECK(std::any_of(errors.begin(), errors.end(), [&](const ConfigError& error) {
      return error.message.starts_with(path + ": ") || error.message.starts_with(single + ": ");
    }));
  }

  template <class T>
  void walk_number(T& member, const std::string& path, const schema::Format& format) {
    // A capacity of zero stands for no capacity, and is not exported.
    if (path.find(".capacity.") == path.npos)
      expect(member, static_cast<T>(format.min), path, true);
    expect(member, static_cast<T>(format.max), path, true);
    if (format.min > 0) expect(member, static_cast<T>(format.min - 1), path, false);
    // Above the highest port, this wraps around to 0, which is invalid too.
    expect(member, static_cast<T>(format.max + 1), path, false);
  }

  void walk_text(std::string& member, const std::string& path, const schema::Format& format) {
    const bool is_free = format.kind == schema::Kind::text || format.kind == schema::Kind::path ||
                         format.kind == schema::Kind::label_value;
    // The loader also requires that a time zone exists.
    if (is_free && !path.ends_with(".time_zone"))
      expect(member, std::string(format.max, '/'), path, true);
    expect(member, std::string(format.max + 1, is_free ? '/' : 'x'), path, false);
  }

  // Returns `count` copies of the first element, with distinct names where they need them.
  template <class Item>
  static std::vector<Item> repeated(const std::vector<Item>& list, std::size_t count, bool names) {
    std::vector<Item> copies(count, list.front());
    for (std::size_t i = 0; i < count; ++i) {
      if constexpr (std::is_same_v<Item, Probe>) {
        copies[i].name += std::to_string(i);
      } else if constexpr (std::is_same_v<Item, std::string>) {
        if (names) copies[i] += std::to_string(i);
      }
    }
    return copies;
  }

  template <class T>
  void walk(T& member, const std::string& path, const schema::Format& format) {
    using namespace serialize_detail;
    if constexpr (std::is_same_v<T, Duration> ||
                  (std::is_integral_v<T> && !std::is_same_v<T, bool>)) {
      walk_number(member, path, format);
    } else if constexpr (is_text<T>) {
      walk_text(member, path, format);
    } else if constexpr (is_optional<T>::value) {
      const T original = member;
      walk(member ? *member : member.emplace(), path, format);
      member = original;
    } else if constexpr (requires { member.edit_all(); }) {
      for (auto& [name, element] : member.edit_all()) walk(element, path + "." + name, format);
    } else if constexpr (is_map<T>::value) {
      for (auto& [name, element] : member) walk(element, path + "." + name, format);
    } else if constexpr (is_set<T>::value) {
      expect(member, T{std::string(format.max + 1, 'x')}, path + "[0]", false);
    } else if constexpr (is_list<T>::value) {
      for (std::size_t i = 0; i < member.size(); ++i) {
        walk(member[i], path + "[" + std::to_string(i) + "]", format);
      }
      if (member.empty() || format.max_items == limits::kElements) return;
      const bool names = format.kind == schema::Kind::name;
      expect(member, repeated(member, format.max_items, names), path, true);
      expect(member, repeated(member, format.max_items + 1, names), path, false);
    } else if constexpr (schema::Section<T>) {
      schema::for_each_key(member, [&](const auto& key) {
        this->walk(key.value, path + "." + key.path(), key.format);
      });
    }
  }

  const test::TemporaryFolder folder_;
  Declarations all_;
  std::size_t rejected_ = 0;
};

}  // namespace

TEST_CASE("ranges: the loader and the daemon enforce every bound of the tables") {
  CHECK(BoundsWalk().run() > 120);
}

TEST_CASE("ranges: the daemon rejects parallel_starts_per_node = 0 and names the key") {
  Declarations declarations;
  declarations.cluster.emplace().parallel_starts_per_node = 0;
  CHECK(daemon_rejection(declarations) ==
        notice::config_invalid_value("cluster.limits.parallel_starts_per_node",
                                     notice::config_out_of_range(1, limits::kElements)));
  declarations.cluster->parallel_starts_per_node.reset();
  CHECK_FALSE(daemon_rejection(declarations));
}

TEST_CASE("ranges: the daemon rejects a fencing level without devices") {
  Declarations declarations;
  declarations.nodes["n1"].fencing = {{"bmc"}, {}};
  CHECK(daemon_rejection(declarations) ==
        notice::config_invalid_value("nodes.n1.fencing[1]", notice::config_empty()));
}

TEST_CASE("ranges: the loader and the daemon accept at most 64 labels") {
  const std::size_t count = GENERATE(64U, 65U);
  Declarations declarations;
  auto& labels = declarations.profiles["p"].labels.emplace();
  while (labels.size() < count) labels.emplace("k" + std::to_string(labels.size()), "v");
  CHECK(daemon_rejection(declarations).has_value() == (count > 64));
  const std::string text = write_declarations(merge({}, declarations)).at("cluster.yaml");
  CHECK(parse_declarations("text", text).errors.empty() == (count <= 64));
}

}  // namespace ranges_test
