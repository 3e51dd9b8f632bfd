#include <algorithm>
#include <map>
#include <set>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/web/view.h"
#include "clusterd/web/words.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kFold = 24;         // more names than these are folded
constexpr std::size_t kMostReasons = 12;  // of one node; further VMs are told without theirs
constexpr std::size_t kMostAlarms = 8;    // further ones are folded

std::string text_of(const Json& json, const char* key) {
  const auto found = json.find(key);
  return found == json.end() || !found->is_string() ? "" : found->get<std::string>();
}

// "running", "running, booting"
std::string word_of(const Json& vm) {
  static const std::set<std::string> kTold = {"booting", "degraded", "suspect", "unhealthy"};
  const std::string state = text_of(vm, "state");
  const std::string health = text_of(vm, "health");
  if (health == "unknown" && state != "unknown") return state + ", health unknown";
  return state + (kTold.contains(health) ? ", " + health : "");
}

// VMs of the same state for the same reason are one group; the worst first.
class Groups {
 public:
  void add(const Json& vm) {
    const Tone tone = tone_of_vm(text_of(vm, "state"), text_of(vm, "health"));
    Key key{tone, word_of(vm), text_of(vm, "reason")};
    if (names_.size() >= kMostReasons && !names_.contains(key)) std::get<2>(key).clear();
    names_[key].push_back(vm.at("name"));
  }
  // It runs, and nobody has declared it: told by name only, as there is nothing to explain.
  void add_undeclared(const std::string& name) {
    add_to_list(undeclared_, name);
    ++count_undeclared_;
  }
  [[nodiscard]] Json view() const {
    Json groups = Json::array();
    if (count_undeclared_ > 0) {
      groups.push_back({{"tone", name_of(Tone::warn)},
                        {"count", std::to_string(count_undeclared_)},
                        {"word", "not declared, nobody would recover them"},
                        {"reason", undeclared_}});
    }
    for (const auto& [key, names] : names_) {
      const auto& [tone, word, reason] = key;
      Json group = named_group(word, names);
      group["tone"] = name_of(tone);
      group["reason"] = reason;
      groups.push_back(std::move(group));
    }
    return groups;
  }

 private:
  using Key = std::tuple<Tone, std::string, std::string>;
  std::map<Key, Json::array_t> names_;
  std::string undeclared_;
  std::size_t count_undeclared_ = 0;
};

std::map<std::string, Groups> groups_by_node(const Json& status) {
  std::map<std::string, Groups> groups;
  for (const Json& vm : status.at("vms")) groups[text_of(vm, "node")].add(vm);
  for (const Json& vm : status.at("undeclared")) {
    groups[text_of(vm, "node")].add_undeclared(text_of(vm, "name"));
  }
  return groups;
}

std::string joined(const std::vector<std::string>& names) {
  std::string text;
  for (std::size_t i = 0; i < names.size(); ++i) {
    text += (i == 0 ? "" : i + 1 == names.size() ? " and " : ", ") + names[i];
  }
  return text;
}

struct Census {
  std::vector<std::string> twice;  // VMs that are active on several hosts
  std::vector<std::string> held;   // VMs that wait for an operator to release them
  std::vector<std::string> lost;   // nodes that are gone and not proven dead
  std::vector<std::string> dead;   // nodes that are
  std::size_t online = 0;          // nodes
  std::size_t running = 0;         // VMs
  std::size_t missing = 0;         // VMs that are wanted and do not run
};

Census census_of(const Json& status) {
  Census census;
  for (const Json& vm : status.at("vms")) {
    const std::string state = text_of(vm, "state");
    if (state == "duplicate") census.twice.push_back(vm.at("name"));
    if (state == "held" && text_of(vm, "desired") != "ignored") {
      census.held.push_back(vm.at("name"));
    }
    census.running += state == "running" ? 1U : 0U;
    const bool there = state == "running" || state == "duplicate" || state == "migrating";
    census.missing += !there && text_of(vm, "desired") == "running" ? 1U : 0U;
  }
  for (const Json& node : status.at("nodes")) {
    const std::string state = text_of(node, "state");
    if (state == "lost" || state == "fencing") census.lost.push_back(node.at("name"));
    census.online += state == "online" ? 1U : 0U;
    if (state == "dead") census.dead.push_back(node.at("name"));
  }
  return census;
}

struct Headline {
  Tone tone;
  std::string text;
};

Headline headline_of(const Json& status, const Census& census) {
  const Json& cluster = status.at("cluster");
  const std::size_t alarms = status.at("alarms").size();
  const auto are = [](const auto& names) {
    return joined(names) + (names.size() == 1 ? " is " : " are ");
  };
  if (!census.twice.empty()) {
    return {Tone::bad, joined(census.twice) + (census.twice.size() == 1 ? " runs" : " run") +
                           " on several hosts at once"};
  }
  if (!cluster.at("founded")) return {Tone::warn, "No cluster is founded yet"};
  if (!cluster.at("quorate")) return {Tone::bad, "No quorum here: nothing is started"};
  if (!cluster.at("active")) return {Tone::warn, "This node does not follow the cluster now"};
  if (!cluster.at("armed")) return {Tone::warn, "Disarmed: nothing is started, stopped or fenced"};
  if (!census.lost.empty()) return {Tone::bad, are(census.lost) + "lost"};
  if (!census.held.empty()) return {Tone::bad, are(census.held) + "held after a migration"};
  if (census.missing > 0) {
    const bool soon = !status.at("operations").empty();
    return {soon ? Tone::busy : Tone::bad,
            count_text(census.missing, "VM does", "VMs do") + (soon ? " not run yet" : " not run")};
  }
  if (alarms > 0) return {Tone::warn, count_text(alarms, "thing needs", "things need") + " you"};
  if (!census.dead.empty()) return {Tone::warn, are(census.dead) + "dead; every VM runs"};
  if (const Json& reserve = cluster.at("reserve");
      !status.at("vms").empty() && !reserve.is_null() && !reserve.at("ok")) {
    return {Tone::warn,
            "Insufficient reserve, limited by " + text_of(reserve.at("limit"), "code")};
  }
  return {Tone::ok, "All is well"};
}

std::string step_text(const Json& operation) {
  const std::string kind = text_of(operation, "kind");
  const std::string node = text_of(operation, "node");
  const std::string executor = text_of(operation, "executor");
  if (kind == "start") return "starting on " + node;
  if (kind == "stop") return "stopping on " + node;
  if (kind == "migrate") return "migrating away from " + node;
  if (kind == "take_over") return "taken over by " + node;
  if (kind == "discard") return "a copy that is not needed ends on " + node;
  if (kind == "fence") return executor + " fences " + node;
  if (kind == "read_power") return executor + " asks whether " + node + " has power";
  if (kind == "power_on") return executor + " switches " + node + " on";
  return kind + " on " + node;
}

// "starting on n4: n1 was lost"
std::string operation_text(const Json& operation) {
  return step_text(operation) + ": " + text_of(operation, "cause");
}

std::string hosts_text(std::size_t count) {
  return count == 1 ? "any one host" : "any " + std::to_string(count) + " hosts at once";
}

}  // namespace

Json named_group(const std::string& text, Json names) {
  const std::size_t count = names.size();
  return {{"word", text},
          {"count", std::to_string(count)},
          {"many", count > kFold ? Json("all " + std::to_string(count)) : Json(nullptr)},
          {"names", std::move(names)}};
}

Json verdict_view(const Json& status) {
  const Census census = census_of(status);
  const Headline headline = headline_of(status, census);
  const std::string waiting = text_of(status.at("cluster"), "waiting");
  Json facts = Json::array();
  if (!waiting.empty()) facts.push_back("Waiting: " + waiting + ".");
  if (status.at("cluster").at("founded") && !status.at("cluster").at("active")) {
    facts.push_back("The current state of the VMs and of unreachable nodes is unknown here.");
  } else if (!status.at("vms").empty()) {
    std::string told = count_text(census.running, "VM runs", "VMs run") + " on " +
                       count_text(census.online, "node", "nodes");
    if (census.missing > 0) {
      told += ", " + count_text(census.missing, "should and does not", "should and do not");
    }
    facts.push_back(told + ".");
  }
  const Json::array_t& alarms = status.at("alarms").get_ref<const Json::array_t&>();
  const auto fold =
      alarms.begin() + static_cast<std::ptrdiff_t>(std::min(alarms.size(), kMostAlarms));
  const auto further = static_cast<std::size_t>(alarms.end() - fold);
  return {{"tone", name_of(headline.tone)},
          {"headline", headline.text},
          {"facts", std::move(facts)},
          {"has_alarms", !alarms.empty()},
          {"alarms", Json::array_t(alarms.begin(), fold)},
          {"more", further == 0 ? "" : std::to_string(further) + " more"},
          {"further", Json::array_t(fold, alarms.end())}};
}

Json work_view(const Json& status) {
  std::map<std::string, std::pair<std::string, Json::array_t>> groups;  // text -> since, VMs
  for (const Json& operation : status.at("operations")) {
    auto& [since, names] = groups[operation_text(operation)];
    const std::string began = text_of(operation, "since");
    if (since.empty() || began < since) since = began;
    if (!operation.at("vm").is_null()) names.push_back(operation.at("vm"));
  }
  Json work = Json::array();
  for (const auto& [text, group] : groups) {
    Json told = named_group(text, group.second);
    told["text"] = text;
    told["clock"] = clock_of(group.first);
    work.push_back(std::move(told));
  }
  return work;
}

Json nodes_view(const Json& status) {
  auto groups = groups_by_node(status);
  Json nodes = status.at("nodes");
  for (Json& node : nodes) {
    const std::uint64_t total = node.at("memory_total");
    const std::uint64_t used = node.at("memory_used");
    const std::string state = text_of(node, "state");
    // A node that is reachable from an outdated replica is alive, but may be unable to act.
    const bool doubtful = node.at("degraded") || !status.at("cluster").at("active");
    node["tone"] = name_of(doubtful && state == "online" ? Tone::warn : tone_of_node(state));
    node["backup"] = node.at("role") == "backup";
    node["memory_percent"] = total == 0 ? 0 : std::min<std::uint64_t>(100, used * 100 / total);
    node["memory_text"] = total == 0 ? "memory not known" : share_text(used, total);
    node["groups"] = groups[node.at("name")].view();
    for (const Json& group : node["groups"]) {
      const bool told = text_of(group, "reason").find(text_of(node, "reason")) != std::string::npos;
      if (told) node["reason"] = "";
    }
  }
  return nodes;
}

Json homeless_view(const Json& status) {
  return groups_by_node(status)[""].view();
}

Json reserve_view(const Json& reserve) {
  if (reserve.is_null()) return nullptr;
  const std::size_t required = reserve.at("required");
  const std::size_t tolerated = reserve.at("tolerated");
  std::string text;
  if (required == 0 && tolerated == 0) {
    text = "None is asked for, and there is none.";
  } else if (tolerated > 0) {
    text = hosts_text(tolerated) + " may be lost, and every guaranteed VM finds a place.";
    text.front() = 'A';
  } else {
    text = "No host may be lost now.";
  }
  const Json& limit = reserve.at("limit");
  const Json& capacity = reserve.at("capacity");
  const std::string code = limit.at("code");
  std::string detail;
  if (code != "capacity") {
    detail = ": " + text_of(limit, "message") + ". Capacity alone would tolerate " +
             (capacity.at("at_least") ? "at least " : "") +
             count_text(capacity.at("tolerated"), "failure", "failures");
  }
  if (!reserve.at("ok")) {
    text += " Asked for is " + hosts_text(required) + ".";
    if (reserve.at("proof") != "exact") text += " The search for a proof came to no end.";
  }
  Json pips = Json::array();
  for (std::size_t i = 0; i < std::max(required, tolerated); ++i) {
    pips.push_back(i < tolerated ? "have" : "lack");
  }
  Json blocking = Json::array();
  for (const Json& one : reserve.at("blocking")) {
    if (capacity.at("ok")) break;  // these stand against more than is asked for
    const std::string vm = text_of(one, "vm");
    blocking.push_back("Without " + joined(one.at("down")) +
                       (vm.empty() ? " it could not be decided." : " " + vm + " finds no place."));
  }
  return {{"text", text},
          {"pips", pips},
          {"limit_code", code},
          {"limit", "Limited by " + code + detail + "."},
          {"blocking", blocking},
          {"remedy", reserve.at("remedy")}};
}

}  // namespace clusterd::web
