#include "clusterd/engine/vm/readiness/record_writer.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/readiness/use_records.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/use_record.h"
#include "clusterd/model/vm/vm_state.h"

namespace clusterd {
namespace {

bool has_content(UseRecord record, const UseRecord& wanted) {
  record.written = {};
  return record == wanted;
}

}  // namespace

bool RecordWriter::set_successors(const VmId& id, Successors successors) {
  if (successors.empty() && !vms_.contains(id)) return false;
  Successors& known = vms_[id].successors;
  if (known == successors) return false;
  known = std::move(successors);
  return true;
}

std::map<Digest, UseRecordWrite> RecordWriter::take_writes(
    const StepContext& context, const VmId& id, const std::vector<RecordedDisk>& disks,
    const std::map<Digest, ResourceResult>& results, const StorageReference& reference) {
  const ClusterState& state = context.state();
  const VmState& vm = state.vms.at(id);
  std::map<Digest, UseRecordWrite> writes;
  if (disks.empty() || !keeps_records(vm, context.self_boot())) {
    if (!vm.holders.contains(context.self_boot())) forget(id);
    return writes;
  }
  Kept& kept = vms_[id];
  const bool renews = std::exchange(kept.renews, false);
  const KnownUses& known = vm.readiness.uses;
  std::map<Digest, Attempt> earlier = std::exchange(kept.attempts, {});
  for (const RecordedDisk& disk : disks) {
    const Attempt last = kept.attempts[disk.key] = earlier[disk.key];
    const auto found = results.find(disk.key);
    if (found == results.end() || !found->second.use) continue;
    const ResourceResult& result = found->second;
    // A restore writes wherever the path leads.
    if (!vm.operation && leads_elsewhere(disk, result, reference)) continue;
    std::optional<UseRecord> wanted = wanted_record(state, id, disk, result, kept.successors);
    if (!wanted) continue;
    const auto logged = known.written.find(disk.name);
    const ClusterTime expected = logged == known.written.end() ? ClusterTime{} : logged->second;
    const ClusterTime stored = result.use->written;
    const bool is_pending = last.record.written > stored;  // or it has failed
    const bool is_unproven = stored < std::max(expected, state.untrusted_since) ||
                             (known.accepted && last.record.written != stored);
    const bool is_right = has_content(*result.use, *wanted) && !is_unproven &&
                          (!is_pending || has_content(last.record, *wanted));
    const bool was_tried = is_pending && has_content(last.record, *wanted) &&
                           context.now() < last.at + kResourceCheckInterval;
    if (!renews && (is_right || was_tried)) continue;
    const ClusterTime latest = std::max({stored, expected, last.record.written});
    wanted->written = std::max({state.time, state.untrusted_since, latest + Duration(1)});
    kept.attempts[disk.key] = {*wanted, context.now()};
    writes[disk.key] = {*wanted, result.identity ? result.identity->place : Digest{}};
  }
  return writes;
}

}  // namespace clusterd
