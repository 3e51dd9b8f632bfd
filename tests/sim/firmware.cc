#include "tests/sim/firmware.h"

#include <string>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "tests/sim/nemesis.h"

namespace clusterd::sim {

// ---- the adapter -------------------------------------------------------------------------------

void SimHypervisor::capture_firmware(const CaptureFirmware& request) {
  using std::chrono::milliseconds;
  if (request.set == FileSet::snapshots) return capture_snapshots(request);
  if (env_.prng.chance(env_.faults.query_times_out)) {
    return post_later(milliseconds(3000),
                      FirmwareCaptured{request.vm, request.query_id, {}, "timeout"});
  }
  FirmwareCaptured captured{request.vm, request.query_id, {}, {}};
  if (const auto file = host_.firmware.find(request.vm); file != host_.firmware.end()) {
    captured.files[FirmwareKind::uefi] = {"/vars", FirmwareLocation(host_.id.value),
                                          file->second.modified.count(), kSimFirmwareKey,
                                          Ciphertext(std::to_string(file->second.version))};
  }
  if (request.active) armed_firmware_.insert(request.vm);
  post_later(env_.between(milliseconds(1), milliseconds(30)), std::move(captured));
}

void SimHypervisor::forget_firmware(const ForgetFirmware& request) {
  const FirmwareLocation newest = request.files.at(FirmwareKind::uefi).location;
  if (newest.value != host_.id.value && !host_.active(request.vm)) host_.firmware.erase(request.vm);
}

void SimHypervisor::restore_firmware(const DispatchStart& request) {
  if (request.firmware.empty() || host_.active(request.vm)) return;
  const FirmwareFile& file = request.firmware.at(FirmwareKind::uefi);
  if (file.location.value == host_.id.value && host_.firmware.contains(request.vm)) return;
  host_.firmware[request.vm] = {std::stoull(file.content), env_.queue.now()};
}

void SimHypervisor::write_firmware(VmId vm, std::uint64_t version) {
  host_.domains.at(vm).firmware = version;
  host_.firmware[vm] = {version, env_.queue.now()};
  if (armed_firmware_.erase(vm) == 0) return;
  post_later(std::chrono::milliseconds(100), FirmwareChanged{vm});
}

void SimHypervisor::set_definition(const std::string& name, std::optional<VmId> domain) {
  const VmId affected = domain ? *domain : defined_[name];
  defined_.erase(name);
  if (domain) defined_[name] = *domain;
  if (!available_) return;
  post_later(std::chrono::milliseconds(5), DomainChanged{affected, StopCause::none, true});
}

// ---- the guests --------------------------------------------------------------------------------

void write_firmware(SimCluster& cluster, SimNode& node, VmId vm) {
  SimEnv& env = cluster.env();
  const SimHost& host = node.host();
  if (host.frozen || !host.active(vm) || host.domains.at(vm).state != DomainState::running) return;
  const std::uint64_t version = ++env.last_firmware_version;
  node.hypervisor().write_firmware(vm, version);
  for (const auto& [id, other] : env.world.hosts()) {  // a migration transfers the state last
    const auto copy = env.world.host(id).incoming.find(vm);
    if (copy != other.incoming.end()) copy->second.domain.firmware = version;
  }
  auto& promises = env.world.firmware_promises;
  const auto earlier = promises.find(vm);
  if (earlier != promises.end()) earlier->second.version = version;
  // The cluster promises nothing about a run that it does not know, or about one of two runs.
  if (!node.running() || env.world.active_on(vm).size() != 1) return;
  const NodeBoot self{host.id, host.boot};
  const auto known = node.state().vms.find(vm);
  if (known == node.state().vms.end() || !has_firmware(node.state(), known->second)) return;
  if (firmware_role(known->second, self) != FirmwareRole::owns) return;
  promises[vm] = {version, self, node.state().untrusted_since};
}

// ---- the checker -------------------------------------------------------------------------------

// If the node of the previous run has reported its end, then no write of that run may be lost.
void Checkers::check_firmware(const SimHost& host, VmId vm) {
  const auto found = env_.world.firmware_promises.find(vm);
  const ClusterState* state = view_of_(host.id).state;
  if (found == env_.world.firmware_promises.end() || state == nullptr) return;
  const SimFirmwarePromise& promise = found->second;
  const VmState& known = state->vms.at(vm);
  const bool reported = known.last_host == promise.host && !is_dead(*state, promise.host) &&
                        state->nodes.at(promise.host.node).boot == promise.host.boot &&
                        state->untrusted_since == promise.untrusted_since;
  if (!reported || !known.firmware.problem.empty()) return;
  const auto file = host.firmware.find(vm);
  const std::uint64_t version = file == host.firmware.end() ? 0 : file->second.version;
  if (version == promise.version) return;
  fail("R32", name_of(vm) + " is started on " + name_of(host.id) + " with the firmware state " +
                  std::to_string(version) + " instead of " + std::to_string(promise.version));
}

// ---- the faults --------------------------------------------------------------------------------

// One burst in five is long enough to reach the rate limit. Half of them end with a crash.
void Nemesis::firmware_writes(Prng& prng) {
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
  const int writes = prng.chance(200) ? 90 : 2;
  const bool crashes = prng.chance(500);
  for (int i = 0; i < writes; ++i) {
    later(std::chrono::milliseconds(700) * i, [this, vm, last = crashes && i + 1 == writes] {
      for (const NodeId id : cluster_.env().world.active_on(vm)) {
        SimNode& node = cluster_.node(id);
        write_firmware(cluster_, node, vm);
        if (last && !node.host().frozen) node.hypervisor().crash(vm);
      }
    });
  }
}

void Nemesis::stray_definition(Prng& prng) {
  SimNode& node = any_node(prng);
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
  const bool same_uuid = prng.chance(500);
  node.hypervisor().set_definition(name_of(vm), same_uuid ? vm : vm_id(9999));
  const SimTime lifetime = between(prng, std::chrono::seconds(1), std::chrono::seconds(30));
  cluster_.env().queue.after(
      lifetime, [&node, vm] { node.hypervisor().set_definition(name_of(vm), std::nullopt); });
}

void draw_firmware(SimOptions& sim, std::uint64_t seed) {
  if (!Prng(seed).chance(500)) return;
  sim.adjust = [before = std::move(sim.adjust), seed](Declarations& all) {
    if (before) before(all);
    Prng prng(seed + 1);
    for (auto& [name, vm] : all.vms.edit_all()) {
      vm.domain.firmware_state = prng.chance(600);
      if (prng.chance(300)) vm.policy.on_guest_shutdown = OnGuestShutdown::restart;
    }
  };
}

}  // namespace clusterd::sim
