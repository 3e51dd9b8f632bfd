#include "clusterd/ctl/selection.h"

#include <algorithm>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/ctl/format.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

struct SelectorTerm {
  std::string key;
  std::string value;
  bool negated = false;
};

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
  }
  return terms;
}

// Returns an empty string if the object does not have the label.
std::string selector_value(const Json& config, Selectable kind, const Json& object,
                           const std::string& key) {
  const bool is_vm = kind == Selectable::vms;
  if (is_vm && (key == "group" || key == "node")) return field(object, key.c_str());
  const Json::json_pointer root;
  return config.value(
      is_vm && key == "profile"
          ? root / "vms" / field(object, "name") / "profile"
          : root / "nodes" / field(object, is_vm ? "node" : "name") / "labels" / key,
      std::string());
}

// Adds the names of the matching objects to `names`, and returns a reply with ReplyCode::done.
ControlReply match_selector(const Options& options, Selectable kind, const Json& objects,
                            const std::vector<SelectorTerm>& terms, std::set<std::string>& names) {
  const ControlReply reply = send_request(options, GetConfiguration{});
  if (reply.code != ReplyCode::done) return reply;
  const Json config = Json::parse(reply.payload);
  std::set<std::string> keys;
  if (kind == Selectable::vms) keys = {"group", "node", "profile"};
  for (const Json& node : config.value("nodes", Json::object())) {
    const Json labels = node.value("labels", Json::object());
    for (const auto& label : labels.items()) keys.insert(label.key());
  }
  // With `!=`, a mistyped label would select everything.
  for (const SelectorTerm& term : terms) {
    if (keys.contains(term.key)) continue;
    return {ReplyCode::rejected, {notice::ctl_selector_unknown_label(term.key, keys)}};
  }
  for (const Json& object : objects) {
    const auto holds = [&](const SelectorTerm& term) {
      return (selector_value(config, kind, object, term.key) == term.value) != term.negated;
    };
    if (std::ranges::all_of(terms, holds)) names.insert(field(object, "name"));
  }
  return {};
}

}  // namespace

Argument selector_argument(NameSelection& selection) {
  return {.name = "-l,--selector",
          .target = &selection.selector,
          .help = "Select by labels instead of names, such as group=shop,rack!=a",
          .excludes = {"name"}};
}

Json& objects_in(Json& status, Selectable kind) {
  return status.at(kind == Selectable::vms ? "vms" : "nodes");
}

std::variant<Json, ControlReply> query_selected(const Options& options, Selectable kind,
                                                const NameSelection& selection) {
  if (!selection.is_set()) return ControlReply{ReplyCode::usage, {notice::ctl_selection_missing()}};
  const auto terms = parse_selector(selection.selector);
  if (!terms && !selection.selector.empty()) {
    return ControlReply{ReplyCode::usage, {notice::ctl_selector_invalid(selection.selector)}};
  }
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return reply;
  Json status = Json::parse(reply.payload);
  Json& objects = objects_in(status, kind);
  std::set<std::string> known;
  for (const Json& object : objects) known.insert(field(object, "name"));
  ControlReply result;
  for (const std::string& name : selection.names) {
    if (known.contains(name)) continue;
    result.code = ReplyCode::rejected;
    result.notices.push_back(kind == Selectable::vms ? notice::unknown_vm(name)
                                                     : notice::unknown_node(name, known));
  }
  std::set<std::string> names = selection.names;
  if (terms) result = match_selector(options, kind, objects, *terms, names);
  if (result.code != ReplyCode::done) return result;
  std::erase_if(objects.get_ref<Json::array_t&>(),
                [&](const Json& object) { return !names.contains(field(object, "name")); });
  return std::variant<Json, ControlReply>(std::in_place_type<Json>, std::move(status));
}

}  // namespace clusterd::ctl
