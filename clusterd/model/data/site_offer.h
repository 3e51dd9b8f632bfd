// The definitions that a home site offers to the recovery site of a plan, and the commands that run
// in guests after a change of site (docs/design/sites.md#standby-vms).
//
// Both sites add an OfferExchange to each message. The home site attaches an offer while the
// recovery site reports another digest. The adapter at the recovery site reduces the offer to what
// the peer may use (domain/standby.h), and the engine logs the result.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd {

inline constexpr std::size_t kMaxOfferNotices = 16;         // in one list
inline constexpr std::size_t kOfferNoticesSize = 8 * 1024;  // bytes of one list
inline constexpr std::size_t kMaxRefusedOffers = 16;        // of new plans, for each site
inline constexpr std::size_t kMaxOfferSize = 8 * 1024 * 1024;
inline constexpr std::size_t kMaxPlanVms = 1000;

struct PlanOffer {
  std::string name;
  Digest digest;    // identifies the content
  Digest replaces;  // OfferStatus::offer as the home site knows it, so that a late offer is ignored
  // The plan, its VMs with the settings of their profiles, and their XML as declared.
  Declarations declarations{};
  std::map<std::string, DeviceChanges> changes{};  // by VM

  CLUSTERD_FIELDS(s.name, s.digest, s.replaces, s.declarations, s.changes);
};

// What the recovery site reports about a plan.
struct OfferStatus {
  Digest offer;  // the last offer that it has accepted or refused; zero: it needs one
  bool accepted = false;
  std::vector<Notice> problems{};   // why it refused the offer, or why a failover would not work
  std::vector<Notice> omissions{};  // as in StandbyPlan
  // The lasting errors of at most kMaxOfferNotices replicas, also if a failover would work.
  std::map<VmId, DisplayText> failing{};

  CLUSTERD_FIELDS(s.offer, s.accepted, s.problems, s.omissions, s.failing);
  friend bool operator==(const OfferStatus&, const OfferStatus&) = default;
};

// The part of a message between sites that concerns definitions.
struct OfferExchange {
  // By plan, of which the sender is the recovery site, or is the home site and the standby.
  std::map<std::string, OfferStatus> statuses;
  std::optional<PlanOffer> offer{};

  CLUSTERD_FIELDS(s.statuses, s.offer);
};

// An offer, as the recovery site would declare it.
struct StandbyPlan {
  std::string name;
  Digest digest;
  Digest replaces;
  Declarations declarations{};     // the plan, its VMs and their XML; empty if there are `problems`
  std::vector<Notice> problems{};  // why it cannot be accepted
  std::vector<Notice> omissions{};  // the devices and settings that the VMs do not have here

  CLUSTERD_FIELDS(s.name, s.digest, s.replaces, s.declarations, s.problems, s.omissions);
};

// Event: an OfferExchange has arrived from `site`.
struct OffersReceived {
  std::string site;
  std::map<std::string, OfferStatus> statuses{};
  std::optional<StandbyPlan> offer{};

  CLUSTERD_FIELDS(s.site, s.statuses, s.offer);
};

// The recovery site's record of the last offer of a plan.
struct OfferRecord {
  std::string site;
  OfferStatus status;
  std::set<VmId> own_data{};  // the members that the offer was not allowed to remove (D8)

  CLUSTERD_FIELDS(s.site, s.status, s.own_data);
  friend bool operator==(const OfferRecord&, const OfferRecord&) = default;
};

// An `after_start` command that has not succeeded since the VM came to this site.
struct PendingAfterStart {
  OpId since;                          // the entry with which the VM came
  std::optional<DisplayText> error{};  // of the first attempt that failed

  CLUSTERD_FIELDS(s.since, s.error);
  friend bool operator==(const PendingAfterStart&, const PendingAfterStart&) = default;
};

// The replicated state.
struct PlanRecords {
  std::map<std::string, OfferRecord> offers;    // by plan, at its recovery site
  std::map<std::string, OfferStatus> statuses;  // by plan, at its home site
  std::map<VmId, PendingAfterStart> after_start;
  // By plan, at both sites: what the home site has found as the standby. `offer` is the plan's
  // generation for which that is valid.
  std::map<std::string, OfferStatus> failbacks{};

  CLUSTERD_FIELDS(s.offers, s.statuses, s.after_start, s.failbacks);
  friend bool operator==(const PlanRecords&, const PlanRecords&) = default;
};

// Log entry: declares the plan and its standby VMs, or records why that is refused.
struct ApplyOffer {
  std::string site;
  StandbyPlan offer;

  CLUSTERD_FIELDS(s.site, s.offer);
};

// Log entry: the standby has found other problems. The owner logs what it was sent.
struct ReportOfferStatus {
  std::string plan;
  OfferStatus status;
  bool failback = false;  // `status` is for PlanRecords::failbacks

  CLUSTERD_FIELDS(s.plan, s.status, s.failback);
};

// Log entry: the outcome of an `after_start` command.
struct ReportAfterStart {
  VmId vm;
  OpId since;
  std::optional<DisplayText> error{};  // nullopt: it succeeded

  CLUSTERD_FIELDS(s.vm, s.since, s.error);
};

}  // namespace clusterd
