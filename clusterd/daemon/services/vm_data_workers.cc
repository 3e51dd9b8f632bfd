#include "clusterd/daemon/services/vm_data_workers.h"

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/protocol/listed_point.h"
#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/daemon/services/point_api.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/model/serialization.h"
#include "clusterd/model/state.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/definition.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/web.h"

namespace clusterd::node_daemon {
namespace {

using PlannedRestore = web::VmData::PlannedRestore;

PlannedRestore rejected_restore(Notice cause) {
  return {{ReplyCode::rejected, {std::move(cause)}}};
}

ControlReply yaml_of_vm(const std::string& exported, const std::string& vm) {
  Configuration config;
  Reader reader(exported);
  reader.read(config);
  if (!reader.complete()) return {ReplyCode::rejected, {notice::ctl_reply_unreadable()}};
  const auto declared = config.vms.find(vm);
  if (declared == config.vms.end()) return {ReplyCode::rejected, {notice::unknown_vm(vm)}};
  for (const auto& [name, plan] : config.recovery_plans) {
    if (!plan.received || std::ranges::count(plan.vms, vm) == 0) continue;
    return {ReplyCode::rejected, {notice::api_vm_declared_elsewhere(vm, name)}};
  }
  Configuration part;  // writing thousands of VMs would take seconds
  part.vms[vm] = declared->second;
  part.domain_xml = config.domain_xml;
  return {ReplyCode::done, {}, config::write_declarations(part, {"vms", {}}).at("cluster.yaml")};
}

}  // namespace

// The cluster rejects the result if a disk of the VM has changed since `exported` was copied.
PlannedRestore plan_from_point(RestoreRequest request, const ExportedDomain& exported,
                               const mover::PointContent& content) {
  const std::string& vm = request.vm;
  const auto xml = domain::apply_changes(exported.declared, exported.changes);
  if (!xml) return rejected_restore(notice::ctl_vm_export_failed(vm, xml.error().message));
  const DomainFacts next = domain::read(xml.value()).facts;
  if (next.uuid.str() != content.point.vm) {
    return rejected_restore(notice::ctl_restore_other_uuid(vm, content.point.vm));
  }
  SavedDisks saved{mover::disks_in(content.manifest, content.point.disks), {}};
  const auto& files = content.manifest.files;
  if (const auto then = files.find(mover::kDomainFile); then != files.end()) {
    saved.devices = domain::read(then->second).facts.signatures;
  }
  const CurrentDisks current{exported.disks, next.signatures};
  // The user has confirmed a forecast that names the disks by their targets in the point.
  for (const auto& [target, now] : match_disks(saved, current)) {
    if (target == now) continue;
    return rejected_restore(notice::api_restore_disk_retargeted(vm, content.point.id, target, now));
  }
  auto planned = plan_restore_in_place(vm, saved, current, {});
  if (const auto* problem = std::get_if<Notice>(&planned)) return rejected_restore(*problem);
  InPlacePlan& plan = std::get<InPlacePlan>(planned);
  if (!plan.unconfirmed.empty()) {
    return rejected_restore(notice::ctl_restore_keep_unconfirmed(vm, *plan.unconfirmed.begin()));
  }
  RestoreOrder& order = request.order.value();
  order.origin = next.uuid;
  order.point = content.point.id;
  order.disks = std::move(plan.disks);
  for (auto& [target, disk] : order.disks) disk.overwrite = true;
  order.overwrite_firmware = true;
  if (const auto missing = missing_targets(content.point.disks); !missing.empty()) {
    plan.differences.push_back(notice::backup_point_incomplete(order.point, missing));
  }
  return {{ReplyCode::done, std::move(plan.differences)}, std::move(request)};
}

void VmDataWorkers::plan_restore(const ClusterState& state, const RestoreRequest& wanted,
                                 std::function<void(PlannedRestore)> done) {
  const Configuration& config = state.config;
  const auto declared = config.vms.find(wanted.vm);
  if (declared == config.vms.end()) return done(rejected_restore(notice::unknown_vm(wanted.vm)));
  const std::string name = wanted.order.value().repository;
  const auto repository = config.repositories.find(name);
  if (repository == config.repositories.end()) {
    return done(rejected_restore(notice::repository_unknown(name)));
  }
  const DomainFacts& facts = declared->second.domain;
  const VmState& vm = state.vms.at(facts.uuid);
  const ExportedDomain exported{config.domain_xml.at(facts.xml).text(), vm.definition.changes,
                                vm.disks.known};
  const auto is_over = [stopping = stopping_, end = PointApi::Clock::now() + PointApi::kTimeout] {
    return *stopping || PointApi::Clock::now() >= end;
  };
  points_.submit([=, access = mover::repository_of(repository->second), uuid = facts.uuid.str()] {
    const auto read =
        mover::run_mover(access, mover::ReadPoint{uuid, wanted.order->point}, {}, is_over);
    PlannedRestore planned;
    if (const auto* failure = std::get_if<mover::Failure>(&read)) {
      const auto error = yaml_value(mover::error_of(failure->code));
      planned = rejected_restore(notice::ctl_repository_failed(name, error, failure->message));
    } else {
      planned = plan_from_point(wanted, exported, std::get<mover::PointContent>(read));
    }
    return Worker::Completion([done, planned] { done(planned); });
  });
}

void VmDataWorkers::write_yaml(std::string exported, const std::string& vm,
                               std::function<void(ControlReply)> done) {
  exports_.submit([exported = std::move(exported), vm, done] {
    return Worker::Completion([done, reply = yaml_of_vm(exported, vm)] { done(reply); });
  });
}

}  // namespace clusterd::node_daemon
