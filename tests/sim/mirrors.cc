#include "tests/sim/mirrors.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "tests/sim/cluster.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

constexpr const char* kDrbdDevice = "/dev/drbd";

MirrorIo io_on(const SimDrbd& drbd, NodeId host) {
  const DrbdEnd& end = drbd.ends.at(host);
  if (!end.primary) return MirrorIo::fails;
  if (drbd.blocks(end) || end.write) return MirrorIo::waits;
  return drbd.readable(end) != nullptr ? MirrorIo::works : MirrorIo::fails;
}

std::string describe_end(const SimDrbd& drbd, const DrbdEnd& end) {
  std::string text =
      !end.up ? "down"
              : fmt::format("{} {} {}/{}", end.primary ? "primary" : "secondary",
                            yaml_value(end.link), yaml_value(end.disk), yaml_value(end.peer_disk));
  if (end.is_suspended()) text += ", suspended";
  if (end.permit) text += ", permit";
  if (end.two_primaries) text += ", two primaries allowed";
  if (!end.volume) return text + ", no volume";
  if (end.volume->failed) text += ", failed";
  return drbd.is_complete(*end.volume) ? text : text + ", lacks writes";
}

void mark_hung_guests(SimEnv& env, const std::map<std::string, SimMirror>& mirrors) {
  for (const auto& [id, host] : env.world.hosts()) {
    env.world.host(id).on_hung_copy.clear();
    env.world.host(id).has_spare_copy = false;
  }
  for (const auto& [name, mirror] : mirrors) {
    for (const auto& [id, end] : mirror.drbd.ends) {
      if (!end.has_disk() || !end.volume->hung) continue;
      SimHost& host = env.world.host(id);
      for (const auto& [vm, guest] : host.domains) {
        if (!has_disk(guest.devices, mirror.device)) continue;
        host.on_hung_copy.insert(vm);
        env.had_storage_hang = true;
      }
      host.has_spare_copy |= std::ranges::any_of(mirror.drbd.ends, [](const auto& other) {
        return other.second.has_disk() && !other.second.volume->hung;
      });
    }
  }
}

std::string describe_record(const Mirror& mirror) {
  std::string text = fmt::format("{} on {}", yaml_value(mirror.phase), name_of(mirror.primary));
  for (const auto& [id, copy] : mirror.copies) {
    text += fmt::format(", {} {}", name_of(id), yaml_value(copy.state));
  }
  return text;
}

}  // namespace

MirrorDeclaration& declare_mirror(Declarations& all, const std::string& name,
                                  std::vector<std::string> nodes) {
  for (auto& [node_name, node] : all.nodes) {
    if (node.role == NodeRole::quorum) continue;
    node.mirroring = NodeMirroring{"vg", "192.0.2." + node_name.substr(1)};
  }
  MirrorDeclaration& mirror = all.mirrors[name];
  mirror.nodes = std::move(nodes);
  mirror.size = mirror.size.value_or(kSimMirrorSize);
  mirror.minor = static_cast<std::uint32_t>(std::stoul(name.substr(1)));
  mirror.port = static_cast<std::uint16_t>(7788 + mirror.minor);
  std::erase_if(mirror.existing, [&](const auto& copy) {
    return std::ranges::count(mirror.nodes, copy.first) == 0;
  });
  return mirror;
}

void use_mirror(Declarations& all, const std::string& vm, const std::string& mirror) {
  const std::string source = kDrbdDevice + mirror.substr(1);
  const DeviceSignature* first = find_device(all.vms.at(vm).domain.signatures, "disk/vda");
  const bool is_second = first != nullptr && first->source.starts_with(kDrbdDevice);
  declare_image(all, vm, source, is_second ? "vdd" : "vda");
}

SimMirror::SimMirror(DrbdEnv& env, const std::string& name)
    : device(kDrbdDevice + name.substr(1)), drbd(env, name) {}

SimMirrors::SimMirrors(SimCluster& cluster)
    : env{cluster.env(), Prng(cluster.options().seed ^ 0x64726264), {}}, cluster_(cluster) {
  env.reaches = [this](NodeId a, NodeId b) {
    for (const NodeId id : {a, b}) {
      const SimHost& host = env.sim.world.host(id);
      if (!host.powered || host.frozen || faults.cut.contains(id)) return false;
    }
    return faults.separate_network || env.sim.connected(a, b);
  };
  env.sim.world.observe(*this);
}

SimMirror& SimMirrors::at(const std::string& name) {
  if (all.empty()) env.sim.queue.after(SimTime(0), [this] { tick(); });
  return all.try_emplace(name, env, name).first->second;
}

void SimMirrors::tick() {
  for (auto& [name, mirror] : all) {
    mirror.drbd.advance();
    for (auto& [id, end] : mirror.drbd.ends) {
      if (end.has_disk() && listeners.contains(id)) end.volume->stamped = env.sim.queue.now();
    }
    let_guests_write(mirror);
  }
  changed();
  env.sim.queue.after(between(env.prng, Duration(20), Duration(500)), [this] { tick(); });
}

void SimMirrors::changed() {
  mark_hung_guests(env.sim, all);
  for (auto& entry : all) {
    SimMirror& mirror = entry.second;
    for (const auto& one : mirror.drbd.ends) {
      const DrbdEnd& end = one.second;
      if (cluster_.options().trace_lines == 0) break;
      if (!end.volume && !mirror.traced.contains(end.id)) continue;
      const std::string text = describe_end(mirror.drbd, end);
      if (std::exchange(mirror.traced[end.id], text) == text) continue;
      env.sim.trace.log(
          [&] { return name_of(end.id) + "      drbd " + entry.first + ": " + text; });
    }
    report(mirror, mirror.checker.check_copies());
  }
  for (const auto& [id, listener] : listeners) listener();
}

void SimMirrors::report(const SimMirror& mirror, const std::optional<Violation>& violation) {
  if (violation)
    cluster_.checkers().fail(violation->rule, mirror.device + ": " + violation->detail);
}

// ---- users of the devices ----------------------------------------------------------------------

void SimMirrors::let_guests_write(SimMirror& mirror) {
  for (auto& [id, end] : mirror.drbd.ends) {
    if (!end.primary) continue;
    SimHost& host = env.sim.world.host(id);
    for (auto& [vm, guest] : host.domains) {
      if (host.frozen || guest.state != DomainState::running) continue;
      if (!has_disk(guest.devices, mirror.device)) continue;
      const MirrorIo io = io_on(mirror.drbd, id);
      if (io == MirrorIo::fails) {
        cluster_.node(id).hypervisor().set_domain_state(vm, DomainState::paused_io_error);
        continue;
      }
      if (io == MirrorIo::works) report(mirror, mirror.checker.check_read(id, name_of(vm)));
      if (end.is_suspended()) cluster_.node(id).prober().changed(vm);
      // No daemon can distinguish a stall that DRBD has not detected from a fault of the guest
      // (H1).
      if (mirror.drbd.is_silent(end)) guest.last_fault = env.sim.queue.now();
      if (faults.idle_guests) continue;
      // QEMU drains a disk before it reports the removal, so no write completes for a guest later.
      mirror.drbd.write(end, [&host, &mirror, writer = vm, process = guest.process] {
        return host.active(writer) && host.domains.at(writer).process == process &&
               has_disk(host.domains.at(writer).devices, mirror.device);
      });
    }
  }
}

bool SimMirrors::uses_mirror(const RunningDevices& devices) const {
  return std::ranges::any_of(all,
                             [&](const auto& one) { return has_disk(devices, one.second.device); });
}

bool SimMirrors::can_open(NodeId host, const RunningDevices& devices) const {
  return std::ranges::all_of(all, [&](const auto& one) {
    return !has_disk(devices, one.second.device) || one.second.drbd.ends.at(host).primary;
  });
}

MirrorIo SimMirrors::guest_io(NodeId host, VmId vm) const {
  MirrorIo worst = MirrorIo::works;
  for (const auto& [name, mirror] : all) {
    const auto& domains = env.sim.world.host(host).domains;
    if (!domains.contains(vm) || !has_disk(domains.at(vm).devices, mirror.device)) continue;
    worst = std::max(worst, io_on(mirror.drbd, host));
  }
  return worst;
}

MirrorIo SimMirrors::job_io(NodeId host, const std::string& disk, bool writes) {
  for (auto& [name, mirror] : all) {
    if (mirror.device != disk) continue;
    if (const MirrorIo io = io_on(mirror.drbd, host); io != MirrorIo::works) return io;
    report(mirror, mirror.checker.check_read(host, "a job"));
    if (writes) mirror.drbd.write(mirror.drbd.ends.at(host), [] { return true; });
  }
  return MirrorIo::works;
}

// A process cannot end while one of its writes is held.
bool SimMirrors::is_open(const SimMirror& mirror, NodeId id) const {
  const DrbdEnd& end = mirror.drbd.ends.at(id);
  if (!end.primary) return false;
  const SimHost& host = env.sim.world.host(id);
  for (const auto& [vm, guest] : host.domains) {
    if (has_disk(guest.devices, mirror.device)) return true;
  }
  for (const auto& [vm, incoming] : host.incoming) {
    if (has_disk(incoming.domain.devices, mirror.device)) return true;
  }
  for (const auto& [serial, job] : env.sim.world.backups.jobs) {
    if (job.host == id && job.uses(mirror.device)) return true;
  }
  return end.write.has_value();
}

// ---- faults ------------------------------------------------------------------------------------

void SimMirrors::set_link(NodeId host, bool up) {
  if (up ? faults.cut.erase(host) == 0 : !faults.cut.insert(host).second) return;
  env.sim.trace.log([&] { return name_of(host) + "      storage link " + (up ? "up" : "down"); });
}

// A write reveals the failure, and succeeds before any daemon has learned of it.
void SimMirrors::set_failed(const std::string& name, NodeId host, bool failed) {
  SimMirror& mirror = at(name);
  DrbdEnd& end = mirror.drbd.ends.at(host);
  if (!end.volume) return;
  end.volume->failed = failed;
  end.volume->hung = false;
  if (failed) mirror.drbd.detach(end);
  let_guests_write(mirror);
  changed();
}

void SimMirrors::hang(const std::string& name, NodeId host) {
  if (auto& volume = at(name).drbd.ends.at(host).volume) volume->hung = true;
  changed();
}

// A second defect must not undo the first, or give both copies the same wrong data.
void SimMirrors::rot(const std::string& name, NodeId host) {
  for (const auto& [id, end] : at(name).drbd.ends) {
    if (end.volume && end.volume->altered.test(kDrbdBlocks - 1)) return;
  }
  if (auto& volume = at(name).drbd.ends.at(host).volume) volume->altered.set(kDrbdBlocks - 1);
}

void SimMirrors::replace_disk(const std::string& name, NodeId host, bool puts_back) {
  set_failed(name, host, true);
  at(name).checker.allow_discard(host);
  std::optional<DrbdVolume>& volume = at(name).drbd.ends.at(host).volume;
  std::swap(volume, at(name).removed[host]);
  if (!puts_back) volume.reset();
  if (volume) volume->failed = false;
  changed();
}

bool SimMirrors::promote_by_hand(const std::string& name, NodeId host, bool force) {
  SimMirror& mirror = at(name);
  DrbdEnd& end = mirror.drbd.ends.at(host);
  if (!end.has_disk() || end.primary || mirror.drbd.is_silent(end)) return false;
  if (!mirror.drbd.promote(end, force).ok()) return false;
  if (force && !end.is_connected()) {
    end.volume->altered.flip(kDrbdWrittenBlocks);
    end.metadata().out_of_sync.set(kDrbdWrittenBlocks);
    mirror.checker.protect(host);
  }
  changed();
  return true;
}

void SimMirrors::disconnect_by_hand(const std::string& name, NodeId host) {
  SimMirror& mirror = at(name);
  DrbdEnd& end = mirror.drbd.ends.at(host);
  if (!mirror.drbd.is_silent(end)) mirror.drbd.disconnect(end, false);
  let_guests_write(mirror);
  changed();
}

void SimMirrors::set_up_by_hand(const std::string& name, NodeId first, NodeId second, bool split) {
  SimDrbd& drbd = at(name).drbd;
  for (const NodeId id : {first, second}) {
    DrbdEnd& end = drbd.ends.at(id);
    end.volume = {.capacity = kSimMirrorSize, .metadata = DrbdMetadata{}};
    end.volume->content.back() = drbd.acknowledged.back() = 1;
    end.metadata().uuids.current = UINT64_MAX;
    end.metadata().disk = MirrorDisk::consistent;
    end.up = true;
    end.peer = id == first ? second : first;
    const bool is_up = drbd.attach(end).ok() && drbd.connect(end, false).ok();
    CLUSTERD_ASSERT(is_up);
    if (id == first || split) promote_by_hand(name, id, split);
  }
  drbd.demote(drbd.ends.at(second));
}

// ---- checks ------------------------------------------------------------------------------------

void SimMirrors::on_active(const SimHost& host, VmId vm) {
  for (auto& [name, mirror] : all) {
    if (!has_disk(host.domains.at(vm).devices, mirror.device)) continue;
    report(mirror, mirror.checker.check_read(host.id, name_of(vm)));
  }
}

void SimMirrors::on_power(const SimHost& host) {
  if (host.powered) return;
  for (auto& [name, mirror] : all) {
    DrbdEnd& end = mirror.drbd.ends.at(host.id);
    if (end.released != 0) end.released_in_earlier_boot = end.released;
    static_cast<DrbdDevice&>(end) = {};
    end.permit = end.split_brain = false;
  }
}

void SimMirrors::on_applied(const ClusterState& state) {
  const std::pair position(state.position.epoch, state.position.index);
  if (all.empty() || state.view.authority != Authority::committed || position <= newest_) return;
  newest_ = position;
  for (auto& entry : all) {
    MirrorChecker& checker = entry.second.checker;
    const auto found = state.mirrors.find(entry.first);
    const Mirror record = found == state.mirrors.end() ? Mirror{} : found->second;
    if (record.revision == checker.record().revision &&
        record.mismatch == checker.record().mismatch) {
      // The checker also needs to know which copies are only consistent.
      const auto are_alike = [](const auto& a, const auto& b) {
        const auto is_consistent = [](const MirrorCopy& copy) {
          return copy.observed && copy.observed->facts.disk == MirrorDisk::consistent;
        };
        return is_consistent(a.second) == is_consistent(b.second);
      };
      if (!std::ranges::equal(record.copies, checker.record().copies, are_alike)) {
        checker.follow(record);
      }
      continue;
    }
    env.sim.trace.log([&] { return "mirror  " + entry.first + ": " + describe_record(record); });
    checker.follow(record);
  }
}

std::string SimMirrors::unsettled(const ClusterState& state) const {
  for (const auto& [name, declared] : state.config.mirrors) {
    if (!all.contains(name)) return "no node observes " + name;
    const std::string problem = all.at(name).checker.unsettled(declared);
    if (!problem.empty()) return name + ": " + problem;
  }
  return "";
}

std::string SimMirrors::describe() const {
  std::string text;
  for (const auto& [name, mirror] : all) {
    text += name + ": " + describe_record(mirror.checker.record()) + "\n";
    for (const auto& [id, end] : mirror.drbd.ends) {
      if (!end.volume && !end.up) continue;
      text += fmt::format("{} on {}: {}\n", name, name_of(id), describe_end(mirror.drbd, end));
    }
  }
  return text;
}

}  // namespace clusterd::sim
