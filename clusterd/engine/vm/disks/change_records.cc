#include "clusterd/engine/vm/disks/change_records.h"

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

bool tracks_changes(const ClusterState& state, const VmId& id) {
  const VmDeclaration* declaration = vm_declaration(state, state.vms.at(id));
  if (declaration == nullptr) return false;
  const BackupPolicy* policy = effective_value(state.config, *declaration, &VmPolicy::backup);
  return (policy != nullptr && !policy->repository.empty()) || plan_of(state, id) != nullptr;
}

void keep_change_record(ClusterState& state, VmState& vm, VmOpKind kind,
                        const ChangeRecord& record) {
  vm.disks.changed_blocks.clear();
  if (record.empty()) return;
  // Daemons of different versions must count the same members.
  CountingSink counter;
  LevelSink sink(counter, state.feature_level);
  write(sink, record);
  for (const auto& [id, other] : state.vms) {
    if (!other.disks.changed_blocks.empty()) write(sink, other.disks.changed_blocks);
  }
  const std::size_t used = counter.total;
  const std::size_t reserved = kind == VmOpKind::migrate ? 0 : kChangeRecordsLimit / 4;
  if (used + reserved <= kChangeRecordsLimit) vm.disks.changed_blocks = record;
}

}  // namespace clusterd
