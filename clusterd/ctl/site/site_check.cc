// `clusterctl site check`.
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/ctl/site/site_status.h"

namespace clusterd::ctl {
namespace {

int check_site(const Options& options, const CheckPlan& request) {
  const ControlReply reply = send_request(options, request);
  // The reply explains why a plan is unknown, for example because its offer was refused.
  const auto fetched = fetch_plan(options, request.plan);
  const auto* plan = std::get_if<RecoveryPlanReport>(&fetched);
  if (plan == nullptr) return finish(options, reply, {{"vms", Json::array()}});
  if (!options.json) print_text(format_newest_disks(*plan));
  return finish(options, reply, {{"vms", json_of(*plan).at("vms")}});
}

}  // namespace

Command site_check_command() {
  static CheckPlan request;
  return {"check",
          "Check whether a failover of a recovery plan would work",
          {plan_argument(request.plan)},
          [](const Options& options) { return check_site(options, request); }};
}

}  // namespace clusterd::ctl
