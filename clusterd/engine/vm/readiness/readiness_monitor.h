// ReadinessMonitor has this node check the needs of all VMs, and reports its conclusions (R33). Its
// work depends on the VMs and results that have changed, and not on the number of VMs.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"
#include "clusterd/engine/vm/readiness/disk_aliases.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/readiness/record_writer.h"

namespace clusterd {

class DomainCache;

class ReadinessMonitor {
 public:
  void on(StepContext& context, const ResourcesChecked& event);
  // Call these after each applied entry, with the VMs that it has changed, and after the whole
  // state was replaced.
  void on_applied(StepContext& context, NodeId sender, const Body& body, const VmScope& changed);
  void on_state_replaced() { changed_ = VmScope::all(); }
  // Returns true in the round in which has_first_results() becomes true.
  [[nodiscard]] bool reconcile(StepContext& context);

  // Returns whether this daemon's first conclusions are in the state, or are overdue. The node must
  // not accept VMs earlier, because it may have booted without its shared storage.
  [[nodiscard]] bool has_first_results() const { return has_first_results_; }
  // Returns whether the open start of the VM on this node, or its migration to it, must wait: its
  // disks are being checked again, for at most kResourceCheckTimeout, or that check has found
  // different storage, which is not in the state yet. Precondition: the VM has an open operation.
  [[nodiscard]] bool delays(StepContext& context, const VmId& id) const;
  // Returns whether the use records of the VM's disks may not show yet that its restore on this
  // node has begun (V19).
  [[nodiscard]] bool delays_restore(const ClusterState& state, const VmId& id, NodeId self) const;
  // Writes to the use records of this node's VMs that their guests are switched to other disks. It
  // needs no quorum. `changed` has the VMs that may have changed in `domains` or in the replica.
  void follow_switches(StepContext& context, const DomainCache& domains, const VmScope& changed);
  // Returns whether the need with this key is being checked.
  [[nodiscard]] bool watches(Digest key) const { return users_.contains(key); }
  // Returns the need with this key, or nullopt if no VM has it.
  [[nodiscard]] std::optional<Need> need_of(const ClusterState& state, Digest key) const;
  // Returns the VMs that write to a file on one of these file systems
  // (ResourceResult::file_system). Takes O(needs).
  [[nodiscard]] std::set<VmId> vms_on(const std::set<std::uint64_t>& file_systems) const;

  CLUSTERD_FIELDS(s.vms_, s.users_, s.results_, s.awaited_, s.changed_, s.queued_, s.doubted_,
                  s.unreported_, s.resend_at_, s.requested_, s.first_results_due_,
                  s.has_first_results_, s.blocked_, s.deferred_, s.defer_until_, s.disk_users_,
                  s.waiting_, s.recheck_at_, s.is_quorum_node_, s.feature_level_, s.validated_,
                  s.validated_due_, s.validating_, s.writer_);

 private:
  // The facts about a VM whose change calls for a new check.
  struct Watched {
    std::set<Digest> needs;
    std::set<Digest> shareable;  // a subset of `needs`
    std::uint32_t version = 0;
    NodeBoot recorder;
    std::uint32_t failed_starts = 0;
    bool held = false;     // this node is a holder
    bool active = false;   // on this node
    bool waiting = false;  // for a node
    bool huge_pages = false;
    Instant held_since;    // as far as this daemon knows
    bool doubted = false;  // by another node, since this node last drew its conclusion

    CLUSTERD_FIELDS(s.needs, s.shareable, s.version, s.recorder, s.failed_starts, s.held, s.active,
                    s.waiting, s.huge_pages, s.held_since, s.doubted);
  };

  void recheck_waiting_vms(StepContext& context);
  void follow_changes(StepContext& context);
  // Returns whether the VM uses huge pages and has arrived on this node or left it.
  bool follow_vm(StepContext& context, const VmId& id, bool check_all, CheckResources& request);
  // Returns the VMs whose disks conflict with the latest result for `need`, if there is one.
  [[nodiscard]] std::set<VmId> conflicting_vms(Digest need) const;
  // Returns the VM's aliases, or the need whose result must arrive before the VM has a conclusion.
  [[nodiscard]] std::variant<DiskAliases, Digest> find_aliases(const VmId& id) const;
  // Adds the checks of the use records that follow_vm() needs. `before` is its former Watched.
  void follow_records(const StepContext& context, const VmId& id, const Needs& needs,
                      const Watched& before, CheckResources& request);
  // Requests the writes of use records that are due. Returns one of their needs, if there are any.
  std::optional<Digest> write_records(StepContext& context, const VmId& id, const Needs& needs,
                                      const StorageReference& reference);
  void report(StepContext& context);
  [[nodiscard]] bool is_idle() const;
  [[nodiscard]] std::map<VmId, std::uint64_t> huge_pages_ahead(const ClusterState& state) const;

  std::map<VmId, Watched> vms_;             // those that have needs
  std::map<Digest, std::set<VmId>> users_;  // by need
  std::map<Digest, ResourceResult> results_;
  DiskUsers disk_users_;      // of results_
  std::set<Digest> awaited_;  // a VM's conclusion stays as it is until these results arrive
  std::map<Digest, std::set<VmId>> blocked_;  // the VMs whose conclusion awaits each result
  VmScope changed_ = VmScope::all();
  std::map<VmId, bool> queued_;  // to be followed; true: all of its needs are to be checked again
  std::set<VmId> doubted_;       // another node cannot confirm the storage that this node recorded
  std::set<VmId> unreported_;    // their conclusions may differ from the state
  std::set<VmId> deferred_;      // their conclusions are not urgent, and wait until defer_until_
  Instant defer_until_;
  std::optional<Instant> resend_at_;  // set while a report is in flight
  std::uint32_t requested_ = 0;       // NodeChecks::requested, when the checks were last repeated
  std::optional<Instant> first_results_due_;
  bool has_first_results_ = false;
  std::set<VmId> waiting_;             // those of vms_ that wait for a node
  std::optional<Instant> recheck_at_;  // set while there are any
  bool is_quorum_node_ = false;        // such a node checks nothing
  std::uint32_t feature_level_ = 0;    // for which the conclusions were drawn
  std::set<VmId> validated_;           // their XML was accepted, which waits until validated_due_
  Instant validated_due_;
  std::set<Digest> validating_;  // the needs whose results have ResourceResult::validating
  RecordWriter writer_;
};

}  // namespace clusterd
