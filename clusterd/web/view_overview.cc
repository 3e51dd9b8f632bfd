// The overview's summary of each other page. Each has a bounded size, so that all fit on a screen.
#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"
#include "clusterd/web/view_nodes.h"
#include "clusterd/web/view_operations.h"
#include "clusterd/web/view_reserve.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxGlanceNodes = 8;
constexpr std::size_t kMaxGlanceRows = 2;

// Returns the first `limit` of `rows`, whose `tone` is a CSS class, after sorting the worst first.
Json worst_rows(Json::array_t rows, std::size_t limit) {
  std::ranges::stable_sort(rows, {}, [](const Json& row) {
    Tone tone = Tone::bad;
    while (tone != Tone::ok && row.at("tone") != css_class(tone)) {
      tone = static_cast<Tone>(static_cast<int>(tone) + 1);
    }
    return tone;
  });
  const std::size_t shown = std::min(rows.size(), limit);
  const std::size_t omitted = rows.size() - shown;
  rows.resize(shown);
  return {{"rows", rows}, {"omitted", omitted == 0 ? Json() : Json(omitted)}};
}

// Returns a text such as "1 dead, 3 online".
template <class Report>
std::string state_counts(const std::vector<Report>& reports) {
  std::map<std::string_view, std::size_t> counts;
  for (const Report& report : reports) ++counts[public_name(report.state)];
  std::string text;
  for (const auto& [state, count] : counts) {
    add_to_list(text, fmt::format("{}\u00a0{}", count, as_words(state)));
  }
  return text;
}

Json nodes_glance(const StatusReport& status) {
  Json::array_t rows;
  for (const NodeReport& node : status.nodes) {
    rows.push_back({{"name", node.name},
                    {"tone", css_class(node_tone(status, node))},
                    {"label", node_label(node)}});
  }
  Json view = worst_rows(std::move(rows), kMaxGlanceNodes);
  view["text"] = state_counts(status.nodes);
  return view;
}

Json storage_glance(const StatusReport& status, const StorageReport& storage) {
  // The overview shows nothing about the volumes.
  const Json all = storage_view(StorageReport{.synced = storage.synced, .pools = storage.pools});
  if (all.is_null() && status.mirrors.empty()) return nullptr;
  Json::array_t pools;
  if (!all.is_null()) pools = all.at("pools").get<Json::array_t>();
  std::ranges::stable_sort(pools, std::greater{},
                           [](const Json& pool) { return pool.at("percent").get<int>(); });
  Json view = worst_rows(std::move(pools), kMaxGlanceRows);
  view["mirror_states"] = state_counts(status.mirrors);
  return view;
}

// Returns a line for each plan that has recently brought VMs to this site.
Json arrivals_glance(const StatusReport& status) {
  std::map<std::string, std::vector<NamedRecovery>> by_plan;
  for (const VmReport& vm : status.vms) {
    if (!vm.recovery || vm.recovery->plan.empty()) continue;
    by_plan[vm.recovery->plan].push_back({vm.name, vm.recovery->state, vm.recovery->healthy_after});
  }
  if (by_plan.empty()) return nullptr;
  Json::array_t rows;
  for (const auto& [plan, vms] : by_plan) {
    const RecoveryState worst = std::ranges::min_element(vms, {}, &NamedRecovery::state)->state;
    const Tone tone = worst <= RecoveryState::booting   ? Tone::warn
                      : worst == RecoveryState::healthy ? Tone::ok
                                                        : Tone::off;
    rows.push_back({{"tone", css_class(tone)},
                    {"text", fmt::format("{}: {}", plan, render(summarize_recoveries(vms)))}});
  }
  return worst_rows(std::move(rows), kMaxGlanceRows);
}

Json sites_glance(const StatusReport& status) {
  const Json recovery = disaster_recovery_view(status);
  if (recovery.is_null()) return nullptr;
  Json::array_t rows;
  for (const Json& site : recovery.at("sites")) {
    const auto text = fmt::format("Site {} {}", text_at(site, "name"), text_at(site, "label"));
    rows.push_back({{"tone", site.at("tone")}, {"text", text}});
  }
  for (const Json& plan : recovery.at("plans")) {
    const auto text =
        fmt::format("Plan {}: {}", text_at(plan, "name"), as_words(text_at(plan, "state")));
    rows.push_back({{"tone", plan.at("tone")}, {"text", text}});
  }
  return worst_rows(std::move(rows), kMaxGlanceRows);
}

Json tasks_glance(const StatusReport& status) {
  Json::array_t rows;
  for (const OperationGroup& group : group_operations(status)) {
    const std::size_t vms = group.vms.size();
    rows.push_back({{"tone", css_class(Tone::busy)},
                    {"kind", name_of(group.oldest->kind)},
                    {"node", group.oldest->node},
                    {"text", group.label + (vms == 0 ? "" : ": " + count_text(vms, "VM", "VMs"))}});
  }
  std::size_t open = 0;
  for (const TaskReport& task : status.tasks) open += task.task.ended ? 0U : 1U;
  const bool idle = rows.empty() && open == 0;
  Json view = worst_rows(std::move(rows), kMaxGlanceRows);
  view["text"] = idle        ? "None in progress"
                 : open == 0 ? ""
                             : count_text(open, "is open", "are open");
  return view;
}

}  // namespace

Json glance_view(const StatusReport& status, const StorageReport& storage) {
  const Json backups = backups_view(status);
  const std::size_t violated = status.scheduling.violations.size();
  return {
      {"vms", status.vms.empty() ? "None is declared" : state_counts(status.vms)},
      {"violated", violated == 0 ? "" : count_text(violated, "violated rule", "violated rules")},
      {"nodes", nodes_glance(status)},
      {"reserve", reserve_glance(status.reserve)},
      {"storage", storage_glance(status, storage)},
      {"backups", backups.is_null()
                      ? Json()
                      : Json{{"text", backups.at("text")}, {"problem", backups.at("problem")}}},
      {"sites", sites_glance(status)},
      {"arrivals", arrivals_glance(status)},
      {"tasks", tasks_glance(status)}};
}

}  // namespace clusterd::web
