#include "clusterd/model/api/permission.h"

#include "clusterd/base/overloaded.h"

namespace clusterd {

RequestClass classify(const ControlRequest& request) {
  static constexpr RequestClass kPublic{Permission::read, RequestKind::state_query};
  static constexpr RequestClass kSecret{Permission::administer, RequestKind::state_query};
  static constexpr RequestClass kHost{Permission::administer, RequestKind::host_query};
  static constexpr RequestClass kChange{Permission::administer, RequestKind::change};
  return std::visit(
      overloaded{
          [](const GetStatus&) { return kPublic; },
          [](const GetConfiguration&) { return kPublic; },
          [](const ExplainVm&) { return kPublic; },
          [](const GetHistory&) { return kPublic; },
          [](const GetFailovers&) { return kPublic; },
          [](const GetTasks&) { return kPublic; },
          [](const WhatIf&) { return kPublic; },
          [](const CheckPlan&) { return kPublic; },
          [](const ExportConfiguration&) { return kSecret; },
          [](const ExportDomain&) { return kSecret; },
          // A dry run reports whether a value equals the stored one, so it can confirm a guessed
          // secret.
          [](const ApplyConfiguration& apply) { return apply.dry_run ? kSecret : kChange; },
          [](const DescribeDomain&) { return kHost; },
          [](const GetDiagnostics&) { return kHost; },
          // A test logs in to the fence devices. They accept few sessions, so it could block a
          // fence.
          [](const TestFencing&) {
            return RequestClass{Permission::administer, RequestKind::fence_test};
          },
          [](const InitCluster&) { return kChange; },
          [](const VmCommand&) { return kChange; },
          [](const NodeCommand&) { return kChange; },
          [](const ClusterCommand&) { return kChange; },
          [](const BackupCommand&) { return kChange; },
          [](const PairSite&) { return kChange; },
          [](const SiteTestRequest&) { return kChange; },
          [](const SiteCommand&) { return kChange; },
          [](const CancelBackup&) { return kChange; },
          [](const CancelTask&) { return kChange; },
          [](const RecoverCluster&) { return kChange; },
          [](const RestoreRequest&) { return kChange; },
      },
      request);
}

bool is_permitted(Role role, const ControlRequest& request) {
  return role != Role::user || classify(request).needs == Permission::read;
}

}  // namespace clusterd
