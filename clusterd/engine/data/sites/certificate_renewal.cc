#include "clusterd/engine/data/sites/certificate_renewal.h"

#include <utility>

#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/pairing.h"

namespace clusterd {
namespace {

// The link may be down for this long before the pairing expires.
constexpr Duration kRenewalLead = kSiteCertificateLifetime * 2 / 3;
// Each change of the credentials interrupts the links to all sites, so a hostile site must not be
// able to cause many.
constexpr Duration kPeerRenewalPause = std::chrono::days(1);

SiteCredentials advanced_credentials(const ClusterState& state, const std::string& site,
                                     ClusterTime now) {
  SiteCredentials mine = state.sites.credentials.at(site);
  const std::optional<SiteView>& view = state.sites.peers.at(site).view;
  if (!view) return mine;
  const RenewalView& theirs = view->renewal;
  if (mine.next && theirs.trusted == digest_of(mine.next->authority)) {
    mine.own = *std::exchange(mine.next, std::nullopt);
  }
  if (!mine.next_peer_authority.empty() &&
      theirs.authority == digest_of(mine.next_peer_authority)) {
    mine.peer_authority = std::exchange(mine.next_peer_authority, "");
  }
  const bool is_new = theirs.authority == digest_of(mine.peer_authority) &&
                      !theirs.next_authority.empty() &&
                      theirs.next_authority != mine.next_peer_authority;
  const bool has_paused =
      mine.peer_renewed == ClusterTime{} || now >= mine.peer_renewed + kPeerRenewalPause;
  if (is_new && has_paused) {
    mine.next_peer_authority = theirs.next_authority;
    mine.peer_renewed = now;
  }
  return mine;
}

}  // namespace

RenewalView renewal_view(const ClusterState& state, const std::string& site) {
  const auto found = state.sites.credentials.find(site);
  if (found == state.sites.credentials.end()) return {};
  const SiteCredentials& mine = found->second;
  return {digest_of(mine.own.authority), mine.next ? mine.next->authority : "",
          digest_of(mine.next_peer_authority)};
}

bool needs_next_certificate(const ClusterState& state, const std::string& site, ClusterTime now) {
  const SiteCredentials& mine = state.sites.credentials.at(site);
  const Duration left = mine.own.expires - date_of(state, now);
  return !mine.next && left > Duration(0) && left < kRenewalLead;
}

bool can_advance_renewal(const ClusterState& state, const std::string& site, ClusterTime now) {
  return advanced_credentials(state, site, now) != state.sites.credentials.at(site);
}

std::optional<Notice> on(ApplyContext& entry, const RenewSiteCertificates& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!is_paired(state, body.site)) return notice::unpair_not_paired(body.site);
  SiteCredentials& mine = state.sites.credentials.at(body.site);
  if (body.next) {
    if (body.pairing != digest_of(mine.pairing) ||
        !needs_next_certificate(state, body.site, state.time)) {
      return notice::site_renewal_not_due(body.site);
    }
    mine.next = body.next;
  } else {
    const SiteCredentials before =
        std::exchange(mine, advanced_credentials(state, body.site, state.time));
    if (mine.own != before.own) {
      record_site_event(state, notice::site_certificate_renewed(body.site, mine.own.expires));
    }
  }
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
