#include "tests/sim/devices.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/notices/definition.h"
#include "tests/sim/mirrors.h"
#include "tests/sim/nemesis.h"

namespace clusterd::sim {
namespace {

constexpr const char* kBootDisk = "disk/vda";
constexpr const char* kSecondImage = "disk/vdd";
constexpr std::string_view kImageMark = "<!--vda=";
constexpr SimTime kSequelDelay{std::chrono::milliseconds(120)};
constexpr SimTime kUnrecordedWindow{std::chrono::seconds(2)};

RunningDevice simulated_device(const std::string& key, const std::string& source) {
  return {{.source = source, .written = key.starts_with(kDiskKey), .hotplug = Hotplug::full},
          {},
          "<device/>"};
}

// The simulated XML has a comment <!--KEY=SOURCE--> for each of these that it declares.
constexpr const char* kDeclaredDevices[] = {"disk/vdb", "disk/vdc", "interface/1"};

RunningDevices devices_at_start(const DispatchStart& request) {
  return devices_of(request.xml, request.changes);
}

// Returns the last event that changed the VM's boot disk or left its choice to an operator.
const Notice* last_disk_event(const ClusterState& state, VmId vm) {
  for (auto entry = state.history.rbegin(); entry != state.history.rend(); ++entry) {
    const HistoryEvent& event = entry->second;
    if (event.vm != vm) continue;
    if (event.notice == notice::vm_device_changed || event.notice == notice::vm_devices_discarded ||
        event.notice == notice::alarm_vm_disks_unsafe) {
      return &event.notice;
    }
  }
  return nullptr;
}

}  // namespace

RunningDevices devices_of(const std::string& xml, const DeviceChanges& changes) {
  RunningDevices devices;
  if (const auto mark = xml.find(kImageMark); mark != std::string::npos) {
    const std::string rest = xml.substr(mark + kImageMark.size());
    devices[kBootDisk] = simulated_device(kBootDisk, rest.substr(0, rest.find("-->")));
  }
  const auto add = [&](const char* key) {
    const auto mark = xml.find(std::string("<!--") + key + "=");
    if (mark == std::string::npos) return;
    const std::string rest = xml.substr(xml.find('=', mark) + 1);
    devices[key] = simulated_device(key, rest.substr(0, rest.find("-->")));
  };
  for (const char* key : kDeclaredDevices) add(key);
  add(kSecondImage);
  for (const auto& [key, device] : changes) {
    devices.erase(key);
    if (device) devices[key] = *device;
  }
  return devices;
}

std::string boot_disk_of(const RunningDevices& devices) {
  return devices.contains(kBootDisk) ? devices.at(kBootDisk).signature.source : "";
}

// ---- Declarations and the operator -------------------------------------------------------------

void declare_image(Declarations& all, const std::string& name, const std::string& source) {
  DomainFacts& domain = all.vms[name].domain;
  const std::string xml =
      "<domain><name>" + name + "</name>" + std::string(kImageMark) + source + "--></domain>";
  all.domain_xml.erase(domain.xml);
  domain.xml = digest_of(xml);
  domain.signatures[kBootDisk] = simulated_device(kBootDisk, source).signature;
  all.domain_xml[domain.xml] = xml;
}

void declare_second_image(Declarations& all, const std::string& name, const std::string& source) {
  Configuration config;
  config.vms = all.vms;
  config.domain_xml = all.domain_xml;
  const Declarations changed = declare_device(config, name, kSecondImage, source).upsert;
  all.domain_xml.erase(all.vms.at(name).domain.xml);
  all.vms[name] = changed.vms.at(name);
  for (const auto& [digest, xml] : changed.domain_xml) all.domain_xml[digest] = xml;
}

ApplyConfiguration declare_device(const Configuration& config, const std::string& name,
                                  const std::string& key, const std::string& source) {
  ApplyConfiguration request;
  request.base = config.version;
  VmDeclaration vm = config.vms.at(name);
  std::string xml = config.domain_xml.at(vm.domain.xml).text();
  if (key.starts_with(kDiskSizeKey)) {
    vm.disk_sizes[key.substr(kDiskSizeKey.size())] = std::stoull(source) << 30;
  } else {
    const std::string mark = "<!--" + key + "=";
    if (const auto at = xml.find(mark); at != std::string::npos)
      xml.erase(at, xml.find('>', at) + 1 - at);
    vm.domain.signatures.erase(key);
    if (!source.empty()) {
      xml.insert(xml.rfind("</domain>"), mark + source + "-->");
      vm.domain.signatures[key] = simulated_device(key, source).signature;
    }
  }
  vm.domain.xml = digest_of(xml);
  request.upsert.domain_xml[vm.domain.xml] = xml;
  request.upsert.vms[name] = vm;
  return request;
}

void draw_devices(SimOptions& sim, std::uint64_t seed) {
  if (!Prng(seed).chance(600)) return;
  sim.adjust = [before = std::move(sim.adjust)](Declarations& all) {
    if (before) before(all);
    for (const auto& [name, vm] : all.vms) declare_image(all, name, "/san/" + name);
  };
}

void discard_missed_disks(SimCluster& cluster, const SimNode& coordinator) {
  const ClusterState& state = coordinator.state();
  ApplyConfiguration forced;
  forced.base = state.config.version;
  for (const auto& [name, vm] : state.config.vms) {
    if (state.vms.at(vm.domain.uuid).definition.missed.empty()) continue;
    forced.upsert.vms[name] = vm;
    forced.force_vms.insert(name);
  }
  if (!forced.force_vms.empty()) cluster.send(coordinator.id(), std::move(forced));
}

// ---- libvirt and its hook ----------------------------------------------------------------------

bool SimHypervisor::change_device(VmId vm, const std::string& key, const std::string& source) {
  const auto domain = host_.domains.find(vm);
  if (!available_ || host_.frozen || domain == host_.domains.end()) return false;
  RunningDevices& devices = domain->second.devices;
  const bool migrating = host_.outgoing.contains(vm) || host_.migrating_out.contains(vm);
  if (devices.empty() || migrating || domain->second.state != DomainState::running) return false;
  // An overlay on one host is not simulated.
  if (key == kBootDisk && env_.mirrors->uses_mirror(devices)) return false;
  // Of these changes, QEMU accepts only an external snapshot during a capture.
  const auto& backups = env_.world.backups;
  const bool is_snapshot = key == kBootDisk && !source.empty() && !backups.disks.contains(source);
  if (domain->second.on_overlay || (backups.captures.contains(vm) && !is_snapshot)) return false;
  env_.trace.log([&] {
    return name_of(host_.id) + "      virsh sets " + key + " of " + name_of(vm) + " to " +
           (source.empty() ? "nothing" : source);
  });
  devices.erase(key);
  if (!source.empty()) devices[key] = simulated_device(key, source);
  // A restore needs the facts of the disk, which only the VMs of runs with backups declare.
  if (key == kBootDisk && !source.empty() && !env_.world.backups.repositories.empty()) {
    devices[key].facts.emplace().writes = source;
  }
  env_.world.latest_devices[vm].devices = devices;
  observer_.on_devices_changed(host_, vm);
  if (post_) post_later(std::chrono::milliseconds(50), DomainChanged{vm, StopCause::none});
  return true;
}

// The calls continue when the daemon dies. A hung guest releases no device.
void SimHypervisor::reconfigure(const DispatchReconfiguration& request) {
  observer_.on_reconfigure(host_, request);
  const auto process = [this, vm = request.vm] {
    return host_.domains.contains(vm) ? host_.domains.at(vm).process : 0;
  };
  const SimTime delay = env_.between(std::chrono::seconds(1), std::chrono::seconds(2));
  env_.on_host(host_, delay, [this, request, process, begun = process(), session = session_] {
    const auto make = [&](const std::string& key,
                          const DeclaredChange& change) -> std::optional<ChangeError> {
      if (!available_) return ChangeError::unknown;
      if (begun == 0 || process() != begun) return ChangeError::failed;
      const SimDomain& guest = host_.domains.at(request.vm);
      const auto device = guest.devices.find(device_of_change(key));
      const auto* found = device == guest.devices.end() ? nullptr : &device->second.signature;
      if (change.disk_size == 0 && is_same_device(found, device_or_null(change.to))) return {};
      if (!is_same_device(found, device_or_null(change.from))) return ChangeError::failed;
      if (!change.to && guest.hung) return ChangeError::not_released;
      const bool done = change.disk_size != 0
                            ? !env_.world.backups.captures.contains(request.vm)
                            : change_device(request.vm, key, change.to ? change.to->source : "");
      return done ? std::nullopt : std::optional(ChangeError::failed);
    };
    ReconfigurationEnded ended{request.op, request.vm};
    for (const auto& [key, change] : request.changes) {
      if (const auto error = make(key, change)) ended.failures[key] = {*error};
    }
    if (session == session_) post(ended);
  });
}

void SimHypervisor::keep_devices(const KeepDevices& request) {
  host_.kept_devices.erase(request.vm);
  if (request.devices) host_.kept_devices[request.vm] = *request.devices;
  if (request.stopped) host_.final_devices.erase(request.vm);
}

SimDomain SimHypervisor::with_devices(SimDomain domain, VmId vm, const DispatchStart* request) {
  // An administrator who starts a VM by hand uses its current disks.
  domain.devices =
      request != nullptr ? devices_at_start(*request) : env_.world.latest_devices[vm].devices;
  domain.on_overlay = request != nullptr && request->instant;
  return domain;
}

std::optional<ObservedDevices> SimHypervisor::observe_devices(VmId vm) const {
  const bool kept = host_.kept_devices.contains(vm);
  if (const auto domain = host_.domains.find(vm); domain != host_.domains.end()) {
    const SimDomain& guest = domain->second;
    if (guest.devices.empty() || guest.state == DomainState::unknown) return std::nullopt;
    ObservedDevices seen{guest.devices, kept};
    if (guest.on_overlay) seen.devices.at(kBootDisk).signature.source += kOverlaySuffix;
    return seen;
  }
  if (host_.incoming.contains(vm)) return std::nullopt;
  if (host_.final_devices.contains(vm)) return host_.final_devices.at(vm);
  if (kept) return ObservedDevices{host_.kept_devices.at(vm), true};
  return std::nullopt;
}

// ---- Faults ------------------------------------------------------------------------------------

// Changes every VM of one host, as a backup does. A crash of QEMU or a power cut may follow at
// once.
void Nemesis::device_changes(Prng& prng) {
  const auto guest = any_guest(prng);
  if (!guest) return;
  SimNode& node = *guest->first;
  for (const std::uint32_t number : cluster_.vms_of(node.id().value)) {
    const VmId vm = vm_id(number);
    const std::string base = "/san/" + name_of(vm);
    const std::string fresh = base + "." + std::to_string(prng.next());
    const std::pair<const char*, std::string> changes[] = {
        {kBootDisk, fresh},  {kBootDisk, fresh}, {kBootDisk, fresh},     {kBootDisk, base},
        {"disk/vdb", fresh}, {"disk/vdb", ""},   {"interface/1", "br1"}, {"interface/1", ""}};
    const auto& [key, source] = changes[prng.below(std::size(changes))];
    if (!node.hypervisor().change_device(vm, key, source) || !prng.chance(250)) continue;
    later(between(prng, SimTime(0), kSequelDelay), [&node, vm] { node.hypervisor().crash(vm); });
  }
  if (!prng.chance(150)) return;
  later(between(prng, SimTime(0), kSequelDelay), [&node] { node.power_off(); });
  power_back_later(prng, node.id());
}

// The keys overlap with those of device_changes(), so that declarations and virsh interfere.
void Nemesis::declared_devices(Prng& prng) {
  const auto active = cluster_.active_nodes();
  if (active.empty()) return;
  SimNode& node = cluster_.node(*active.begin());
  const Configuration& config = node.state().config;
  ApplyConfiguration all;
  all.base = config.version;
  for (const auto& [name, vm] : config.vms) {
    if (vm.domain.signatures.empty()) continue;
    const bool grows = vm.domain.devices.contains(kBootDisk) &&
                       vm.domain.devices.at(kBootDisk).writes.starts_with("/san/") &&
                       prng.chance(250);
    const std::string key =
        grows ? "size/vda" : kDeclaredDevices[prng.below(std::size(kDeclaredDevices))];
    // New XML with an outdated disk would make the whole request invalid.
    if (!grows && find_outdated(node.state(), vm.domain.uuid, "/san/" + name) != nullptr) continue;
    std::string source = std::to_string(1 + prng.below(1000));
    if (!grows) source = prng.chance(400) ? "" : "/san/" + name + "/" + key + source;
    const Declarations one = declare_device(config, name, key, source).upsert;
    all.upsert.vms[name] = one.vms.at(name);
    for (const auto& [digest, xml] : one.domain_xml) all.upsert.domain_xml[digest] = xml;
  }
  if (!all.upsert.vms.empty()) cluster_.send(node.id(), std::move(all));
}

// ---- Checkers ----------------------------------------------------------------------------------

void Checkers::on_reconfigure(const SimHost& host, const DispatchReconfiguration& request) {
  check_may_act(host, "changes " + request.name);
  for (const auto& [key, change] : request.changes) {
    if (change.disk_size == 0 && change.from && change.from->written && change.to) {
      fail("R31", "the writable " + key + " of " + request.name + " is replaced while it runs");
    }
  }
}

// Whether the other nodes receive the entry in time depends on the network. A node whose daemon and
// libvirt work must have done its own part: logged the change, or proposed it and saved it on disk.
void Checkers::on_devices_changed(const SimHost& host, VmId vm) {
  const auto undisturbed_run = [this, &host, vm]() -> std::optional<Generation> {
    const DaemonView view = view_of_(host.id);
    const bool calm = view.known && view.local.active && view.local.hypervisor_up &&
                      view.responsive_for > 5 * kUnrecordedWindow && host.active(vm) &&
                      host.domains.at(vm).state == DomainState::running &&
                      env_.queue.now() > host.libvirt_failed_at + 5 * kUnrecordedWindow;
    if (!calm || !view.state->vms.contains(vm)) return std::nullopt;
    const VmState& known = view.state->vms.at(vm);
    const bool alone = known.holders.size() == 1 && known.holders.contains({host.id, host.boot});
    return alone && !known.operation ? std::optional(known.generation) : std::nullopt;
  };
  const auto run = undisturbed_run();
  const std::uint64_t change = ++env_.world.latest_devices[vm].changes;
  if (!run) return;
  env_.queue.after(kUnrecordedWindow, [this, &host, vm, undisturbed_run, run, change] {
    if (undisturbed_run() != run || env_.world.latest_devices.at(vm).changes != change) return;
    const RunningDevices& devices = host.domains.at(vm).devices;
    const Signatures& logged = view_of_(host.id).state->vms.at(vm).definition.running;
    Signatures actual;
    for (const auto& [key, device] : devices) actual[key] = device.signature;
    const bool kept = host.kept_devices.contains(vm) && host.kept_devices.at(vm) == devices;
    if (logged != actual && !kept) {
      fail("R31",
           name_of(host.id) + " has not recorded the devices of " + name_of(vm) + " in time");
    }
  });
}

// A start may use an older disk only if an operator chose it or accepted an untrusted state, or
// if the node that ran the VM was lost before the switch was in the log.
void Checkers::check_disks_current(const SimHost& host, const DispatchStart& request) {
  const auto latest = env_.world.latest_devices.find(request.vm);
  const DaemonView view = view_of_(host.id);
  if (latest == env_.world.latest_devices.end() || !view.known) return;
  const std::string current = boot_disk_of(latest->second.devices);
  const std::string used = boot_disk_of(devices_at_start(request));
  if (latest->second.changes == 0 || used == current) return;
  const ClusterState& state = *view.state;
  const Notice* event = last_disk_event(state, request.vm);
  if (event != nullptr && *event != notice::vm_device_changed) return;
  const NodeBoot& last = latest->second.host;
  const SimHost& last_host = env_.world.host(last.node);
  const bool lost = !last_host.powered || last_host.boot != last.boot || is_dead(state, last) ||
                    state.untrusted_since != ClusterTime{};
  const bool logged =
      event != nullptr && *event == notice::vm_device_changed(request.name, kBootDisk, current);
  if (lost && !logged) return;
  fail("R31", name_of(request.vm) + " is started on " + name_of(host.id) + " from " + used +
                  ", but its data is on " + current);
}

}  // namespace clusterd::sim
