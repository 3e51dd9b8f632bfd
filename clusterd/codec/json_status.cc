#include "clusterd/codec/json_status.h"

#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>
#include <set>

#include "clusterd/base/text.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

using InputJson = nlohmann::json;

// The sum over all nodes must fit in 32 bits.
constexpr std::uint64_t kMaxVotes = 0xffffffff / (limits::kNodes + 1);

// A JSON object and its path. The accessors record a problem if a value is invalid.
class Object {
 public:
  Object(const InputJson& json, std::string path, std::vector<StatusProblem>& problems)
      : json_(json), path_(std::move(path)), problems_(problems) {}

  void fail(std::string_view key, std::string_view message) const {
    problems_.push_back({0, fmt::format("{}.{}: {}", path_, key, message)});
  }

  // Returns nullptr if the key is absent or null.
  const InputJson* find(const char* key) const {
    const auto found = json_.find(key);
    return found == json_.end() || found->is_null() ? nullptr : &*found;
  }

  // Returns an empty string if the key is absent.
  std::string text(const char* key, std::size_t limit = limits::kName) const {
    const InputJson* value = find(key);
    if (value == nullptr) return {};
    if (!value->is_string()) {
      fail(key, "must be a string");
      return {};
    }
    auto content = value->get<std::string>();
    if (content.size() <= limit && is_utf8(content) && !has_control(content)) return content;
    fail(key, fmt::format("is longer than {} bytes or contains a control character", limit));
    return {};
  }

  void require(const char* key) const {
    const InputJson* value = find(key);
    if (value == nullptr) return fail(key, "is missing");
    if (*value == "") fail(key, "is empty");
  }

  std::uint64_t number(const char* key, std::uint64_t limit) const {
    const InputJson* value = find(key);
    if (value == nullptr) return 0;
    if (value->is_number_unsigned() && value->get<std::uint64_t>() <= limit) {
      return value->get<std::uint64_t>();
    }
    fail(key, fmt::format("must be an integer from 0 to {}", limit));
    return 0;
  }

  // Returns the number multiplied by `scale`, or 0 if the key is absent.
  std::uint32_t scaled(const char* key, double scale, double limit) const {
    const InputJson* value = find(key);
    if (value == nullptr) return 0;
    if (value->is_number() && value->get<double>() >= 0 && value->get<double>() <= limit) {
      return static_cast<std::uint32_t>(std::llround(value->get<double>() * scale));
    }
    fail(key, fmt::format("must be a number from 0 to {}", limit));
    return 0;
  }

  bool boolean(const char* key, bool otherwise) const {
    const InputJson* value = find(key);
    if (value == nullptr) return otherwise;
    if (!value->is_boolean()) fail(key, "must be true or false");
    return value->is_boolean() ? value->get<bool>() : otherwise;
  }

  // Returns the nested object at `key`, or nullopt if it is absent or not an object.
  std::optional<Object> object(const char* key) const {
    const InputJson* value = find(key);
    if (value == nullptr) return std::nullopt;
    if (value->is_object()) return Object(*value, path_ + "." + key, problems_);
    fail(key, "must be an object");
    return std::nullopt;
  }

  // Returns the objects in the list at `key`, which may be absent.
  std::vector<Object> objects(const char* key) const {
    std::vector<Object> items;
    const InputJson* list = find(key);
    if (list == nullptr) return items;
    if (!list->is_array() ||
        !std::all_of(list->begin(), list->end(), [](auto& one) { return one.is_object(); })) {
      fail(key, "must be a list of objects");
      return items;
    }
    for (const InputJson& item : *list) {
      items.emplace_back(item, fmt::format("{}.{}[{}]", path_, key, items.size()), problems_);
    }
    return items;
  }

  template <class Enum>
  std::optional<Enum> choice(const char* key) const {
    const std::string name = text(key);
    if (name.empty()) return std::nullopt;
    std::string names;
    for (const Enum value : all_values<Enum>()) {
      if (public_name(value) == name) return value;
      add_to_list(names, public_name(value));
    }
    fail(key, "must be one of " + names);
    return std::nullopt;
  }

  Resources resources() const {
    return {number("memory", limits::kMemory),
            static_cast<std::uint32_t>(number("vcpus", limits::kVcpus))};
  }

 private:
  const InputJson& json_;
  std::string path_;
  std::vector<StatusProblem>& problems_;
};

class StatusReader {
 public:
  void read(const InputJson& json) {
    if (const auto cluster = json.find("cluster"); cluster != json.end() && cluster->is_object()) {
      report.wait_for_all = Object(*cluster, "cluster", problems).boolean("wait_for_all", false);
    }
    each(json, "nodes", limits::kNodes, [&](const Object& object) { node(object); });
    each(json, "vms", limits::kElements, [&](const Object& object) { vm(object); });
    if (json.contains("mirrors")) {
      each(json, "mirrors", kMaxMirrors, [&](const Object& object) { mirror(object); });
    }
    if (const auto found = json.find("load"); found != json.end() && found->is_object()) {
      load(Object(*found, "load", problems));
    }
  }

  StatusReport report;
  std::vector<StatusProblem> problems;

 private:
  template <class F>
  void each(const InputJson& json, const char* key, std::size_t limit, F&& visit) {
    const auto list = json.is_object() ? json.find(key) : json.end();
    if (list == json.end() || !list->is_array()) {
      problems.push_back(
          {0,
           fmt::format("{}: must be a list, as in the output of `clusterctl status --json`", key)});
      return;
    }
    if (list->size() > limit) {
      problems.push_back({0, fmt::format("{}: has more than {} elements", key, limit)});
      return;
    }
    for (std::size_t i = 0; i < list->size(); ++i) {
      const std::string path = fmt::format("{}[{}]", key, i);
      const InputJson& item = (*list)[i];
      if (!item.is_object()) {
        problems.push_back({0, path + ": must be an object"});
        continue;
      }
      visit(Object(item, path, problems));
    }
  }

  void node(const Object& object) {
    NodeReport node;
    node.id = NodeId(static_cast<std::uint32_t>(object.number("id", 0xffffffff)));
    object.require("name");
    node.name = object.text("name");
    object.require("state");
    node.state = object.choice<NodeStatus>("state").value_or(node.state);
    // Only the text of a problem is needed. A quarantine has its own key.
    if (const auto reason = object.object("reason");
        reason && reason->text("code") != notice::node_in_quarantine.name) {
      node.reason = notice::external_message(reason->text("message", limits::kText));
    }
    node.kind = object.choice<NodeKind>("kind").value_or(NodeKind::voter);
    node.role = object.choice<NodeRole>("role").value_or(NodeRole::worker);
    node.declared = object.boolean("declared", true);
    if (const auto capacity = object.object("capacity")) node.capacity = capacity->resources();
    if (const auto margin = object.object("margin")) {
      node.margin = {margin->number("host", limits::kMemory),
                     margin->number("per_vm", limits::kMemory)};
    }
    node.fenceable = object.boolean("fenceable", true);
    if (const auto watchdog = object.object("watchdog")) {
      node.watchdog = WatchdogReport{.trusted = watchdog->boolean("trusted", false)};
    }
    if (const auto votes = object.object("votes")) {
      const auto count = [&](const char* key) {
        return static_cast<std::uint32_t>(votes->number(key, kMaxVotes));
      };
      node.votes = {count("own"), count("quorum"), count("device"),
                    votes->boolean("device_needs_half", false)};
    }
    // These include overcommit, whose factor is at most 100.
    node.memory_total = object.number("memory_total", limits::kMemory * 100);
    node.memory_used = object.number("memory_used", limits::kMemory * 100);
    node.vcpus_total = object.number("vcpus_total", limits::kVcpus * 100ULL);
    node.vcpus_used = object.number("vcpus_used", limits::kVcpus * 100ULL);
    for (const Object& one : object.objects("conditions")) {
      ConditionReport& condition = node.conditions.emplace_back();
      one.require("kind");
      condition.kind = one.choice<ConditionKind>("kind").value_or(condition.kind);
      one.require("subject");
      condition.subject = one.text("subject");
      condition.phase = one.choice<ConditionPhase>("phase").value_or(condition.phase);
      condition.detail = one.text("detail", kConditionDetail);
    }
    if (!names_.insert(node.name).second) object.fail("name", "duplicate name " + node.name);
    if (node.id.value != 0 && !ids_.insert(node.id).second) object.fail("id", "duplicate id");
    report.nodes.push_back(std::move(node));
  }

  void mirror(const Object& object) {
    object.require("name");
    MirrorReport mirror{.name = object.text("name"), .primary = object.text("primary")};
    for (const Object& copy : object.objects("copies")) {
      copy.require("node");
      mirror.copies.push_back(
          {.node = copy.text("node"),
           .state = copy.choice<CopyState>("state").value_or(CopyState::undecided),
           .usable = copy.boolean("usable", false)});
    }
    report.mirrors.push_back(std::move(mirror));
  }

  void load(const Object& object) {
    for (const Object& one : object.objects("nodes")) {
      report.scheduling.load.nodes.push_back(
          {one.text("name"),
           {one.scaled("cpu", 1e6, 1000), one.scaled("memory", 1e6, 1000)},
           {one.scaled("cpu_pressure", 1e6, 1), one.scaled("memory_pressure", 1e6, 1)}});
    }
    for (const Object& one : object.objects("vms")) {
      const auto mib = static_cast<std::uint32_t>(one.number("memory", 1ULL << 51) >> 20);
      report.scheduling.load.vms.push_back({one.text("name"), {one.scaled("cpus", 1e3, 4e6), mib}});
    }
  }

  void vm(const Object& object) {
    VmReport vm;
    object.require("name");
    vm.name = object.text("name");
    vm.uuid = object.text("uuid");
    if (!vm.uuid.empty() && !Uuid::parse(vm.uuid)) object.fail("uuid", "must be a UUID");
    object.require("desired");
    vm.desired = object.choice<DesiredState>("desired").value_or(vm.desired);
    vm.declared = object.choice<DesiredState>("declared");
    object.require("state");
    vm.state = object.choice<VmStatus>("state").value_or(vm.state);
    vm.node = object.text("node");
    vm.health = object.choice<Health>("health").value_or(vm.health);
    vm.priority = static_cast<std::uint32_t>(object.number("priority", 0xffffffff));
    vm.size = object.resources();
    vm.preemptible = object.boolean("preemptible", false);
    if (const auto readiness = object.object("readiness")) {
      vm.readiness.emplace();
      for (const Object& problem : readiness->objects("problems")) {
        const auto reason = problem.object("reason");
        vm.readiness->problems.push_back(
            {.node = problem.text("node"),
             .cause = problem.choice<CheckCause>("cause").value_or(CheckCause::undetermined),
             .reason =
                 notice::external_message(reason ? reason->text("message", limits::kText) : "")});
        for (const Object& range : problem.objects("other_nodes")) {
          const auto id = [&](const char* key) {
            return NodeId(static_cast<std::uint32_t>(range.number(key, 0xffffffff)));
          };
          vm.readiness->problems.back().other_nodes.push_back({id("first"), id("last")});
        }
      }
    }
    if (const auto definition = object.object("definition")) {
      if (const auto blocker = definition->object("start_blocked_by")) {
        vm.definition.start_blocked_by =
            notice::external_message(blocker->text("message", limits::kText));
      }
    }
    if (!vms_.insert(vm.name).second) object.fail("name", "duplicate name " + vm.name);
    if (!vm.node.empty() && !names_.contains(vm.node)) {
      object.fail("node", "unknown node " + vm.node);
    }
    report.vms.push_back(std::move(vm));
  }

  std::set<std::string> names_;
  FlatSet<NodeId> ids_;
  std::set<std::string> vms_;
};

}  // namespace

std::variant<StatusReport, std::vector<StatusProblem>> read_status(std::string_view text) {
  InputJson json;
  try {
    json = InputJson::parse(text.begin(), text.end());
  } catch (const InputJson::parse_error& error) {
    return std::vector<StatusProblem>{{error.byte == 0 ? 0 : error.byte - 1, "invalid JSON"}};
  } catch (const InputJson::exception&) {
    return std::vector<StatusProblem>{{0, "a number is out of range"}};
  }
  StatusReader reader;
  reader.read(json);
  if (!reader.problems.empty()) return std::move(reader.problems);
  return std::move(reader.report);
}

}  // namespace clusterd
