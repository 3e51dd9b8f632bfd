#include "clusterd/web/page.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <kainjow/mustache.hpp>

#include "clusterd/base/assert.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/notices/core.h"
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

constexpr std::size_t kOverviewEvents = 5;
constexpr std::size_t kObjectEvents = 40;  // on the page of a VM or a node
constexpr std::size_t kMaxPageEvents = 200;
constexpr std::size_t kMaxPageFailovers = 5;
constexpr std::string_view kVmPath = "/vms/";
constexpr std::string_view kNodePath = "/nodes/";
constexpr std::string_view kConfirmPath = "/confirm/";
constexpr std::string_view kConsolePath = "/console/";
constexpr std::string_view kRunbookPath = "/runbooks/";

// The user's selection, from the URL.
struct Selection {
  std::set<std::string> down;
  std::set<std::string> drain;
  VmFilter filter;
  std::string selector;  // the VMs must also match it
  VmOrder order;
  std::string history_node;
  std::string history_vm;
  std::int64_t hours = 24;  // of history to show; 0 shows all
  bool internal = false;    // the history includes the events of the protocol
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
    if (name == "selector") selection.selector = trimmed(value);
    if (name == "problems") selection.filter.problems = true;
    if (name == "sort") selection.order.column = value;
    if (name == "descending") selection.order.descending = true;
    if (name == "page") selection.order.page = std::strtoul(value.c_str(), nullptr, 10);
    if (name == "history_node") selection.history_node = value;
    if (name == "history_vm") selection.history_vm = value;
    if (name == "internal") selection.internal = true;
    if (name == "hours") selection.hours = std::clamp(std::atoi(value.c_str()), 0, 24 * 365);
  }
  return selection;
}

Parameters filter_parameters(const Selection& selection) {
  const VmFilter& filter = selection.filter;
  Parameters parameters{{"name", filter.name},
                        {"selector", selection.selector},
                        {"node", filter.node},
                        {"state", filter.state},
                        {"problems", filter.problems ? "1" : ""}};
  std::erase_if(parameters, [](const auto& parameter) { return parameter.second.empty(); });
  return parameters;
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
    case Json::value_t::string: {
      std::string text = json.get<std::string>();
      hide_query_digests(text);
      return text.empty() ? data{false} : data{text};
    }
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

Json node_choices(const StatusReport& status, const Selection& selection) {
  Json choices = Json::array();
  for (const NodeReport& node : status.nodes) {
    choices.push_back({{"name", node.name},
                       {"lost", selection.down.contains(node.name)},
                       {"drained", selection.drain.contains(node.name)},
                       {"selected", selection.history_node == node.name}});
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

Json selected_history(const Selection& selection, std::size_t limit, ReportReader& reader) {
  GetHistory request;
  request.node = selection.history_node;
  request.vm = selection.history_vm;
  if (selection.hours > 0) {
    request.since = reader.status()->time + Duration(std::chrono::hours(-selection.hours));
  }
  request.newest = 2 * limit;  // some may be internal
  const auto found = reader.history(request);
  if (const auto* cause = std::get_if<Notice>(&found)) return {{"error", notice_view(*cause)}};
  const auto& history = std::get<HistoryLines>(found);
  Json events = events_view(history.lines, limit + 1, selection.internal);
  const bool more = events.size() > limit || history.more;
  if (events.size() > limit) events.erase(limit);
  return {{"events", events}, {"empty", events.empty()}, {"more", more}};
}

// Returns the time up to which the status shows what has happened.
ClusterTime known_until(ReportReader& reader) {
  const Notice mark = reader.outdated().value_or(Notice());
  for (const NoticePart& part : mark.parts) {
    if (part.kind == NoticePartKind::time) return ClusterTime{part.number};
  }
  return reader.status()->time;
}

// Each of the following functions adds the variables of one section of the navigation to `view`.

void add_overview(const StatusReport& status, const Selection&, ReportReader& reader, Json& view) {
  const Json& alarms = view.at("summary").at("alarms");
  std::size_t entries = alarms.is_null() ? 0 : alarms.at("expanded_alarms").size();
  const Json problems = problems_view(status, kMaxExpandedGroups - entries);
  if (!problems.is_null()) entries += problems.at("groups").size();
  view["problems"] = problems;
  view["glance"] = glance_view(status, reader.pools());
  const Json failovers = failovers_view(reader.failovers(), known_until(reader), 1);
  view["last_failover"] = failovers.empty() ? Json() : failovers.front();
  // These summaries would show work as in progress that may have ended.
  if (reader.outdated()) view["glance"]["tasks"] = view["last_failover"] = nullptr;
  // Several problems need the room.
  if (entries <= 1) {
    view["history"] = selected_history({.hours = 0}, kOverviewEvents, reader);
    view["history"]["more"] = false;
  }
  view["is_overview"] = true;
  view["title"] = view.at("summary").at("headline");
}

void add_vm_table(const StatusReport& status, const Selection& selection, ReportReader& reader,
                  Json& view) {
  view["filter"] = filter_view(status, selection.filter);
  view["filter"]["selector"] = selection.selector;
  std::set<std::string> selected;
  if (!selection.selector.empty()) {
    auto found = reader.select_vms(selection.selector);
    if (const auto* cause = std::get_if<Notice>(&found)) {
      view["filter"]["selector_error"] = notice_view(*cause);
    } else {
      selected = std::get<std::set<std::string>>(std::move(found));
    }
  }
  view["table"] = vm_table_view(status, selection.filter,
                                selection.selector.empty() ? nullptr : &selected, selection.order);
  std::string kept;  // the filter, which the links for sorting and paging carry along
  for (const auto& [name, value] : filter_parameters(selection)) {
    kept += fmt::format("&{}={}", name, url_encode(value));
  }
  view["kept_query"] = kept;
}

void add_nodes(const StatusReport& status, const Selection& selection, ReportReader& reader,
               Json& view) {
  view["nodes"] = nodes_view(status);
  view["unassigned"] = unassigned_view(status);
  view["has_unassigned"] = !view["unassigned"].empty();
  view["reserve"] = reserve_view(status.reserve);
  view["violations"] = violations_view(status);
  view["choices"] = node_choices(status, selection);
  view["forecast"] = selection.down.empty() && selection.drain.empty()
                         ? Json()
                         : forecast_view(reader.what_if(WhatIf{selection.down, selection.drain}));
}

void add_storage(const StatusReport& status, const Selection&, ReportReader& reader, Json& view) {
  view["storage_page"] = storage_view(reader.storage());
  view["mirrors"] = mirrors_view(status);
}

void add_backups(const StatusReport& status, const Selection&, ReportReader&, Json& view) {
  view["backups"] = backups_view(status);
}

void add_sites(const StatusReport& status, const Selection&, ReportReader&, Json& view) {
  view["disaster_recovery"] = disaster_recovery_view(status);
}

void add_tasks(const StatusReport& status, const Selection&, ReportReader& reader, Json& view) {
  view["operations"] = operations_view(status);
  view["has_operations"] = !view["operations"].empty();
  view["tasks"] = tasks_view(reader.tasks());
}

void add_events(const StatusReport& status, const Selection& typed, ReportReader& reader,
                Json& view) {
  Selection selection = typed;
  selection.history_node = resolve_typed_name(typed.history_node, status.nodes);
  selection.history_vm = resolve_typed_name(typed.history_vm, status.vms);
  view["choices"] = node_choices(status, selection);
  view["spans"] = span_choices(selection);
  view["history_vm"] = selection.history_vm;
  view["internal"] = selection.internal;
  view["history"] = selected_history(selection, kMaxPageEvents, reader);
  const FailoverList list = reader.failovers();
  view["failovers"] = failovers_view(list, known_until(reader), kMaxPageFailovers);
  view["detection"] = list.detection == Duration(0) ? "" : format_duration(list.detection);
}

struct Section {
  std::string_view path;
  const char* title;
  const char* content;  // its template
  void (*add)(const StatusReport& status, const Selection& selection, ReportReader& reader,
              Json& view);
};
constexpr Section kSections[] = {{"/", "Overview", "overview.html", add_overview},
                                 {"/vms", "VMs", "vms.html", add_vm_table},
                                 {"/nodes", "Nodes", "nodes.html", add_nodes},
                                 {"/storage", "Storage", "storage.html", add_storage},
                                 {"/backups", "Backups", "backups.html", add_backups},
                                 {"/sites", "Sites", "sites.html", add_sites},
                                 {"/tasks", "Tasks", "tasks.html", add_tasks},
                                 {"/events", "Events", "history.html", add_events}};

const Section* find_section(std::string_view path) {
  const Section* found = std::ranges::find(kSections, path, &Section::path);
  return found == std::end(kSections) ? nullptr : found;
}

// `current` is the value of aria-current: "true" marks the section of a page below it.
Json navigation_view(const std::string& path) {
  Json links = Json::array();
  const auto add = [&](std::string_view href, std::string_view folder, const char* text) {
    const char* current = path == href ? "page" : path.starts_with(folder) ? "true" : "";
    links.push_back({{"href", href}, {"text", text}, {"current", current}});
  };
  for (const Section& section : kSections) {
    add(section.path, fmt::format("{}/", section.path), section.title);
  }
  add("/runbooks/README", kRunbookPath, "Runbooks");
  return links;
}

// Each of the following functions adds the variables of one page to `view`, and returns the name of
// its template.

const char* add_error(const Notice& cause, Json& view) {
  view["error"] = notice_view(cause);
  view["title"] = "Not found";
  return "missing.html";
}

const char* add_vm(const StatusReport& status, const std::string& name, ReportReader& reader,
                   Json& view) {
  const auto found = reader.vm(name);
  if (const auto* cause = std::get_if<Notice>(&found)) return add_error(*cause, view);
  view["vm_page"] = vm_view(status, std::get<VmDetails>(found));
  const auto snapshots = reader.snapshots(name);
  const auto* listed = std::get_if<SnapshotListReport>(&snapshots);
  view["vm_page"]["disk_snapshots"] =
      listed == nullptr ? Json::array() : snapshots_view(status, *listed);
  view["has_repositories"] = !status.backups.repositories.empty();
  view["history"] = selected_history({.history_vm = name, .hours = 0}, kObjectEvents, reader);
  view["title"] = name;
  return "vm.html";
}

const char* add_console(const StatusReport& status, const std::string& name, ReportReader& reader,
                        Json& view) {
  const char* otherwise = add_vm(status, name, reader, view);
  return view.contains("error") || view.at("with_actions") == false ? otherwise : "console.html";
}

std::vector<std::string> names_of_nodes(const StatusReport& status) {
  std::vector<std::string> names;
  for (const NodeReport& node : status.nodes) names.push_back(node.name);
  return names;
}

const char* add_node(const StatusReport& status, const std::string& name, ReportReader& reader,
                     Json& view) {
  view["node_page"] = node_view(status, name);
  if (view["node_page"].is_null()) {
    return add_error(notice::unknown_node(name, names_of_nodes(status)), view);
  }
  view["history"] = selected_history({.history_node = name, .hours = 0}, kObjectEvents, reader);
  view["title"] = name;
  return "node.html";
}

// `action` is a path below the root of the API, such as "vms/web1/stop", or is "vms" for the
// selection in `given`.
const char* add_confirmation(const std::string& action, const Arguments& given,
                             ReportReader& reader, ActionChecks& checks, Json& view) {
  if (action == "vms" && view.at("with_actions") == true) {
    const Json selection = selection_view(given, reader, checks);
    if (selection.is_null()) return add_error(notice::page_nothing_to_confirm(), view);
    view["selection"] = selection;
    view["title"] = text_at(selection, "title") + ": " + text_at(selection, "selected");
    return "confirm-vms.html";
  }
  const auto target = find_action(fmt::format("{}/{}", kApiRoot, action));
  if (target && view.at("with_actions") == true) {
    view["confirmation"] = confirmation_view(*target, given, reader, checks);
  }
  if (view["confirmation"].is_null()) return add_error(notice::page_nothing_to_confirm(), view);
  view["confirmation"]["path"] = "/" + action;
  view["title"] = text_at(view.at("confirmation"), "heading");
  return "confirm.html";
}

// Returns the nodes that the page offers when `local` no longer responds, the online ones first.
std::string other_nodes(const StatusReport& status, const std::string& local) {
  std::string names;
  for (const bool online : {true, false}) {
    for (const NodeReport& node : status.nodes) {
      if ((node.state == NodeStatus::online) != online) continue;
      if (node.name != local) add_to_list(names, node.name, " ");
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
    for (const std::string name : {"advice", "alarm", "alarms", "buttons", "events", "forecast",
                                   "group", "load", "mirrors", "names", "refusals", "shape"}) {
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
  return find_section(path) != nullptr || path.starts_with(kVmPath) ||
         path.starts_with(kNodePath) || path.starts_with(kConfirmPath) ||
         path.starts_with(kConsolePath);
}

bool Page::has_forecast(const HttpRequest& request) {
  const Selection selection = selection_of(request);
  return request.path.starts_with(kConfirmPath) || !selection.down.empty() ||
         !selection.drain.empty();
}

HttpResponse Page::get(const HttpRequest& request, ReportReader& reader) {
  const auto shared = reader.status();
  const StatusReport& status = *shared;
  const std::string& path = request.path;
  Json view;
  view["served_by"] = node_;
  view["outdated_page"] = notice_view(reader.outdated());
  view["with_actions"] = with_actions_;
  view["needs_login"] = request.needs_login;
  view["with_login"] = with_actions_ || request.needs_login;
  view["other_nodes"] = other_nodes(status, node_);
  view["time"] = clock_of(status.time);
  view["name"] = status.name.empty() ? "clusterd" : status.name;
  view["summary"] = summary_view(status, path == "/");  // the other pages show only the headline
  view["navigation"] = navigation_view(path);
  ActionChecks checks(reader);
  const char* content = nullptr;
  if (const Section* section = find_section(path == kVmPath ? "/vms" : path)) {
    view["title"] = section->title;
    section->add(status, selection_of(request), reader, view);
    content = section->content;
  } else if (path.starts_with(kConfirmPath)) {
    const Arguments given(request.query);
    content = add_confirmation(path.substr(kConfirmPath.size()), given, reader, checks, view);
  } else if (path.starts_with(kConsolePath)) {
    content = add_console(status, path.substr(kConsolePath.size()), reader, view);
  } else if (path.starts_with(kNodePath)) {
    content = add_node(status, path.substr(kNodePath.size()), reader, view);
  } else {
    content = add_vm(status, path.substr(kVmPath.size()), reader, view);
  }
  if (with_actions_) add_buttons(view, status, request.bindings, checks);
  link_advice(view, path, with_actions_ ? &checks : nullptr);
  return template_->respond(content, view);
}

HttpResponse Page::login(const std::string& path) {
  return template_->respond("login-required.html", {{"name", "clusterd"},
                                                    {"title", "Log in"},
                                                    {"navigation", navigation_view(path)},
                                                    {"is_login", true},
                                                    {"needs_login", true},
                                                    {"with_login", true},
                                                    {"with_actions", with_actions_}});
}

// A runbook needs no snapshot, so it is also available while the daemon's main loop hangs.
std::optional<HttpResponse> Page::runbook(const std::string& path) {
  if (!path.starts_with(kRunbookPath)) return std::nullopt;
  const std::string name = path.substr(kRunbookPath.size());
  const std::string html = runbook_html(name);
  if (html.empty()) return std::nullopt;
  return template_->respond("runbook.html", {{"name", "clusterd"},
                                             {"navigation", navigation_view(path)},
                                             {"title", name == "README" ? "Runbooks" : name},
                                             {"runbook_html", html}});
}

}  // namespace clusterd::web
