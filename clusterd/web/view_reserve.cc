#include "clusterd/web/view_reserve.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/notices/render.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxShownViolations = 24;

std::string host_failures_text(std::uint32_t tolerated, bool at_least) {
  return (at_least ? "at least " : "") + count_text(tolerated, "host failure", "host failures");
}

// Completes "Limiting factor: ". Unlike the reason of a limit, it gives no advice.
const char* limiting_factor(LimitCause cause) {
  switch (cause) {
    case LimitCause::no_placement:
      return "the capacity of the remaining nodes that may run the VMs";
    case LimitCause::too_few_votes:
      return "the votes that quorum needs";
    case LimitCause::too_few_daemons:
      return "the number of synced nodes that is needed to start VMs";
    case LimitCause::untrusted_state:
      return "an operator has not accepted the cluster state yet";
    case LimitCause::watchdog_lease:
      return "the number of nodes that is needed to renew the watchdog leases";
    case LimitCause::no_fence_method:
      return "a node has no usable fence device or watchdog";
    case LimitCause::watchdog_majority:
      return "the number of nodes that is needed to confirm a watchdog reset";
    case LimitCause::min_healthy:
      return "the share of healthy nodes that fencing requires";
    case LimitCause::max_fences_per_hour:
      return "the number of fences that is allowed per hour";
    case LimitCause::disarmed:
      return "the cluster is disarmed";
    case LimitCause::silent_satellites:
      return "the number of responding satellites that fencing requires";
    case LimitCause::no_heartbeat:
      return "a VM would stay on a node that has lost its storage";
    case LimitCause::search_limit:
      break;
  }
  return "larger sets of nodes were too many to evaluate";
}

std::string failure_domain_name(const ReserveReport::Domain& domain) {
  return domain.label + "=" + domain.value;
}

// Returns a sentence for each failure that is not tolerated.
Json blocking_sentences(const ReserveReport& reserve) {
  Json sentences = Json::array();
  for (const ReserveReport::Blocking& one : reserve.blocking) {
    if (reserve.capacity.ok) break;  // only sets of more failures than required are listed then
    const std::string down = prose_list(one.down);
    sentences.push_back(one.vm.empty()
                            ? fmt::format("The result without {} is undecided.", down)
                            : fmt::format("Without {}, {} fits on no node.", down, one.vm));
  }
  if (!sentences.empty() && reserve.margin.per_vm != 0) {
    sentences.push_back(
        "The reserve keeps a margin of memory for each host and each QEMU process.");
  }
  for (const ReserveReport::Domain& domain : reserve.domains) {
    if (!domain.limit) continue;
    sentences.push_back(fmt::format("The loss of {} is not tolerated: {}.",
                                    failure_domain_name(domain), render(domain.limit->reason)));
  }
  return sentences;
}

std::string reserve_sentences(const ReserveReport& reserve, const std::string& brief) {
  std::string text = fmt::format("The cluster tolerates {}.", brief);
  if (!reserve.ok && reserve.proof != Proof::exact) {
    text += " The search for a failover plan reached its work limit.";
  }
  if (!reserve.power_loss.empty()) {
    text += fmt::format(" A loss of all power on {} needs an operator.",
                        prose_list(reserve.power_loss));
  }
  for (const ReserveReport::Domain& domain : reserve.domains) {
    if (domain.limit) continue;
    text += fmt::format(" The loss of {} is tolerated.", failure_domain_name(domain));
  }
  return text;
}

}  // namespace

Json reserve_glance(const std::optional<ReserveReport>& reserve) {
  if (!reserve) return nullptr;
  const std::string failures = host_failures_text(reserve->tolerated, reserve->at_least);
  return {{"checking", reserve->checking.has_value()},
          {"brief", fmt::format("{} ({}\u00a0required)", failures, reserve->required)},
          {"sufficient", reserve->ok},
          {"needs_power", reserve->tolerated > 0 && !reserve->power_loss.empty()}};
}

Json reserve_view(const std::optional<ReserveReport>& reserve) {
  if (!reserve) return nullptr;
  Json view = reserve_glance(reserve);
  if (reserve->checking) {
    view["text"] = "The cluster is " + render(*reserve->checking) + ".";
    for (const char* key : {"pips", "limit", "blocking", "remedy", "advice"}) view[key] = nullptr;
    return view;
  }
  Json pips = Json::array();
  for (std::uint32_t i = 0; i < std::max(reserve->required, reserve->tolerated); ++i) {
    pips.push_back(i < reserve->tolerated ? "have" : "lack");
  }
  const LimitReport& limit = reserve->limit;
  const ReserveReport::Capacity& capacity = reserve->capacity;
  view["text"] = reserve_sentences(*reserve, text_at(view, "brief"));
  view["pips"] = std::move(pips);
  view["limit"] = {{"code", names_of(limit.cause).code}, {"reason", notice_view(limit.reason)}};
  // The reason includes advice, and every cluster has some limit.
  view["limit_text"] = reserve->tolerated < reserve->required
                           ? render(limit.reason)
                           : std::string(limiting_factor(limit.cause));
  view["capacity_text"] = capacity.tolerated > reserve->tolerated
                              ? host_failures_text(capacity.tolerated, capacity.at_least)
                              : "";
  view["blocking"] = blocking_sentences(*reserve);
  view["remedy"] = notice_view(reserve->remedy);
  view["advice"] = reserve->ok ? Json() : advice_view("alarm_reserve_insufficient");
  return view;
}

Json violations_view(const StatusReport& status) {
  const auto& all = status.scheduling.violations;
  if (all.empty()) return nullptr;
  Json shown = Json::array();
  for (const ViolationReport& violation : all) {
    if (shown.size() == kMaxShownViolations) break;
    shown.push_back({{"vm", violation.vm},
                     {"node", violation.node},
                     {"rule", name_of(violation.rule)},
                     {"repair", name_of(violation.repair)},
                     {"reason", notice_view(violation.reason)}});
  }
  const std::size_t omitted = all.size() - shown.size();
  return {{"shown", std::move(shown)},
          {"advice", advice_view("rules_violated")},
          {"omitted", omitted == 0 ? Json() : Json(count_text(omitted, "more is", "more are"))}};
}

}  // namespace clusterd::web
