// Disaster recovery: the ownership of recovery plans, and the values that the engine exchanges with
// the SiteLink port (ports/site_link.h). The replicated state is in site_state.h.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/sites.h"
#include "clusterd/model/data/site_offer.h"
#include "clusterd/model/data/site_pairing.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// Counts the changes of ownership. The home site owns the even generations and the recovery site
// the odd ones, so the sites never tie. A new plan has generation 0.
using PlanGeneration = StrongId<struct PlanGenerationTag>;

inline constexpr Duration kSiteExchangeInterval{5000};  // while nothing changes
inline constexpr Duration kSiteContactTimeout{12000};   // until the other site is unreachable
inline constexpr Duration kSiteSilence{30000};          // that a confirmation requires (P5)
inline constexpr std::size_t kSiteDetailLimit = 512;    // bytes
inline constexpr std::size_t kMaxSiteViewVms = 8192;    // in all plans with one site
inline constexpr std::size_t kMaxPendingDisks = 8;      // that a PlanView names for one VM

// What the disks of a VM contain at one site.
enum class DiskRole : std::uint8_t {
  live,         // the current data; only such a VM may start
  replica,      // the receiving node may write them
  handed_over,  // a replica that equals the VM as it was stopped for a switchover
  diverged,     // writes that the owner does not have; they stay until `site reprotect` (D8)
  activating,   // a replica at the new owner, to which the journal is being applied
};
constexpr auto yaml_values(DiskRole) {
  return schema::values_up_to<DiskRole::activating>("live", "replica", "handed_over", "diverged",
                                                    "activating");
}
[[nodiscard]] constexpr bool is_replica(DiskRole role) {
  return role == DiskRole::replica || role == DiskRole::handed_over;
}

struct PlanVm {
  DiskRole disks = DiskRole::live;
  bool has_point = false;  // a replica has a recovery point

  CLUSTERD_FIELDS(s.disks, s.has_point);
  friend bool operator==(const PlanVm&, const PlanVm&) = default;
};

// The last confirmation (P5) at each site that an ownership is based on; 0: none. Each time comes
// from the clock of its site, and is compared only with times of that site. This is a version
// vector (Parker et al., "Detection of Mutual Inconsistency in Distributed Systems", 1983).
struct Confirmations {
  ClusterTime at_home;
  ClusterTime at_recovery_site;

  // Returns whether each confirmation of `other` was known when these were given.
  [[nodiscard]] bool includes(const Confirmations& other) const {
    return at_home >= other.at_home && at_recovery_site >= other.at_recovery_site;
  }

  CLUSTERD_FIELDS(s.at_home, s.at_recovery_site);
  friend bool operator==(const Confirmations&, const Confirmations&) = default;
};

// One site's durable knowledge of a plan.
struct PlanView {
  bool home = false;  // the sender is the plan's home site
  PlanGeneration generation;
  Confirmations confirmations;
  bool cleared = false;
  bool vacated = false;    // no VM of the plan has a holder or an open operation at the sender
  bool busy = false;       // the sender has an open operation
  bool failed = false;     // its last operation has failed
  bool withdrawn = false;  // the home site has deleted the plan
  std::map<VmId, PlanVm> vms;
  std::optional<OpId> request;  // home site: this failback asks for a switchover
  std::optional<OpId> refused;  // owner: the switchover for this request has failed
  bool guards_points = false;   // standby: it would not accept a handover (V8)
  // Owner: the running VMs whose next start has other disks, each with the targets that differ.
  std::map<VmId, std::set<std::string>> pending_disks{};

  [[nodiscard]] bool is_owner() const { return (generation.value % 2 == 0) == home; }

  CLUSTERD_FIELDS(s.home, s.generation, s.confirmations, s.cleared, s.vacated, s.busy, s.failed,
                  s.withdrawn, s.vms, s.request, s.refused, s.guards_points, s.pending_disks);
  friend bool operator==(const PlanView&, const PlanView&) = default;
};

// The message of the ownership protocol, in both directions. It describes durable state, so it may
// be lost, delayed or repeated.
struct SiteView {
  Digest life;      // new after each cold start of the sender
  LogIndex index;   // orders the views of one life
  Digest question;  // new after each cold start of either site (P2)
  Digest answers;   // the receiver's last question that the sender has logged
  std::map<std::string, PlanView> plans;
  RenewalView renewal{};

  CLUSTERD_FIELDS(s.life, s.index, s.question, s.answers, s.plans, s.renewal);
  friend bool operator==(const SiteView&, const SiteView&) = default;
};

// A declared and paired site.
struct PeerSite {
  Site declaration;
  SiteCredentials credentials;

  CLUSTERD_FIELDS(s.declaration, s.credentials);
  friend bool operator==(const PeerSite&, const PeerSite&) = default;
};

// Replaces the set of sites with which this node communicates.
struct ConfigureSiteLink {
  std::string name;  // of this site
  std::map<std::string, PeerSite> peers;

  CLUSTERD_FIELDS(s.name, s.peers);
  friend bool operator==(const ConfigureSiteLink&, const ConfigureSiteLink&) = default;
};

// Replaces the message that this node sends to a site, as a request and as every reply.
struct PublishSiteView {
  std::string site;
  std::optional<SiteView> view;  // nullopt: this node cannot speak for its site now
  OfferExchange offers{};

  CLUSTERD_FIELDS(s.site, s.view, s.offers);
};

// Event: a request or a reply has arrived from an authenticated node of `site`.
struct SiteContacted {
  std::string site;
  std::optional<SiteView> view;  // as published there; it has passed validation
  std::string error = {};        // why the message cannot be decoded; empty if it can

  CLUSTERD_FIELDS(s.site, s.view, s.error);
};

// Event: no address of `site` has replied.
struct SiteUnreachable {
  std::string site;
  std::string error;

  CLUSTERD_FIELDS(s.site, s.error);
};

}  // namespace clusterd
