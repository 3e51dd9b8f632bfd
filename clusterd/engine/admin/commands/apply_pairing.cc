// Applies the commands that pair this cluster with another site, and that remove the pairing.
#include <string>
#include <vector>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/pairing.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const PairSiteEntry& body) {
  ClusterState& state = entry.state;
  const std::string& site = body.request.site;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  if (const auto& credentials = body.request.credentials) {
    if (site == state.name) return notice::pair_own_site(site);
    if (!state.config.sites.contains(site)) return notice::pair_site_undeclared(site);
    state.sites.credentials[site] = *credentials;
    record(state, EventKind::command, std::nullopt, std::nullopt,
           notice::command_site_pair(site, credentials->own.expires));
  } else {
    // Plans do not prevent this, because an operator must be able to lock out a compromised site.
    if (state.sites.credentials.erase(site) == 0) return notice::unpair_not_paired(site);
    record(state, EventKind::command, std::nullopt, std::nullopt,
           notice::command_site_unpair(site));
    std::vector<std::string> plans;
    for (const auto& [name, plan] : state.sites.plans) {
      if (plan.site == site) plans.push_back(name);
    }
    if (!plans.empty()) entry.note = notice::unpair_plans_affected(site, plans);
  }
  if (const auto peer = state.sites.peers.find(site); peer != state.sites.peers.end()) {
    auto& since = peer->second.new_since;
    since = since && body.request.credentials ? std::optional(state.time) : std::nullopt;
  }
  update_plans(state);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
