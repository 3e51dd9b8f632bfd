#include "clusterd/model/message.h"

#include "clusterd/base/overloaded.h"

namespace clusterd {

MessageProperties properties_of(const Body& body) {
  using enum Logging;
  using enum DedupScope;
  const DedupKey by_type{message_type, body.index()};
  const auto vm = [](DedupScope scope, const VmId& id) { return DedupKey{scope, 0, id}; };
  const auto op = [](DedupScope scope, const OpId& id) { return DedupKey{scope, 0, {}, id}; };
  const auto node = [](DedupScope scope, NodeId id) { return DedupKey{scope, id.value}; };
  // A function instead of aggregate initialization, so that omitting a property does not compile.
  const auto row = [](Logging logging, const DedupKey& key, std::optional<VmId> only_vm) {
    return MessageProperties{logging, key, only_vm};
  };
  constexpr auto kAny = std::nullopt;  // `only_vm` is unset: the entry may change any VM
  const auto by_operator = [&](std::uint64_t id) { return row(awaited, {command, id}, kAny); };
  return std::visit(
      overloaded{
          [&](const Hello&) { return row(not_logged, by_type, kAny); },
          [&](const Ack&) { return row(not_logged, by_type, kAny); },
          [&](const Snapshot&) { return row(not_logged, by_type, kAny); },
          [&](const Ping&) { return row(not_logged, by_type, kAny); },
          [&](const CopyProgress&) { return row(not_logged, by_type, kAny); },

          [&](const InstallView&) { return row(awaited, by_type, kAny); },
          [&](const CommitView&) { return row(awaited, by_type, kAny); },
          [&](const Leave&) { return row(awaited, by_type, kAny); },
          [&](const SnapshotBarrier&) { return row(awaited, by_type, kAny); },
          [&](const Synced&) { return row(awaited, by_type, kAny); },
          [&](const Demote& b) { return row(awaited, node(demotion, b.node), kAny); },
          [&](const Tick&) { return row(awaited, by_type, kAny); },

          [&](const InventoryDone&) { return row(logged, by_type, kAny); },
          [&](const ReportReadiness&) { return row(logged, by_type, kAny); },
          [&](const ReportStorage&) { return row(logged, by_type, kAny); },
          [&](const ReportResource& b) {
            return row(logged, {resource_report, digest_of(b.resource).value}, kAny);
          },
          [&](const ReportDisks& b) { return row(logged, vm(disk_report, b.vm), b.vm); },
          [&](const LocksReleased& b) { return row(logged, vm(lock_release, b.vm), b.vm); },
          [&](const ReportVm& b) { return row(logged, vm(vm_report, b.vm), b.vm); },
          [&](const ReportFirmware& b) { return row(logged, vm(firmware_report, b.vm), b.vm); },
          [&](const ReportDevices& b) { return row(awaited, vm(device_report, b.vm), kAny); },
          [&](const StartVm& b) { return row(awaited, vm(vm_intent, b.vm), b.vm); },
          [&](const StopVm& b) { return row(awaited, vm(vm_intent, b.vm), kAny); },
          [&](const MigrateVm& b) { return row(awaited, vm(vm_intent, b.vm), kAny); },
          [&](const AdmitVm& b) { return row(awaited, op(migration_admission, b.op), kAny); },
          [&](const VmOperationResult& b) { return row(logged, op(operation_result, b.op), b.vm); },

          [&](const StartBackupJob& b) {
            const BackupTask& task = b.task;
            const auto number = digest_of(task.repository).value + static_cast<unsigned>(task.kind);
            return row(awaited, {backup_intent, number, task.vm.value_or(VmId{})}, kAny);
          },
          [&](const ReportBackupJob& b) {
            return row(b.disks_read ? awaited : logged, op(backup_report, b.job), kAny);
          },
          [&](const EndBackupJob& b) { return row(logged, op(backup_result, b.job), kAny); },
          [&](const ReportThawed& b) { return row(logged, vm(thaw_report, b.vm), b.vm); },

          [&](const OperatePower& b) {
            return row(awaited, node(power_intent, b.target.node), kAny);
          },
          [&](const PowerOperationResult& b) {
            return row(logged, op(operation_result, b.op), kAny);
          },
          [&](const FoundOff& b) {
            return row(awaited, node(power_off_report, b.target.node), kAny);
          },
          [&](const NotifyFenced& b) {
            return row(awaited, node(fenced_notification, b.host.node), kAny);
          },
          [&](const ReportWatchdog&) { return row(awaited, by_type, kAny); },
          [&](const WatchdogExpired& b) {
            const DedupScope scope = b.agreed ? watchdog_agreement : watchdog_report;
            return row(awaited, node(scope, b.host.node), kAny);
          },

          [&](const ChangeConfiguration& b) { return by_operator(b.command); },
          [&](const VmCommandEntry& b) { return by_operator(b.command); },
          [&](const NodeCommandEntry& b) { return by_operator(b.command); },
          [&](const ClusterCommandEntry& b) { return by_operator(b.command); },
          [&](const RestoreCommandEntry& b) { return by_operator(b.command); },
          [&](const AcceptState& b) { return by_operator(b.command); },
          [&](const BackupCommandEntry& b) { return by_operator(b.command); },
      },
      body);
}

}  // namespace clusterd
