#include "clusterd/config/plan_excerpt.h"

#include <algorithm>

#include "clusterd/config/volume_orders.h"
#include "clusterd/model/config/guest_device_queries.h"

namespace clusterd::config {
namespace {

// Returns whether `vm` claims or names nothing new that may belong to another VM.
bool keeps_claims(const Configuration& stored, const VmDeclaration& old, const VmDeclaration& vm) {
  const auto keeps_origin = [&](const auto& disk) {
    const auto before = old.hardware.disks.find(disk.first);
    return disk.second.from.empty() ||
           (before != old.hardware.disks.end() && before->second.from == disk.second.from);
  };
  return vm.domain.uuid == old.domain.uuid && vm.hardware.networks == old.hardware.networks &&
         std::ranges::all_of(vm.hardware.disks, keeps_origin) &&
         std::ranges::includes(guest_devices_of(stored, old.domain.devices),
                               guest_devices_of(stored, vm.domain.devices));
}

}  // namespace

std::vector<std::string> vms_to_plan_with(const ChangeIntent& intent) {
  const ApplyConfiguration& request = intent.request;
  if (intent.prune || intent.approval || intent.is_partial || !intent.new_vm.empty() ||
      !intent.moved_vms.empty() || !intent.identity.adopt.empty() ||
      !intent.identity.fresh.empty() ||
      request.upsert.vms.size() + request.deletions.size() > kMaxExcerptVms) {
    return {};
  }
  Declarations others = request.upsert;
  others.vms.clear();
  others.domain_xml.clear();
  if (others != Declarations{}) return {};
  std::vector<std::string> names;
  const auto add = [&](const std::string& name) {
    if (std::ranges::count(names, name) == 0) names.push_back(name);
  };
  for (const ObjectName& object : request.deletions) {
    if (object.section != ConfigSection::vms) return {};
    add(object.name);
  }
  for (const auto& [name, vm] : request.upsert.vms) {
    add(name);
    std::ranges::for_each(vm.renamed_from, add);
  }
  return names;
}

std::set<std::string> clone_sources(const Configuration& excerpt) {
  std::set<std::string> sources;
  for (const auto& [name, vm] : excerpt.vms) {
    for (const auto& [target, disk] : vm.hardware.disks) {
      if (const auto origin = cloned_disk(target, disk)) sources.insert(origin->vm);
    }
  }
  return sources;
}

bool changes_only_vms_of(const Configuration& excerpt, const ChangeIntent& intent) {
  return std::ranges::all_of(intent.request.upsert.vms, [&](const auto& vm) {
    const auto has_uuid = [&](const auto& stored) {
      return stored.second.domain.uuid == vm.second.domain.uuid;
    };
    return excerpt.vms.contains(vm.first) || std::ranges::any_of(excerpt.vms, has_uuid);
  });
}

// The daemon's review makes all other comparisons between VMs.
bool is_independent_of_other_vms(const ChangePlan& plan, const ChangeIntent& intent) {
  const Configuration& stored = plan.stored;
  const auto is_known_vm = [&](const auto& vm) {
    const auto old = stored.vms.find(vm.first);
    return old != stored.vms.end() && keeps_claims(stored, old->second, vm.second);
  };
  // A new mirror may be on the network of any VM.
  const auto is_known_mirror = [&](const auto& one) { return stored.mirrors.contains(one.first); };
  // An error may be due to a missing VM, and a further deletion is a rename.
  return plan.stage == PlanStage::needs_nodes &&
         plan.request.deletions == intent.request.deletions &&
         std::ranges::all_of(plan.request.upsert.vms, is_known_vm) &&
         std::ranges::all_of(plan.request.upsert.mirrors, is_known_mirror);
}

}  // namespace clusterd::config
