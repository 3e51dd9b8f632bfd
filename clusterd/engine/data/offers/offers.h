// What a site sends about the definitions of its plans (model/data/site_offer.h), and the upkeep of
// the records of offers.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/config/check.h"

namespace clusterd {

// Returns the digest of the offer for a plan that this site declares. It is never zero. Takes
// O(VMs of the plan), and does not read their XML.
[[nodiscard]] Digest offer_digest(const ClusterState& state, const std::string& plan);

// Returns the exchange for `site`. It offers at most one plan, which this site owns.
[[nodiscard]] OfferExchange offer_exchange(const ClusterState& state, const std::string& site);

// Returns whether ApplyOffer would accept or refuse the offer now, rather than ignore it.
[[nodiscard]] bool is_offer_expected(const ClusterState& state, const std::string& site,
                                     const StandbyPlan& offer);

// Returns the members of a received plan that have run here, and whose disks may have data that the
// home site lacks. The home site cannot remove them (D8). An unknown plan has none.
[[nodiscard]] std::set<VmId> members_with_own_data(const ClusterState& state,
                                                   const std::string& name);

// Returns why the offer would take a name or a UUID that does not belong to its plan, would
// remove a VM whose data the home site may lack, or would cost guarded recovery points.
[[nodiscard]] std::optional<Notice> offer_conflict(const ClusterState& state,
                                                   const std::string& site,
                                                   const StandbyPlan& offer);

// Returns an error for each part of an operator's change that only the other site may make.
[[nodiscard]] std::vector<Finding> check_received_plans(const ClusterState& state,
                                                        const ChangeConfiguration& change);

// Call this before `next` is installed. It drops the records of whatever `next` removes, and
// requests those offers again whose outcome may be different now.
void update_plan_records(ClusterState& state, const Configuration& next);

// Requests a refused offer again if the members that it may not remove have changed since.
void reconsider_refused_offers(ClusterState& state);

// Shortens a list to kMaxOfferNotices and kOfferNoticesSize. It never becomes empty.
void limit_notices(std::vector<Notice>& notices);

std::optional<Notice> on(ApplyContext& entry, const ReportOfferStatus& body);

}  // namespace clusterd
