#include "tests/sim/nemesis.h"

#include "clusterd/engine/cluster/fencing/late_cut.h"

#include <algorithm>
#include <utility>

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

const std::vector<Nemesis::Kind>& Nemesis::all_kinds() {
  static const std::vector<Kind> kinds = {
      {"power_cut", &Nemesis::power_cut},
      {"cord_pulled", &Nemesis::cord_pulled},
      {"reboot", &Nemesis::reboot},
      {"freeze_host", &Nemesis::freeze_host},
      {"kill_daemon", &Nemesis::kill_daemon},
      {"stop_daemon", &Nemesis::stop_daemon},
      {"freeze_daemon", &Nemesis::freeze_daemon},
      {"starve_daemon", &Nemesis::starve_daemon},
      {"partition", &Nemesis::partition},
      {"flapping_links", &Nemesis::flapping_links},
      {"one_way_loss", &Nemesis::one_way_loss},
      {"cut_at_message", &Nemesis::cut_at_message},
      {"flow_closed", &Nemesis::flow_closed},
      {"qdevice_down", &Nemesis::qdevice_down},
      {"vm_crash", &Nemesis::vm_crash},
      {"guest_shutdown", &Nemesis::guest_shutdown},
      {"manual_destroy", &Nemesis::manual_destroy},
      {"manual_start", &Nemesis::manual_start},
      {"start_faults", &Nemesis::start_faults},
      {"stop_faults", &Nemesis::stop_faults},
      {"libvirt_down", &Nemesis::libvirt_down},
      {"device_unreachable", &Nemesis::device_unreachable},
      {"device_rejects", &Nemesis::device_rejects},
      {"device_ignores", &Nemesis::device_ignores},
      {"agent_faults", &Nemesis::agent_faults},
      {"slow_disk", &Nemesis::slow_disk},
      {"sync_failure", &Nemesis::sync_failure},
      {"full_disk", &Nemesis::full_disk},
      {"wipe_disk", &Nemesis::wipe_disk},
      {"corrupt_disk", &Nemesis::corrupt_disk},
      {"lost_writes", &Nemesis::lost_writes},
      {"crash_loop", &Nemesis::crash_loop},
      {"guest_hangs", &Nemesis::guest_hangs},
      {"agent_dies", &Nemesis::agent_dies},
      {"application_dies", &Nemesis::application_dies},
      {"application_broken", &Nemesis::application_broken},
      {"guest_reboots", &Nemesis::guest_reboots},
      {"all_guests_hang", &Nemesis::all_guests_hang},
      {"migration_faults", &Nemesis::migration_faults},
      {"late_watchdog_feed", &Nemesis::late_watchdog_feed},
      {"watchdog_server_dies", &Nemesis::watchdog_server_dies},
      {"storage_lost", &Nemesis::storage_lost},
      {"storage_slow", &Nemesis::storage_slow},
      {"storage_hangs", &Nemesis::storage_hangs},
      {"other_version", &Nemesis::other_version},
      {"wall_clock_steps", &Nemesis::wall_clock_steps},
      {"clock_drifts", &Nemesis::clock_drifts},
      {"device_reports_off", &Nemesis::device_reports_off},
      {"external_migration", &Nemesis::external_migration},
      {"stale_locks", &Nemesis::stale_locks},
      {"unstartable_vm", &Nemesis::unstartable_vm},
      {"resource_faults", &Nemesis::resource_faults},
      {"disk_faults", &Nemesis::disk_faults},
      {"nodelist_renamed", &Nemesis::nodelist_renamed},
      {"firmware_writes", &Nemesis::firmware_writes},
      {"stray_definition", &Nemesis::stray_definition},
      {"need_faults", &Nemesis::need_faults},
      {"device_changes", &Nemesis::device_changes},
      {"snapshot_revert", &Nemesis::snapshot_revert},
      {"guest_load", &Nemesis::guest_load},
      {"rack_failure", &Nemesis::rack_failure},
      {"guest_panics", &Nemesis::guest_panics},
      {"qemu_hangs", &Nemesis::qemu_hangs},
      {"guest_blocks_libvirt", &Nemesis::guest_blocks_libvirt},
      {"orderly_power_off", &Nemesis::orderly_power_off},
      {"blackout", &Nemesis::blackout},
      {"false_slots", &Nemesis::false_slots},
      {"renewer_faults", &Nemesis::renewer_faults},
      {"slow_boot", &Nemesis::slow_boot},
      {"watchdog_does_not_fire", &Nemesis::watchdog_does_not_fire},
      {"device_cuts_late", &Nemesis::device_cuts_late},
  };
  return kinds;
}

Nemesis::Nemesis(SimCluster& cluster, std::uint64_t seed, bool every_kind) : cluster_(cluster) {
  Prng prng(seed);
  // With half of all kinds enabled, a migration rarely completes. Some runs therefore use fewer.
  Prng mix(seed ^ 0x666577);
  const bool few = mix.chance(200);
  const bool around_libvirt = few && mix.chance(500);
  static constexpr Inject kLibvirt[] = {&Nemesis::start_faults, &Nemesis::stop_faults,
                                        &Nemesis::libvirt_down, &Nemesis::migration_faults};
  for (const Kind& kind : all_kinds()) {
    // Each kind has its own generator, so that disabling one does not change the others.
    Prng own(prng.next());
    const bool favoured = around_libvirt && std::ranges::count(kLibvirt, kind.inject) != 0;
    if (!every_kind && own.chance(favoured ? 250 : few ? 900 : 500)) continue;
    // The mean interval ranges from seconds to minutes on a logarithmic scale.
    std::int64_t mean = 4;
    while (mean < 250 && own.chance(650)) mean *= 2;
    drawn_.push_back({kind, seconds(every_kind ? 64 : mean), own.next()});
  }
  cluster_.network().on_ordered = [this](NodeId sender, const std::string&) {
    if (!cut_armed_ || messages_before_cut_-- > 0) return;
    cut_armed_ = false;
    // Run immediately, but outside the network's call stack.
    cluster_.env().queue.after(SimTime(0), [this, sender] { cut_sender(sender); });
  };
}

std::string Nemesis::kinds() const {
  std::string text;
  for (const Drawn& drawn : drawn_) {
    text += std::string(text.empty() ? "" : " ") + drawn.kind.name + "/" +
            std::to_string(std::chrono::duration_cast<seconds>(drawn.mean).count()) + "s";
  }
  return text.empty() ? "none" : text;
}

void Nemesis::plan(Schedule& schedule, SimTime begin, SimTime end) {
  for (const Drawn& drawn : drawn_) {
    Prng prng(drawn.seed);
    for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * drawn.mean)) < end;) {
      schedule.add(at, drawn.kind.name, prng.next(), [this, inject = drawn.kind.inject](Prng& own) {
        if (!quiet_) (this->*inject)(own);
      });
    }
  }
}

SimNode& Nemesis::any_node(Prng& prng) {
  return cluster_.node(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes) + 1));
}

SimDevice& Nemesis::any_device(Prng& prng) {
  const auto names = cluster_.devices().names();
  return cluster_.devices().device(names[prng.below(names.size())]);
}

void Nemesis::later(SimTime delay, std::function<void()> undo) {
  cluster_.env().queue.after(delay, [this, run = std::move(undo)] {
    if (!quiet_) run();
  });
}

// ---- hosts and daemons -------------------------------------------------------------------------

void Nemesis::power_back_later(Prng& prng, NodeId id) {
  later(between(prng, seconds(10), seconds(180)), [this, id] { cluster_.power_back(id.value); });
}

void Nemesis::power_cut(Prng& prng) {
  SimNode& node = any_node(prng);
  node.power_off();
  power_back_later(prng, node.id());
}

void Nemesis::cord_pulled(Prng& prng) {
  const NodeId id = any_node(prng).id();
  cluster_.pull_cord(id.value);
  power_back_later(prng, id);
}

void Nemesis::reboot(Prng& prng) {
  SimNode& node = any_node(prng);
  if (!node.host().powered) return;
  node.power_off();
  later(between(prng, milliseconds(0), seconds(5)), [&node] { node.power_on(); });
}

// A shutdown that has begun cannot be stopped, so its host is powered on even after quiet().
void Nemesis::shut_down(NodeId id, bool drains, SimTime off_for) {
  cluster_.shut_down(id.value, drains, [this, id, off_for] {
    if (quiet_) return cluster_.power_back(id.value);
    later(off_for, [this, id] { cluster_.power_back(id.value); });
  });
}

// A short time without power stands for a reboot that passes through "off".
void Nemesis::orderly_power_off(Prng& prng) {
  const NodeId id = any_node(prng).id();
  const bool drains = prng.chance(500);
  const SimTime longest = seconds(prng.chance(400) ? 8 : 180);
  shut_down(id, drains, between(prng, SimTime(0), longest));
}

// A blackout interrupts every workload, so few runs have one, and none has two. A UPS shuts the
// hosts down in half of the cases. Some hosts return much later than the others.
void Nemesis::blackout(Prng& prng) {
  if (std::exchange(had_blackout_, true) || !prng.chance(400)) return;
  const bool has_ups = prng.chance(500);
  const SimTime storage_back = between(prng, seconds(30), seconds(200));
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    const SimTime off_for = between(prng, seconds(5), seconds(prng.chance(200) ? 300 : 15));
    if (has_ups) {
      later(between(prng, SimTime(0), seconds(3)),
            [this, &node, off_for] { shut_down(node.id(), true, off_for); });
    } else {
      node.power_off();
      later(off_for, [this, number] { cluster_.power_back(number); });
    }
    // A host that has a copy of the storage keeps it.
    if (cluster_.env().need_faults.contains({node.id(), NeedKind::writable_file})) continue;
    node.checker().set_fault(NeedKind::writable_file, SimNeedFault::missing);
    later(storage_back + between(prng, SimTime(0), seconds(5)),
          [&node] { node.checker().set_fault(NeedKind::writable_file, std::nullopt); });
  }
}

void Nemesis::freeze_host(Prng& prng) {
  SimNode& node = any_node(prng);
  node.freeze();
  later(between(prng, seconds(0), seconds(90)), [&node] { node.thaw(); });
}

void Nemesis::late_watchdog_feed(Prng& prng) {
  any_node(prng).watchdog().freeze_before_last_feed();
}

void Nemesis::watchdog_server_dies(Prng& prng) {
  SimNode& node = any_node(prng);
  if (!node.host().frozen)
    node.watchdog().kill_server(between(prng, milliseconds(100), seconds(4)));
}

// The fault is never repaired, because a reset in software must be as good as any other.
void Nemesis::watchdog_does_not_fire(Prng& prng) {
  any_node(prng).watchdog().set_hardware(SimWatchdog::Hardware::fires_as_last_resort);
}

void Nemesis::storage_slow(Prng& prng) {
  SimNode& node = any_node(prng);
  node.heartbeat().set_delay(between(prng, milliseconds(100), seconds(15)));
  later(between(prng, seconds(5), seconds(120)),
        [&node] { node.heartbeat().set_delay(SimTime(0)); });
}

void Nemesis::false_slots(Prng& prng) {
  static constexpr SimSlots kFalse[] = {SimSlots::local, SimSlots::forged, SimSlots::replayed};
  SimNode& node = any_node(prng);
  node.heartbeat().set_slots(kFalse[prng.below(std::size(kFalse))]);
  later(between(prng, seconds(5), seconds(120)),
        [&node] { node.heartbeat().set_slots(SimSlots::shared); });
}

void Nemesis::renewer_faults(Prng& prng) {
  static constexpr void (SimRenewer::* kSwitches[])(bool) = {
      &SimRenewer::set_running, &SimRenewer::set_reachable, &SimRenewer::set_port_open};
  SimRenewer& renewer = any_node(prng).renewer();
  const auto set = kSwitches[prng.below(std::size(kSwitches))];
  (renewer.*set)(false);
  later(between(prng, seconds(1), seconds(120)), [&renewer, set] { (renewer.*set)(true); });
}

void Nemesis::kill_daemon(Prng& prng) {
  SimNode& node = any_node(prng);
  if (node.running()) node.kill_daemon();
}

void Nemesis::crash_daemons(SimCluster& cluster, Prng& prng) {
  for (std::uint32_t id = 1; id <= cluster.options().nodes; ++id) {
    SimNode& node = cluster.node(id);
    if (prng.chance(700) && node.running()) node.kill_daemon();
  }
}

// A bug that crashes one daemon usually crashes the others too, at the same time and repeatedly.
void Nemesis::crash_loop(Prng& prng) {
  SimTime at{0};
  for (std::uint64_t rounds = prng.below(8) + 1; rounds > 0; --rounds) {
    later(at, [this, own = Prng(prng.next())]() mutable { crash_daemons(cluster_, own); });
    at += between(prng, milliseconds(2000), milliseconds(4000));
  }
}

void Nemesis::stop_daemon(Prng& prng) {
  SimNode& node = any_node(prng);
  node.stop_daemon();
  later(between(prng, seconds(5), seconds(90)), [&node] { node.start_daemon(); });
}

// Upgrades a node, or downgrades it to a version that may no longer understand the state.
void Nemesis::other_version(Prng& prng) {
  SimNode& node = any_node(prng);
  node.install(prng.chance(800) ? kFeatureLevel : 1);
  node.stop_daemon();
  later(between(prng, seconds(1), seconds(30)), [&node] { node.start_daemon(); });
}

// The declarations keep the old name, and every recovery must still succeed.
void Nemesis::nodelist_renamed(Prng& prng) {
  const NodeId node = any_node(prng).id();
  cluster_.network().rename(node, name_of(node) + (prng.chance(700) ? ".example.org" : ""));
}

// The clock is never corrected, because recovery must not depend on that.
void Nemesis::wall_clock_steps(Prng& prng) {
  constexpr Duration kMaxStep = std::chrono::hours(3);
  any_node(prng).step_wall_clock(Duration(prng.between(-kMaxStep.count(), kMaxStep.count())));
}

void Nemesis::clock_drifts(Prng& prng) {
  SimNode& node = any_node(prng);
  const std::int64_t limit = cluster_.options().lease ? 1 : 30;  // thousandths
  node.set_clock_speed(1000 + prng.between(-limit, limit));
  later(between(prng, seconds(10), seconds(300)), [&node] { node.set_clock_speed(1000); });
}

void Nemesis::freeze_daemon(Prng& prng) {
  SimNode& node = any_node(prng);
  node.freeze_daemon();
  later(between(prng, seconds(0), seconds(40)), [&node] { node.thaw_daemon(); });
}

void Nemesis::starve_daemon(Prng& prng) {
  SimNode& node = any_node(prng);
  const SimTime until = cluster_.now() + between(prng, seconds(2), seconds(30));
  starve(node, prng, until);
}

void Nemesis::starve(SimNode& node, Prng prng, SimTime until) {
  if (cluster_.now() > until) return;
  node.freeze_daemon();
  const SimTime stalled = between(prng, milliseconds(50), milliseconds(2500));
  const SimTime runs = between(prng, milliseconds(1), milliseconds(50));
  later(stalled, [this, &node, prng, until, runs] {
    node.thaw_daemon();
    later(runs, [this, &node, prng, until] { starve(node, prng, until); });
  });
}

// ---- guests ------------------------------------------------------------------------------------

std::optional<std::pair<SimNode*, VmId>> Nemesis::any_guest(Prng& prng) {
  const auto number = static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1);
  const auto on = cluster_.active_on(number);
  if (on.empty()) return std::nullopt;
  return std::pair(&cluster_.node(on.front()), vm_id(number));
}

void Nemesis::guest_hangs(Prng& prng) {
  const auto guest = any_guest(prng);
  if (guest) guest->first->prober().set_hung(guest->second, true);
}

void Nemesis::agent_dies(Prng& prng) {
  const auto guest = any_guest(prng);
  if (guest) guest->first->prober().set_agent_dead(guest->second, true);
}

void Nemesis::application_dies(Prng& prng) {
  const auto guest = any_guest(prng);
  if (guest) guest->first->prober().set_app_dead(guest->second, true);
}

void Nemesis::application_broken(Prng& prng) {
  const auto guest = any_guest(prng);
  if (!guest) return;
  const SimTime until = cluster_.now() + between(prng, seconds(60), seconds(600));
  guest->first->prober().break_app(guest->second, until);
}

void Nemesis::guest_reboots(Prng& prng) {
  const auto guest = any_guest(prng);
  if (guest) guest->first->prober().reboot(guest->second, "");
}

// The fault shows only if another one makes the guest boot.
void Nemesis::slow_boot(Prng& prng) {
  const auto guest = any_guest(prng);
  SimEnv& env = cluster_.env();
  if (!guest || env.slow_boot(guest->second) != nullptr) return;
  if (!guest->first->host().domains.at(guest->second).agent) return;
  const SimTime until = cluster_.now() + between(prng, seconds(60), seconds(600));
  env.slow_boots[guest->second] = {until, prng.chance(500)};
}

// A guest that is being migrated is left alone, because its copy would not have the panic.
void Nemesis::guest_panics(Prng& prng) {
  active_vm(prng, [](SimNode& node, VmId vm) {
    const SimHost& host = node.host();
    if (host.outgoing.contains(vm) || host.migrating_out.contains(vm)) return;
    if (host.domains.at(vm).state != DomainState::running) return;
    node.hypervisor().set_domain_state(vm, DomainState::crashed);
  });
}

void Nemesis::qemu_hangs(Prng& prng) {
  const SimQemuHang hang = prng.chance(600) ? SimQemuHang::own_fault : SimQemuHang::storage;
  const SimTime lasts = between(prng, seconds(5), seconds(200));
  const bool ends = hang == SimQemuHang::storage || prng.chance(500);
  active_vm(prng, [&](SimNode& node, VmId vm) {
    node.hypervisor().set_qemu_hang(vm, hang);
    if (ends) later(lasts, [&node, vm] { node.hypervisor().set_qemu_hang(vm, SimQemuHang::none); });
  });
}

void Nemesis::guest_blocks_libvirt(Prng& prng) {
  active_vm(prng, [&](SimNode& node, VmId vm) {
    const bool by_guest = prng.chance(700);
    node.hypervisor().block_libvirt({vm, by_guest},
                                    static_cast<SimHypervisor::Blocks>(prng.below(3)));
    later(between(prng, seconds(10), seconds(120)),
          [&node] { node.hypervisor().set_available(true); });
  });
}

void Nemesis::all_guests_hang(Prng& prng) {
  SimNode& node = any_node(prng);
  std::vector<VmId> guests;
  for (const auto& [vm, domain] : node.host().domains) guests.push_back(vm);
  for (const VmId& vm : guests) node.prober().set_hung(vm, true);
  later(between(prng, seconds(2), seconds(120)), [&node, guests] {
    for (const VmId& vm : guests) node.prober().set_hung(vm, false);
  });
}

void Nemesis::storage_lost(Prng& prng) {
  const bool everywhere = prng.chance(250);
  const NodeId one = any_node(prng).id();
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    if (!everywhere && node.id() != one) continue;
    node.set_storage(false);
    later(between(prng, seconds(1), seconds(150)), [&node] { node.set_storage(true); });
  }
}

// ---- network -----------------------------------------------------------------------------------

Nemesis::Sides Nemesis::draw_sides(Prng& prng) const {
  Sides sides(prng.chance(800) ? 2 : 3);
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    sides[prng.below(sides.size())].push_back(number);
  }
  return sides;
}

void Nemesis::partition(Prng& prng) {
  cluster_.partition(draw_sides(prng));
  later(between(prng, seconds(1), seconds(60)), [this] { cluster_.heal(); });
}

// Changes the topology faster than rings can form, as a failing switch does.
void Nemesis::flapping_links(Prng& prng) {
  const SimTime until = cluster_.now() + between(prng, seconds(2), seconds(30));
  flap(prng, until);
}

void Nemesis::flap(Prng prng, SimTime until) {
  if (cluster_.now() > until) {
    cluster_.heal();
    return;
  }
  if (prng.chance(300)) {
    cluster_.heal();
  } else {
    cluster_.partition(draw_sides(prng));
  }
  const SimTime pause = between(prng, milliseconds(100), milliseconds(4000));
  later(pause, [this, prng, until] { flap(prng, until); });
}

// The other nodes form a ring without the host, which repeatedly forms a ring by itself.
void Nemesis::one_way_loss(Prng& prng) {
  const NodeId id = any_node(prng).id();
  cluster_.partition({{id.value}});
  const SimTime until = cluster_.now() + between(prng, seconds(1), seconds(40));
  keep_reforming(id, prng, until);
}

void Nemesis::keep_reforming(NodeId node, Prng prng, SimTime until) {
  if (cluster_.now() > until) {
    cluster_.heal();
    return;
  }
  cluster_.network().disturb(node);
  const SimTime pause = between(prng, milliseconds(500), milliseconds(4000));
  later(pause, [this, node, prng, until] { keep_reforming(node, prng, until); });
}

void Nemesis::cut_at_message(Prng& prng) {
  cut_armed_ = true;
  messages_before_cut_ = prng.below(40);
  cut_prng_ = prng;
}

void Nemesis::cut_sender(NodeId sender) {
  Sides sides(2);
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    // The sender is usually isolated alone, and sometimes with other nodes.
    const bool with_sender = number == sender.value || cut_prng_.chance(200);
    sides[with_sender ? 0 : 1].push_back(number);
  }
  cluster_.partition(sides);
  later(between(cut_prng_, seconds(1), seconds(40)), [this] { cluster_.heal(); });
}

void Nemesis::flow_closed(Prng& prng) {
  const NodeId id = any_node(prng).id();
  cluster_.network().set_flow(id, false);
  later(between(prng, milliseconds(10), milliseconds(4000)),
        [this, id] { cluster_.network().set_flow(id, true); });
}

// Affects either all nodes or a single one.
void Nemesis::qdevice_down(Prng& prng) {
  SimNetwork& network = cluster_.network();
  const SimTime back = between(prng, seconds(1), seconds(60));
  if (prng.chance(500)) {
    network.set_qdevice_reachable(false);
    later(back, [&network] { network.set_qdevice_reachable(true); });
    return;
  }
  const NodeId id = any_node(prng).id();
  network.set_qdevice_reachable(id, false);
  later(back, [&network, id] { network.set_qdevice_reachable(id, true); });
}

// ---- guests and libvirt ------------------------------------------------------------------------

void Nemesis::active_vm(Prng& prng, const std::function<void(SimNode&, VmId)>& inject) {
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
  for (const NodeId id : cluster_.env().world.active_on(vm)) {
    if (!cluster_.node(id).host().frozen) inject(cluster_.node(id), vm);
  }
}

void Nemesis::vm_crash(Prng& prng) {
  active_vm(prng, [](SimNode& node, VmId vm) { node.hypervisor().crash(vm); });
}

void Nemesis::guest_shutdown(Prng& prng) {
  active_vm(prng, [](SimNode& node, VmId vm) { node.hypervisor().guest_shuts_down(vm); });
}

void Nemesis::manual_destroy(Prng& prng) {
  active_vm(prng, [](SimNode& node, VmId vm) { node.hypervisor().manual_destroy(vm); });
}

// The hook rejects almost all of these starts.
void Nemesis::manual_start(Prng& prng) {
  SimNode& node = any_node(prng);
  if (node.host().frozen) return;
  const auto vm = static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1);
  if (!node.hypervisor().facts().no_hypervisor) node.hypervisor().manual_start(vm_id(vm));
}

void Nemesis::faults_end_later(Prng& prng) {
  later(between(prng, seconds(5), seconds(60)), [this] { cluster_.env().faults = SimFaults{}; });
}

void Nemesis::start_faults(Prng& prng) {
  const auto share = static_cast<std::uint32_t>(prng.between(50, 600));
  cluster_.env().faults.start_fails = share;
  cluster_.env().faults.start_hangs = share / 3;
  faults_end_later(prng);
}

void Nemesis::stop_faults(Prng& prng) {
  const auto share = static_cast<std::uint32_t>(prng.between(50, 600));
  cluster_.env().faults.stop_hangs = share;
  cluster_.env().faults.query_times_out = share / 3;
  faults_end_later(prng);
}

void Nemesis::migration_faults(Prng& prng) {
  const auto share = static_cast<std::uint32_t>(prng.between(50, 600));
  cluster_.env().faults.migration_slow = share;
  cluster_.env().faults.migration_fails = share / 3;
  cluster_.env().faults.finish_lost = share / 2;
  cluster_.env().faults.handover_interrupted = share / 4;
  faults_end_later(prng);
}

void Nemesis::libvirt_down(Prng& prng) {
  SimNode& node = any_node(prng);
  node.hypervisor().set_available(false);
  later(between(prng, seconds(1), seconds(60)), [&node] { node.hypervisor().set_available(true); });
}

// ---- fence devices -----------------------------------------------------------------------------

void Nemesis::device_unreachable(Prng& prng) {
  SimDevice& device = any_device(prng);
  device.responds = false;
  device.acts_late = prng.chance(500);
  later(between(prng, seconds(5), seconds(120)), [&device] { device.responds = true; });
}

void Nemesis::device_rejects(Prng& prng) {
  SimDevice& device = any_device(prng);
  device.rejects = true;
  later(between(prng, seconds(5), seconds(120)), [&device] { device.rejects = false; });
}

void Nemesis::device_ignores(Prng& prng) {
  SimDevice& device = any_device(prng);
  device.ignores = true;
  later(between(prng, seconds(5), seconds(120)), [&device] { device.ignores = false; });
}

// After a power failure, the device reports the next boot as off. A false "off" that follows an
// "on" during the same boot is outside the failure model.
void Nemesis::device_reports_off(Prng& prng) {
  SimDevice& device = any_device(prng);
  SimNode& node = cluster_.node(device.target);
  node.power_off();
  power_back_later(prng, node.id());
  device.reports_off = true;
  if (prng.chance(700)) device.ignores = true;
  later(between(prng, seconds(30), seconds(400)),
        [&device] { device.reports_off = device.ignores = false; });
}

// Until the cluster has recorded that a device cuts late, its early "off" for an isolated host is
// outside the failure model.
void Nemesis::device_cuts_late(Prng& prng) {
  SimNode& node = any_node(prng);
  const NodeId id = node.id();
  const SimNode* authority = cluster_.authority();
  if (authority == nullptr || node.is_satellite()) return;
  SimDevice& device = cluster_.device(id.value);
  device.cut_delay = between(prng, seconds(3), seconds(15));
  device.may_delay_cut = [this, id] {
    const SimNode* best = cluster_.authority();
    if (best == nullptr || !best->state().nodes.contains(id)) return false;
    return cuts_late(best->state().nodes.at(id), {"bmc-" + name_of(id)}) ||
           (best->id() != id && cluster_.network().together_for(best->id(), id) > SimTime(0));
  };
  cluster_.send(authority->id(), NodeCommand{name_of(id), NodeCommandKind::fence, true});
}

void Nemesis::agent_faults(Prng& prng) {
  cluster_.env().faults.agent_dies = static_cast<std::uint32_t>(prng.between(50, 600));
  faults_end_later(prng);
}

// ---- disks -------------------------------------------------------------------------------------

void Nemesis::slow_disk(Prng& prng) {
  SimNode& node = any_node(prng);
  node.store().set_delay(between(prng, milliseconds(50), milliseconds(5000)));
  later(between(prng, seconds(2), seconds(30)), [&node] { node.store().set_delay(SimTime(0)); });
}

void Nemesis::sync_failure(Prng& prng) {
  const auto share = static_cast<std::uint32_t>(prng.between(50, 600));
  cluster_.env().faults.sync_fails = share / 20;
  cluster_.env().faults.sync_slow = share / 4;
  faults_end_later(prng);
}

void Nemesis::full_disk(Prng& prng) {
  const SimNode& one = any_node(prng);
  const bool all = prng.chance(300);
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    if (!all && &node != &one) continue;
    node.store().set_full(true);
    later(between(prng, seconds(5), seconds(90)), [&node] { node.store().set_full(false); });
  }
}

// A majority always keeps its state. Otherwise only an operator could choose the valid state (R10),
// which scenarios cover separately.
bool Nemesis::lose_state(Prng& prng, SimNode& node) {
  if (!cluster_.network().is_satellite(node.id())) {
    if (2 * (lost_states_ + 1) >= cluster_.options().voters()) return false;
    ++lost_states_;
  }
  node.power_off();
  power_back_later(prng, node.id());
  return true;
}

void Nemesis::wipe_disk(Prng& prng) {
  SimNode& node = any_node(prng);
  if (lose_state(prng, node)) node.store().wipe();
}

void Nemesis::corrupt_disk(Prng& prng) {
  SimNode& node = any_node(prng);
  if (lose_state(prng, node)) node.store().corrupt();
}

void Nemesis::lost_writes(Prng& prng) {
  SimNode& node = any_node(prng);
  if (lose_state(prng, node)) node.store().cut_acked_tail(prng.below(20) + 1);
}

}  // namespace clusterd::sim
