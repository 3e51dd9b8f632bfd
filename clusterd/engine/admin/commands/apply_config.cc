#include "clusterd/engine/admin/commands/apply_config.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/engine/admin/commands/rename_vms.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/data/sites/plan_members.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/declared_changes.h"
#include "clusterd/engine/vm/devices/known_disks.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/mirrors/apply_mirrors.h"
#include "clusterd/engine/vm/readiness/former_storage.h"
#include "clusterd/engine/vm/resources/apply_resources.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/engine/vm/volumes/missing_records.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

// A node that reported the new VM as an undeclared domain may be running it, so it becomes a
// holder. No other node may start the VM until that node has reported again, however long it is
// absent (R5).
void add_initial_holders(ClusterState& state, const VmId& id, VmState& vm) {
  for (auto& [node_id, node] : state.nodes) {
    const bool dead = node.boot == BootId{} || node.dead.contains(node.boot);
    if (!had_undeclared(node, id) || dead) continue;
    vm.holders[{node_id, node.boot}] = ObservedState{};
    if (!node.clean_shutdown) continue;
    // This cleanly stopped node now holds a VM. Give it a full grace period to rejoin.
    node.clean_shutdown->deadline = std::max(
        node.clean_shutdown->deadline, state.time + state.config.cluster.timers.rejoin_timeout);
  }
}

void apply_declaration(ClusterState& state, const std::string& name,
                       const VmDeclaration& declaration) {
  const VmId id = declaration.domain.uuid;
  const bool is_new = !state.vms.contains(id);
  VmState& vm = state.vms[id];
  vm.name = name;
  vm.tombstone = false;
  update_effective_domain(vm, declaration.domain);
  const DomainFacts& domain = effective_domain(vm, declaration);
  ResolvedVm policy = resolve(state.config, declaration);
  policy.size = size_of(state.config, declaration, domain.size);
  // A running guest keeps its size until it is seen to shrink, so it counts as the larger of the
  // two. A growth that is withdrawn before it has begun no longer counts.
  const bool has_known_size =
      vm.definition.started_with != Resources{} && !policy.memory && !policy.vcpus && active_on(vm);
  vm.size = vm.holders.empty()
                ? policy.size
                : larger_size(has_known_size ? possible_size(vm) : vm.size, policy.size);
  update_resource_list(state.config, declaration, vm);
  declare_fault_tolerance(vm, policy.fault_tolerant);
  // It also keeps its disks. A start in progress may use either the old or the new XML.
  const auto disks = exclusive_disks(domain.devices);
  if ((vm.holders.empty() && !vm.hold) || vm.definition.disks.empty()) vm.definition.disks = disks;
  if (vm.operation && vm.operation->kind == VmOpKind::start) {
    vm.definition.disks.insert(disks.begin(), disks.end());
  }
  if (is_new) {
    // If it is already running, its node reports how it differs from these.
    vm.definition.started_with = domain.size;
    vm.definition.running = domain.signatures;
    vm.declared = policy.state;
    vm.eligible_since = state.time;
    vm.restraints.parked = state.shut_down.has_value();
    add_initial_holders(state, id, vm);
    adopt_domain_name(state, id, vm);
    for (const auto& [node_id, node] : state.nodes) {
      // A dead node that had the domain may start it at boot (libvirt autostart).
      if (may_run_unreported_vms(state, node_id) || had_undeclared(node, id)) {
        vm.awaiting.insert(node_id);
      }
    }
    return;
  }
  if (policy.on_guest_shutdown == OnGuestShutdown::restart) vm.guest_off = false;
  // An operator's command stays in force until the declared state itself changes.
  if (policy.state != vm.declared) {
    vm.declared = policy.state;
    vm.commanded.reset();
    vm.restraints.forced_off = false;
    vm.guest_off = false;
    vm.failures.starts = {};
    vm.eligible_since = state.time;
  }
}

struct Affected {
  VmDeclarations vms;        // that may have another effect on their VMs than before
  bool shared_disks = true;  // false if find_shared_disks() has nothing to find or to clear
};

Affected affected_by(const ClusterState& state, const Configuration& next) {
  if (state.config.profiles != next.profiles) return {next.vms};
  Affected affected{{}, false};
  std::set<std::string> names;
  for_each_difference(state.config.vms, next.vms, [&](const auto& name, auto*, auto* now) {
    if (now != nullptr) names.insert(names.end(), name);
  });
  if (state.config.mirrors != next.mirrors) {
    for (const auto& [name, vm] : next.vms) {
      if (!mirrors_of(next, vm.domain.devices).empty()) names.insert(name);
    }
  }
  for (const auto& [id, vm] : state.vms) {
    // These may still have a resource, a device or a disk that they have lost in the meantime.
    const VmDefinition& definition = vm.definition;
    const bool is_special =
        !definition.resources.empty() || definition.effective || !definition.shared_with.empty();
    if (is_special && next.vms.contains(vm.name)) names.insert(vm.name);
    if (!definition.changes.empty() || !definition.shared_with.empty()) {
      affected.shared_disks = true;
    }
  }
  for (const std::string& name : names) affected.vms.adopt(next.vms.find(name));
  return affected;
}

std::set<VmId> vms_deleted_by(const ClusterState& state, const Configuration& next) {
  std::set<VmId> undeclared;
  for_each_difference(state.config.vms, next.vms, [&](const std::string&, auto* old, auto*) {
    if (old != nullptr && state.vms.contains(old->domain.uuid)) undeclared.insert(old->domain.uuid);
  });
  for_each_difference(state.config.vms, next.vms, [&](const std::string&, auto*, auto* now) {
    if (now != nullptr) undeclared.erase(now->domain.uuid);
  });
  return undeclared;
}

// A VM that is no longer declared remains as a tombstone while it may still be running (R25).
void remove_undeclared_vms(ClusterState& state, const std::set<VmId>& undeclared) {
  for (const VmId& id : undeclared) state.vms.at(id).tombstone = true;
  for (const auto& [id, vm] : state.vms.in(VmSet::tombstone)) erase_unused_tombstone(state, id);
}

std::map<std::string, FenceDevice> fence_devices_of(const Configuration& config,
                                                    const std::string& node) {
  std::map<std::string, FenceDevice> devices;
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end()) return devices;
  for (const auto& level : declared->second.fencing) {
    for (const std::string& name : level) devices[name] = config.fence_devices.at(name);
  }
  return devices;
}

// A changed declaration may address another physical device, which must report "on" before its
// "off" can be trusted (R17). A status query in progress still uses the old declaration.
void reset_changed_devices(ClusterState& state, const Configuration& next) {
  const auto renamed = renamed_nodes(state, next.nodes);
  for (auto& [id, node] : state.nodes) {
    const bool is_renamed = renamed.contains(node.name);
    const auto devices = fence_devices_of(next, is_renamed ? node.listed_name : node.name);
    for (const auto& [name, before] : fence_devices_of(state.config, node.name)) {
      const auto after = devices.find(name);
      const bool same = after != devices.end() && after->second.agent == before.agent &&
                        after->second.options == before.options &&
                        after->second.secrets == before.secrets &&
                        !(is_renamed && may_use_node_name(before));
      if (same) continue;
      node.device_status.erase(name);
      node.proofs.devices.erase(name);
      if (node.power && node.power->kind == PowerOpKind::power_status) node.power.reset();
    }
  }
}

void install_configuration(ClusterState& state, Configuration config) {
  record_volumes_before(state, config);
  reset_changed_devices(state, config);
  if (config.cluster.drill_every != state.config.cluster.drill_every) {
    state.drill.scheduled_since = date_of(state, state.time);
  }
  const VmDeclarations before = state.config.vms;
  const Affected affected = affected_by(state, config);
  for (const auto& [name, after] : affected.vms) {
    // A corrected domain XML is tried at once, on every node.
    const auto old = before.find(name);
    if (old != before.end() && old->second.domain.xml != after.domain.xml) {
      const auto vm = state.vms.find(old->second.domain.uuid);
      if (vm != state.vms.end()) vm->second.failures.starts = {};
    }
    const auto vm = state.vms.find(after.domain.uuid);
    if (vm != state.vms.end()) merge_declaration(state, vm->second, after.domain);
  }
  const std::set<VmId> deleted = vms_deleted_by(state, config);
  keep_former_storage(state, deleted);
  update_plan_records(state, config);
  begin_mirror_moves(state, config);
  state.config = std::move(config);
  assign_names(state);
  for (const auto& [name, vm] : affected.vms) {
    apply_declaration(state, name, vm);
    update_pending_changes(state, state.vms.at(vm.domain.uuid));
    update_known_disks(state, state.vms.at(vm.domain.uuid));
  }
  remove_undeclared_vms(state, deleted);
  if (affected.shared_disks) find_shared_disks(state);
  update_backup_records(state);
  update_plans(state);
}

// The restore follows in another entry, and an operator could start the VM before it.
void hold_restored_vms(ClusterState& state, const VmDeclarations& vms, NodeId sender) {
  for (const auto& [name, declaration] : vms) {
    const auto vm = state.vms.find(declaration.domain.uuid);
    if (vm == state.vms.end() || vm->second.hold) continue;
    place_hold(state, declaration.domain.uuid, vm->second, sender, HoldCause::restored);
  }
}

// Installs the plan and its VMs, and deletes the VMs that have left it. Returns why it cannot.
std::optional<Notice> declare_standby(ApplyContext& entry, const ApplyOffer& body) {
  ClusterState& state = entry.state;
  const StandbyPlan& offer = body.offer;
  if (auto conflict = offer_conflict(state, body.site, offer)) return conflict;
  ChangeConfiguration change{state.config.version, offer.declarations};
  const auto stored = state.config.recovery_plans.find(offer.name);
  if (stored != state.config.recovery_plans.end()) {
    for (const std::string& vm : stored->second.vms) {
      if (!change.upsert.vms.contains(vm)) change.deletions.insert({ConfigSection::vms, vm});
    }
  }
  // The outdated disks of a VM that has been here before do not matter to its new replica, which
  // never adopts an existing disk. No operator could force this change.
  for (const auto& [name, vm] : offer.declarations.vms) {
    const VmId& id = vm.domain.uuid;
    if (!state.vms.contains(id) && state.former_disks.contains(id)) change.force_vms.insert(name);
  }
  ValidatedChange validated = validate_change(state, change, Purpose::offer);
  if (const Finding* error = first_error(validated.findings)) {
    return notice::config_finding(error->path, error->notice);
  }
  const Notice changes = summarize_changes(state.config, validated.next);
  // An offer that is repeated must not make other offers due again.
  if (changes == notice::config_unchanged) return std::nullopt;
  rename_vms(state, renames_in(state, validated.next.vms));
  for (const std::string& name : change.force_vms) {
    discard_changes(state, name, validated.next.vms.at(name).domain);
  }
  follow_offered_disks(state, offer.name, offer.declarations.vms);
  install_configuration(state, std::move(validated.next));
  record(state, EventKind::configuration, entry.sender, std::nullopt,
         notice::offer_accepted(offer.name, body.site, changes));
  demand_durable(state);
  return std::nullopt;
}

// Replaces the domain of a standby VM by that of its recovery point. Returns why it cannot. The
// changed declaration makes the home site's offer due again.
std::optional<Notice> declare_recovered(ApplyContext& entry, const ReportSiteTask& body) {
  ClusterState& state = entry.state;
  const RecoveredVm& recovered = *body.recovered;
  const std::string name = state.vms.at(body.vm).name;
  const VmDeclaration* declared = vm_declaration(state, state.vms.at(body.vm));
  if (declared == nullptr || state.sites.plans.at(body.plan).home) return std::nullopt;
  if (declared->domain.xml == recovered.domain->xml) return std::nullopt;
  const auto same = state.config.domain_xml.find(recovered.domain->xml);
  if (recovered.domain->uuid != body.vm ||
      (same != state.config.domain_xml.end() && same->second != recovered.xml)) {
    return notice::offer_malformed("its UUID or its digest belongs to another domain");
  }
  VmDeclaration declaration = *declared;
  declaration.domain = *recovered.domain;
  ChangeConfiguration change{state.config.version};
  change.upsert.vms[name] = std::move(declaration);
  change.upsert.domain_xml[recovered.domain->xml] = recovered.xml;
  ValidatedChange validated = validate_change(state, change, Purpose::offer);
  if (const Finding* error = first_error(validated.findings)) {
    return notice::config_finding(error->path, error->notice);
  }
  const Notice changes = summarize_changes(state.config, validated.next);
  install_configuration(state, std::move(validated.next));
  record(state, EventKind::configuration, entry.sender, body.vm,
         notice::config_changed(state.config.version.value, changes));
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ApplyOffer& body) {
  ClusterState& state = entry.state;
  const StandbyPlan& offer = body.offer;
  if (!sending_member(entry)) return notice::sender_not_member();
  if (!is_offer_expected(state, body.site, offer)) return notice::offer_outdated(offer.name);
  OfferStatus status{offer.digest, false, offer.problems};
  if (status.problems.empty()) {
    const auto refusal = declare_standby(entry, body);
    status = {offer.digest, !refusal, {refusal.value_or(notice::plan_not_checked())}};
    if (!refusal) status.omissions = offer.omissions;
  }
  if (!status.accepted) {
    record(state, EventKind::alarm, entry.sender, std::nullopt,
           notice::offer_refused(offer.name, body.site, status.problems.front()));
  }
  state.sites.records.offers[offer.name] = {body.site, std::move(status),
                                            members_with_own_data(state, offer.name)};
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportSiteTask& body) {
  if (auto rejection = site_task_rejection(entry, body)) return rejection;
  if (body.kind == ReplicationTaskKind::activate && !body.error && body.recovered &&
      body.recovered->domain) {
    if (const auto reason = declare_recovered(entry, body)) {
      record(entry.state, EventKind::alarm, entry.sender, body.vm,
             notice::plan_vm_declaration_kept(vm_name(entry.state, body.vm), *reason));
    }
    // The new configuration has made the plan follow the other site's view again.
    if (site_task_rejection(entry, body)) return std::nullopt;
  }
  end_site_task(entry, body);
  return std::nullopt;
}

void delete_withdrawn_plans(ClusterState& state) {
  ChangeConfiguration change{state.config.version};
  for (const auto& [name, plan] : state.sites.plans) {
    if (!is_withdrawn(state, name)) continue;
    change.deletions.insert({ConfigSection::recovery_plans, name});
    for (const std::string& vm : state.config.recovery_plans.at(name).vms) {
      change.deletions.insert({ConfigSection::vms, vm});
    }
  }
  if (change.deletions.empty()) return;
  ValidatedChange validated = validate_change(state, change, Purpose::offer);
  if (const Finding* error = first_error(validated.findings)) {
    record(state, EventKind::alarm, std::nullopt, std::nullopt,
           notice::plan_withdrawal_failed(notice::config_finding(error->path, error->notice)));
    return;
  }
  const Notice changes = summarize_changes(state.config, validated.next);
  install_configuration(state, std::move(validated.next));
  record(state, EventKind::configuration, std::nullopt, std::nullopt,
         notice::plan_withdrawn(changes));
}

ClusterState with_configuration(ClusterState state, const Configuration& config,
                                const std::set<std::string>& forced) {
  rename_vms(state, renames_in(state, config.vms));
  std::vector<VmId> added;
  for_each_difference(state.config.vms, config.vms, [&](const std::string&, auto*, auto* now) {
    if (now != nullptr && !state.vms.contains(now->domain.uuid)) added.push_back(now->domain.uuid);
  });
  for (const std::string& name : forced) discard_changes(state, name, config.vms.at(name).domain);
  const auto declared_plans = state.config.recovery_plans;
  install_configuration(state, config);
  follow_mirror_declarations(state);
  for (const VmId& id : added) state.vms.at(id).awaiting.clear();
  // The other site will clear a new plan, and its VMs then start without a further admission.
  for (auto& [name, plan] : state.sites.plans) {
    if (!plan.home || declared_plans.contains(name) || !plan.is_owner()) continue;
    plan.cleared = true;
    update_gates(state, plan);
  }
  state.settle();
  return state;
}

std::optional<Notice> on(ApplyContext& entry, const ChangeConfiguration& body) {
  ClusterState& state = entry.state;
  if (state.cluster != ClusterId{} && body.base != state.config.version) {
    return notice::config_version_conflict(state.config.version.value, body.base.value);
  }
  ValidatedChange validated = validate_change(state, body, Purpose::replica);
  if (const Finding* error = first_error(validated.findings)) {
    return notice::config_finding(error->path, error->notice);
  }
  if (auto rejection = check_decision(state, body.decision)) return rejection;
  const Notice changes = summarize_changes(state.config, validated.next);
  rename_vms(state, renames_in(state, validated.next.vms));
  probe_changed_resources(state, validated.next);
  record_additions(state, validated.next, body.by + " on " + node_name(state, entry.sender));
  for (const std::string& name : body.force_vms) {
    discard_changes(state, name, validated.next.vms.at(name).domain);
  }
  install_configuration(state, std::move(validated.next));
  if (body.from_point) hold_restored_vms(state, body.upsert.vms, entry.sender);
  count_admission(state, body.command);
  record(state, EventKind::configuration, entry.sender, std::nullopt,
         notice::config_changed(state.config.version.value, changes));
  if (body.decision->warning) {
    record(state, EventKind::alarm, std::nullopt, std::nullopt, *body.decision->warning);
  }
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
