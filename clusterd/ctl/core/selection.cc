#include "clusterd/ctl/core/selection.h"

#include <algorithm>
#include <map>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/config/annotations.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {

std::optional<std::vector<SelectorTerm>> parse_selector(const std::string& text) {
  std::vector<SelectorTerm> terms;
  std::istringstream parts(text + ",");
  for (std::string part; std::getline(parts, part, ',');) {
    const std::size_t equals = part.find('=');
    if (equals == std::string::npos || equals == 0) return std::nullopt;
    const bool negated = part[equals - 1] == '!';
    const bool doubled = !negated && part[equals + 1] == '=';
    terms.push_back({trimmed(part.substr(0, equals - (negated ? 1 : 0))),
                     trimmed(part.substr(equals + (doubled ? 2 : 1))), negated});
    // An empty value is usually an unset shell variable, and `group!=` would select every VM.
    if (terms.back().key.empty() || terms.back().value.empty()) return std::nullopt;
    if (terms.back().value == "\"\"") terms.back().value.clear();
  }
  return terms;
}

namespace {

// Returns the member, or an empty object if there is none.
const Json& member_or_empty(const Json& object, const std::string& key) {
  static const Json kEmpty = Json::object();
  const auto found = object.find(key);
  return found == object.end() ? kEmpty : *found;
}

// Returns the labels of a declared VM, including those of its profile.
Json labels_of_vm(const Json& config, const Json& vm) {
  const Json& profiles = member_or_empty(config, "profiles");
  Json labels = member_or_empty(member_or_empty(profiles, vm.value("profile", "")), "labels");
  labels.update(member_or_empty(vm, "labels"));
  return labels;
}

// Returns the keys that a selector may use, each with its unambiguous form. That is empty for a key
// that is a label of both VMs and nodes.
std::map<std::string, std::string> selector_keys(const Json& config, Selectable kind) {
  std::map<std::string, std::string> keys;
  const auto add = [&](const std::string& prefix, const Json& labels) {
    for (const auto& label : labels.items()) {
      const std::string qualified = prefix + label.key();
      keys[qualified] = qualified;
      std::string& known = keys.emplace(label.key(), qualified).first->second;
      if (known != qualified) known.clear();
    }
  };
  for (const Json& node : member_or_empty(config, "nodes")) {
    add("node/", member_or_empty(node, "labels"));
  }
  if (kind == Selectable::nodes) return keys;
  for (const Json& vm : member_or_empty(config, "vms")) add("vm/", labels_of_vm(config, vm));
  for (const char* key : kBuiltInVmLabels) keys[key] = key;
  return keys;
}

// A label can have an empty value, which differs from a missing label.
using LabelValue = std::optional<std::string>;

// `key` has its unambiguous form.
LabelValue label_in(const Json& labels, const std::string& key) {
  const auto found = labels.find(key.substr(key.find('/') + 1));
  return found == labels.end() ? LabelValue() : LabelValue(found->get<std::string>());
}

LabelValue node_label(const Json& config, const std::string& name, const std::string& key) {
  const Json& node = member_or_empty(member_or_empty(config, "nodes"), name);
  return label_in(member_or_empty(node, "labels"), key);
}

LabelValue vm_selector_value(const Json& config, const VmReport& vm, const std::string& key) {
  const auto built_in = [](const std::string& name) { return name.empty() ? LabelValue() : name; };
  if (key == "group") return built_in(vm.group);
  if (key == "node") return built_in(vm.node);
  if (key.starts_with("node/")) return node_label(config, vm.node, key);
  const Json& declared = member_or_empty(member_or_empty(config, "vms"), vm.name);
  if (key == "profile") return built_in(declared.value(key, ""));
  return label_in(labels_of_vm(config, declared), key);
}

// Returns the VMs that another site has declared here.
std::set<std::string> received_vms(const Json& config) {
  std::set<std::string> names;
  for (const Json& plan : member_or_empty(config, "recovery_plans")) {
    if (!plan.value("received", false)) continue;
    for (const Json& vm : member_or_empty(plan, "vms")) names.insert(vm.get<std::string>());
  }
  return names;
}

}  // namespace

std::variant<std::set<std::string>, Notice> match_selector(const Json& config, Selectable kind,
                                                           const StatusReport& status,
                                                           std::vector<SelectorTerm> terms) {
  const auto keys = selector_keys(config, kind);
  for (SelectorTerm& term : terms) {
    // With `!=`, a mistyped label would select everything.
    if (!keys.contains(term.key)) {
      std::set<std::string> known;
      for (const auto& [key, qualified] : keys) {
        if (!key.starts_with("vm/") && !key.starts_with("node/")) known.insert(key);
      }
      return notice::ctl_selector_unknown_label(term.key, known);
    }
    if (keys.at(term.key).empty()) return notice::ctl_selector_ambiguous_label(term.key);
    term.key = keys.at(term.key);
  }
  const std::set<std::string> received = received_vms(config);
  const bool of_vms = kind == Selectable::vms;
  std::set<std::string> names;
  for (std::size_t i = 0; i < (of_vms ? status.vms.size() : status.nodes.size()); ++i) {
    const std::string& name = of_vms ? status.vms[i].name : status.nodes[i].name;
    const auto holds = [&](const SelectorTerm& term) {
      const LabelValue value = of_vms ? vm_selector_value(config, status.vms[i], term.key)
                                      : node_label(config, name, term.key);
      // The VM may have this label at its home site, so `env!=prod` must not select it here.
      const bool is_unknown =
          !value && term.key != "node" && !term.key.starts_with("node/") && received.contains(name);
      return !is_unknown && (value == term.value) != term.negated;
    };
    if (std::ranges::all_of(terms, holds)) names.insert(name);
  }
  return names;
}

Argument selector_argument(NameSelection& selection) {
  return {.name = "-l,--selector",
          .target = &selection.selector,
          .help = "Select by labels instead of names, such as group=shop,rack!=a",
          .excludes = {"name"}};
}

std::set<std::string> selected_names(const StatusReport& status, Selectable kind) {
  const auto names = kind == Selectable::vms ? names_in(status.vms) : names_in(status.nodes);
  return {names.begin(), names.end()};
}

std::variant<StatusReport, ControlReply> query_selected(const Options& options, Selectable kind,
                                                        const NameSelection& selection) {
  if (!selection.is_set()) return ControlReply{ReplyCode::usage, {notice::ctl_selection_missing()}};
  const auto terms = parse_selector(selection.selector);
  if (!terms && !selection.selector.empty()) {
    return ControlReply{ReplyCode::usage, {notice::ctl_selector_invalid(selection.selector)}};
  }
  auto fetched = fetch_status(options);
  auto* status = std::get_if<StatusReport>(&fetched);
  if (status == nullptr) return fetched;
  const std::set<std::string> known = selected_names(*status, kind);
  ControlReply result;
  for (const std::string& name : selection.names) {
    if (known.contains(name)) continue;
    result.code = ReplyCode::rejected;
    result.notices.push_back(kind == Selectable::vms ? notice::unknown_vm(name)
                                                     : notice::unknown_node(name, known));
  }
  if (result.code != ReplyCode::done) return result;
  std::set<std::string> names = selection.names;
  if (terms) {
    const ControlReply config = send_request(options, GetConfiguration{});
    if (config.code != ReplyCode::done) return config;
    const auto matched = match_selector(Json::parse(config.payload), kind, *status, *terms);
    if (const auto* problem = std::get_if<Notice>(&matched)) {
      return ControlReply{ReplyCode::rejected, {*problem}};
    }
    names = std::get<0>(matched);
  }
  const auto is_omitted = [&](const auto& object) { return !names.contains(object.name); };
  if (kind == Selectable::vms) std::erase_if(status->vms, is_omitted);
  if (kind == Selectable::nodes) std::erase_if(status->nodes, is_omitted);
  return fetched;
}

}  // namespace clusterd::ctl
