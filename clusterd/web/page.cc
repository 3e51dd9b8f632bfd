#include "clusterd/web/page.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cstdlib>
#include <kainjow/mustache.hpp>

#include "clusterd/base/assert.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/web.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/api.h"
#include "clusterd/web/assets.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"
#include "clusterd/web/view_actions.h"

namespace clusterd::web {
namespace {

using kainjow::mustache::data;

constexpr std::size_t kMaxPageEvents = 40;
constexpr std::string_view kVmPath = "/vms/";
constexpr std::string_view kNodePath = "/nodes/";
constexpr std::string_view kConfirmPath = "/confirm/";
constexpr std::string_view kConsolePath = "/console/";
constexpr std::string_view kRunbookPath = "/runbooks/";

// The user's selection, from the URL. Each form changes its own part and preserves the others.
struct Selection {
  std::set<std::string> down;
  std::set<std::string> drain;
  VmFilter filter;
  VmOrder order;
  std::string history_node;
  std::string history_vm;
  std::int64_t hours = 24;  // of history to show; 0 shows all
};

Selection selection_of(const HttpRequest& request) {
  Selection selection;
  for (const auto& [name, value] : request.query) {
    if (value.empty()) continue;
    if (name == "down") selection.down.insert(value);
    if (name == "drain") selection.drain.insert(value);
    if (name == "name") selection.filter.name = value;
    if (name == "node") selection.filter.node = value;
    if (name == "state") selection.filter.state = value;
    if (name == "problems") selection.filter.problems = true;
    if (name == "sort") selection.order.column = value;
    if (name == "descending") selection.order.descending = true;
    if (name == "page") selection.order.page = std::strtoul(value.c_str(), nullptr, 10);
    if (name == "history_node") selection.history_node = value;
    if (name == "history_vm") selection.history_vm = value;
    if (name == "hours") selection.hours = std::clamp(std::atoi(value.c_str()), 0, 24 * 365);
  }
  return selection;
}

Parameters forecast_parameters(const Selection& selection) {
  Parameters parameters;
  for (const std::string& node : selection.down) parameters.emplace_back("down", node);
  for (const std::string& node : selection.drain) parameters.emplace_back("drain", node);
  return parameters;
}

Parameters filter_parameters(const VmFilter& filter) {
  Parameters parameters{{"name", filter.name},
                        {"node", filter.node},
                        {"state", filter.state},
                        {"problems", filter.problems ? "1" : ""}};
  std::erase_if(parameters, [](const auto& parameter) { return parameter.second.empty(); });
  return parameters;
}

Parameters event_parameters(const Selection& selection) {
  Parameters parameters;
  if (!selection.history_node.empty())
    parameters.emplace_back("history_node", selection.history_node);
  if (!selection.history_vm.empty()) parameters.emplace_back("history_vm", selection.history_vm);
  if (selection.hours != 24) parameters.emplace_back("hours", std::to_string(selection.hours));
  return parameters;
}

std::string url_encode(std::string_view text) {
  std::string result;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = std::isalnum(byte) != 0 || c == '.' || c == '_' || c == '-';
    result += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return result;
}

Json hidden_fields(const Parameters& parameters) {
  Json fields = Json::array();
  for (const auto& [name, value] : parameters) fields.push_back({{"name", name}, {"value", value}});
  return fields;
}

// Escapes a template variable, and marks the parts between backticks as code. The tags have no
// quotes, so they cannot end an attribute.
std::string html_of(const std::string& text) {
  std::string html = kainjow::mustache::html_escape(text);
  for (auto open = html.find('`'); open != html.npos; open = html.find('`', open)) {
    const std::size_t close = html.find('`', open + 1);
    if (close == html.npos) break;
    html.replace(close, 1, "</code>").replace(open, 1, "<code>");
  }
  return html;
}

// Converts JSON to template data. Null and "" become false, so that their sections are skipped.
data data_of(const Json& json) {
  switch (json.type()) {
    case Json::value_t::object: {
      data object{data::type::object};
      for (const auto& [key, value] : json.items()) object.set(key, data_of(value));
      return object;
    }
    case Json::value_t::array: {
      data list{data::type::list};
      for (const Json& value : json) list.push_back(data_of(value));
      return list;
    }
    case Json::value_t::string:
      if (json.get_ref<const std::string&>().empty()) return data{false};
      return data{json.get_ref<const std::string&>()};
    case Json::value_t::boolean:
      return data{json.get<bool>()};
    case Json::value_t::null:
    case Json::value_t::discarded:
      return data{false};
    case Json::value_t::number_integer:
    case Json::value_t::number_unsigned:
    case Json::value_t::number_float:
    case Json::value_t::binary:
      break;
  }
  return data{json.dump()};
}

Json node_choices(const Json& status, const Selection& selection) {
  Json choices = Json::array();
  for (const Json& node : status.at("nodes")) {
    const std::string name = node.at("name");
    choices.push_back({{"name", name},
                       {"lost", selection.down.contains(name)},
                       {"drained", selection.drain.contains(name)},
                       {"selected", selection.history_node == name}});
  }
  return choices;
}

Json span_choices(const Selection& selection) {
  static constexpr std::array<std::pair<int, const char*>, 5> kSpans = {{{1, "Last hour"},
                                                                         {24, "Last 24 hours"},
                                                                         {168, "Last 7 days"},
                                                                         {720, "Last 30 days"},
                                                                         {0, "All"}}};
  Json spans = Json::array();
  for (const auto& [hours, text] : kSpans) {
    spans.push_back(
        {{"hours", std::to_string(hours)}, {"text", text}, {"selected", hours == selection.hours}});
  }
  return spans;
}

Json rejection_view(const Notice& cause) {
  return {{"code", cause.code()}, {"message", render(cause)}};
}

Json selected_forecast(const Selection& selection, const Query& query) {
  if (selection.down.empty() && selection.drain.empty()) return nullptr;
  return what_if_view(query(WhatIf{selection.down, selection.drain}));
}

Json selected_history(const Selection& selection, const std::string& now, const Query& query) {
  GetHistory request;
  request.node = selection.history_node;
  request.vm = selection.history_vm;
  if (const auto time = parse_time(now); time && selection.hours > 0) {
    request.since = *time + Duration(std::chrono::hours(-selection.hours));
  }
  request.newest = kMaxPageEvents;
  const ControlReply reply = query(request);
  if (reply.payload.empty()) return {{"error", rejection_view(rejection_of(reply))}};
  const Json history = Json::parse(reply.payload);
  return {{"events", events_view(history.at("events"), kMaxPageEvents)},
          {"empty", history.at("events").empty()},
          {"more", history.at("more")}};
}

// Each of the following functions adds the variables of one page to `view`, and returns the name of
// its template.

const char* add_overview(const Json& status, const Selection& selection, const Query& query,
                         Json& view) {
  const std::string now = status.at("cluster").at("time");
  view["operations"] = operations_view(status);
  view["has_operations"] = !view["operations"].empty();
  view["reserve"] = reserve_view(status.at("cluster").at("reserve"));
  view["violations"] = violations_view(status);
  view["nodes"] = nodes_view(status);
  view["problems"] = problems_view(status);
  view["totals"] = filter_view(status, {}).at("totals");
  view["unassigned"] = unassigned_view(status);
  view["has_unassigned"] = !view["unassigned"].empty();
  view["tasks"] = tasks_view(status);
  view["mirrors"] = mirrors_view(status);
  view["backups"] = backups_view(status);
  view["disaster_recovery"] = disaster_recovery_view(status);
  view["choices"] = node_choices(status, selection);
  view["spans"] = span_choices(selection);
  view["history_vm"] = selection.history_vm;
  const Json failovers = Json::parse(query(GetFailovers{}).payload);
  view["failovers"] = failovers_view(failovers, now);
  const Json& detection = failovers.at("detection_ms");
  view["detection"] = detection.is_null() ? "" : duration_text(detection);
  view["history"] = selected_history(selection, now, query);
  view["forecast"] = selected_forecast(selection, query);
  view["history_fields"] = hidden_fields(event_parameters(selection));
  view["forecast_fields"] = hidden_fields(forecast_parameters(selection));
  view["is_overview"] = true;
  view["title"] = view.at("summary").at("headline");
  return "overview.html";
}

const char* add_vm_table(const Json& status, const Selection& selection, Json& view) {
  view["filter"] = filter_view(status, selection.filter);
  view["table"] = vm_table_view(status, selection.filter, selection.order);
  std::string kept;  // the filter, which the links for sorting and paging carry along
  for (const auto& [name, value] : filter_parameters(selection.filter)) {
    kept += fmt::format("&{}={}", name, url_encode(value));
  }
  view["kept_query"] = kept;
  view["title"] = "VMs";
  return "vms.html";
}

const char* add_error(const Notice& cause, Json& view) {
  view["error"] = rejection_view(cause);
  view["title"] = "Not found";
  return "missing.html";
}

const char* add_vm(const Json& status, const std::string& name, const Query& query, Json& view) {
  const ControlReply reply = query(ExplainVm{name});
  if (reply.payload.empty()) return add_error(rejection_of(reply), view);
  view["vm_page"] = vm_view(status, Json::parse(reply.payload));
  view["history"] = selected_history({.history_vm = name, .hours = 0}, "", query);
  view["title"] = name;
  return "vm.html";
}

const char* add_console(const Json& status, const std::string& name, const Query& query,
                        Json& view) {
  const char* otherwise = add_vm(status, name, query, view);
  return view.contains("error") || view.at("with_actions") == false ? otherwise : "console.html";
}

std::vector<std::string> names_of_nodes(const Json& status) {
  std::vector<std::string> names;
  for (const Json& node : status.at("nodes")) names.push_back(node.at("name"));
  return names;
}

const char* add_node(const Json& status, const std::string& name, const Query& query, Json& view) {
  view["node_page"] = node_view(status, name);
  if (view["node_page"].is_null()) {
    return add_error(notice::unknown_node(name, names_of_nodes(status)), view);
  }
  view["history"] = selected_history({.history_node = name, .hours = 0}, "", query);
  view["title"] = name;
  return "node.html";
}

// `action` is a path below the root of the API, such as "vms/web1/stop".
const char* add_confirmation(const Json& status, const std::string& action, const Query& query,
                             Json& view) {
  const auto target = find_action(fmt::format("{}/{}", kApiRoot, action));
  if (target && view.at("with_actions") == true) {
    view["confirmation"] = confirmation_view(*target, status, query);
  }
  if (view["confirmation"].is_null()) return add_error(notice::page_nothing_to_confirm(), view);
  view["confirmation"]["path"] = "/" + action;
  view["title"] = fmt::format("{}: {}", target->action->title, target->subject);
  return "confirm.html";
}

// Returns the nodes that the page offers when `local` no longer responds, the online ones first.
std::string other_nodes(const Json& status, const std::string& local) {
  std::string names;
  for (const bool online : {true, false}) {
    for (const Json& node : status.at("nodes")) {
      if ((enum_at<NodeStatus>(node, "state") == NodeStatus::online) != online) continue;
      if (node.at("name") != local) add_to_list(names, text_at(node, "name"), " ");
    }
  }
  return names;
}

}  // namespace

struct Page::Template {
  kainjow::mustache::mustache page{std::string(asset("page.html"))};

  // Renders the template `content` inside the frame that all pages share.
  HttpResponse respond(const char* content, const Json& view) {
    data root = data_of(view);
    root.set("content_partial", data{std::string(asset(content))});
    for (const std::string name : {"advice", "alarms", "backups", "buttons", "events", "forecast",
                                   "group", "mirrors", "names", "shape", "sites"}) {
      root.set(name + "_partial", data{std::string(asset(name + ".html"))});
    }
    return {view.contains("error") ? 404 : 200, "text/html; charset=utf-8", page.render(root)};
  }
};

Page::Page(std::string node, bool with_actions)
    : node_(std::move(node)), with_actions_(with_actions), template_(std::make_unique<Template>()) {
  CLUSTERD_ASSERT(template_->page.is_valid());
  template_->page.set_custom_escape(html_of);
}
Page::~Page() = default;

bool Page::shows_status(const std::string& path) {
  return path == "/" || path == "/vms" || path.starts_with(kVmPath) ||
         path.starts_with(kNodePath) || path.starts_with(kConfirmPath) ||
         path.starts_with(kConsolePath);
}

HttpResponse Page::get(const HttpRequest& request, const Query& query) {
  const ControlReply reply = query(GetStatus{});
  if (reply.payload.empty()) {
    return {503, "text/plain; charset=utf-8", render(rejection_of(reply)) + "\n"};
  }
  const Json status = Json::parse(reply.payload);
  const Json& cluster = status.at("cluster");
  const std::string cluster_name = cluster.at("name");
  Json view;
  view["served_by"] = node_;
  view["with_actions"] = with_actions_;
  view["other_nodes"] = other_nodes(status, node_);
  view["time"] = clock_of(text_at(cluster, "time"));
  view["name"] = cluster_name.empty() ? "clusterd" : cluster_name;
  view["summary"] = summary_view(status);
  view["has_mirrors"] = !status.at("mirrors").empty();
  view["has_backups"] = !status.at("backups").at("repositories").empty();
  const Json& recovery = status.at("disaster_recovery");
  view["has_sites"] = !recovery.at("sites").empty() || !recovery.at("plans").empty();
  const std::string& path = request.path;
  const char* content = nullptr;
  if (path == "/") {
    content = add_overview(status, selection_of(request), query, view);
  } else if (path.starts_with(kConfirmPath)) {
    content = add_confirmation(status, path.substr(kConfirmPath.size()), query, view);
  } else if (path.starts_with(kConsolePath)) {
    content = add_console(status, path.substr(kConsolePath.size()), query, view);
  } else if (path.starts_with(kNodePath)) {
    content = add_node(status, path.substr(kNodePath.size()), query, view);
  } else if (path.starts_with(kVmPath) && path != kVmPath) {
    content = add_vm(status, path.substr(kVmPath.size()), query, view);
  } else {
    content = add_vm_table(status, selection_of(request), view);
  }
  if (with_actions_) add_buttons(view);
  return template_->respond(content, view);
}

// A runbook needs no snapshot, so it is also available while the daemon's main loop hangs.
std::optional<HttpResponse> Page::runbook(const std::string& path) {
  if (!path.starts_with(kRunbookPath)) return std::nullopt;
  const std::string name = path.substr(kRunbookPath.size());
  const std::string html = runbook_html(name);
  if (html.empty()) return std::nullopt;
  return template_->respond("runbook.html", {{"name", "clusterd"},
                                             {"title", name == "README" ? "Runbooks" : name},
                                             {"runbook_html", html}});
}

}  // namespace clusterd::web
