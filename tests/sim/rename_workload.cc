#include "tests/sim/rename_workload.h"

#include <iterator>
#include <utility>

#include "clusterd/model/config/standby_policy.h"

namespace clusterd::sim {

void RenameWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  Prng prng(cluster_.options().seed ^ 0x72656e616d65);
  if (!prng.chance(300)) return;
  const SimTime mean = std::chrono::seconds(5 << prng.below(4));
  for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
    schedule.add(at, "rename_vm", prng.next(), [this](Prng& own) {
      if (!quiet_) act(own);
    });
  }
}

void RenameWorkload::rename(const SimNode& via, const std::string& from, const std::string& to) {
  const Configuration& config = via.state().config;
  ApplyConfiguration change{.base = config.version};
  change.upsert.vms[to] = config.vms.at(from);
  change.deletions.insert({ConfigSection::vms, from});
  cluster_.send(via.id(), std::move(change));
}

void RenameWorkload::act(Prng& prng) {
  const SimNode& via =
      cluster_.node(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes)) + 1);
  if (!via.running() || via.state().config.vms.empty()) return;
  const VmDeclarations& vms = via.state().config.vms;
  const std::string alias = "alias" + std::to_string(prng.below(2));
  if (vms.contains(alias)) return rename(via, alias, name_of(vms.at(alias).domain.uuid));
  const auto chosen = std::next(vms.begin(), static_cast<std::ptrdiff_t>(prng.below(vms.size())));
  rename(via, chosen->first, alias);
  // Only a start gives the alias to the domain, which must then keep it from other VMs.
  if (!prng.chance(400)) return;
  cluster_.env().queue.after(std::chrono::seconds(1), [this, id = via.id(), alias] {
    if (!quiet_) cluster_.send(id, VmCommand{alias, VmCommandKind::restart, false});
  });
}

bool RenameWorkload::wind_up() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return true;
  const Configuration& config = best->state().config;
  for (const char* alias : {"alias0", "alias1"}) {
    if (!config.vms.contains(alias) || received_plan_of(config, alias) != nullptr) continue;
    rename(*best, alias, name_of(config.vms.at(alias).domain.uuid));
    cluster_.run_for(std::chrono::seconds(2));
    return false;
  }
  return true;
}

// libvirt would reject the start or a later migration, and both would use the same UEFI variables.
void Checkers::check_domain_name(const SimHost& host, const DispatchStart& request) {
  const DaemonView view = view_of_(host.id);
  // An earlier level takes a rename for a deletion and a new declaration.
  if (view.known && view.state->feature_level < 4) return;
  domain_names_[request.op] = request.name;
  // A guest that is reverted with virsh shows the start of its snapshot, but keeps this name.
  if (const auto snapshot = env_.world.snapshots.find(request.vm);
      snapshot != env_.world.snapshots.end()) {
    domain_names_[snapshot->second.started_by] = request.name;
  }
  // An untrusted state (R10) may lack a rename.
  if (!view.known || view.state->untrusted_since != ClusterTime{}) return;
  for (const auto& [id, other] : env_.world.hosts()) {
    for (const auto& [vm, domain] : other.domains) {
      const auto name = domain_names_.find(domain.started_by);
      if (vm == request.vm || name == domain_names_.end() || name->second != request.name) continue;
      fail("V17", name_of(request.vm) + " is started with the domain name of " + name_of(vm));
    }
  }
}

}  // namespace clusterd::sim
