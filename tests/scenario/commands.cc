// The scenario commands that inject faults and send operator requests.
#include "clusterd/codec/link_frames.h"
#include "clusterd/codec/wire.h"
#include "tests/scenario/player.h"

namespace clusterd::scenario {

void Player::add_faults() {
  const auto on_node = [this](const char* name, void (*act)(sim::SimNode&)) {
    commands_[name] = [this, act](const Words& words) {
      word(words, 1);
      for (std::size_t i = 1; i < words.size(); ++i) act(node(words[i]));
    };
  };
  on_node("power-off", [](sim::SimNode& n) { n.power_off(); });
  on_node("power-on", [](sim::SimNode& n) { n.power_on(); });
  on_node("kill", [](sim::SimNode& n) { n.kill_daemon(); });
  on_node("kill-no-restart", [](sim::SimNode& n) { n.kill_daemon(true); });
  on_node("stop-daemon", [](sim::SimNode& n) { n.stop_daemon(); });
  on_node("start-daemon", [](sim::SimNode& n) { n.start_daemon(); });
  on_node("break-daemon", [](sim::SimNode& n) { n.set_startable(false); });
  on_node("repair-daemon", [](sim::SimNode& n) { n.set_startable(true); });
  // Installs a package. The version takes effect at the daemon's next start.
  on_node("install-old", [](sim::SimNode& n) { n.install(1); });
  on_node("install-new", [](sim::SimNode& n) { n.install(kFeatureLevel); });
  on_node("hang-daemon", [](sim::SimNode& n) { n.freeze_daemon(); });
  on_node("unhang-daemon", [](sim::SimNode& n) { n.thaw_daemon(); });
  on_node("stop-corosync", [](sim::SimNode& n) { n.stop_corosync(); });
  on_node("freeze", [](sim::SimNode& n) { n.freeze(); });
  on_node("thaw", [](sim::SimNode& n) { n.thaw(); });
  on_node("flip-bit", [](sim::SimNode& n) { n.flip_bit(); });
  on_node("wipe", [](sim::SimNode& n) { n.store().wipe(); });
  on_node("corrupt", [](sim::SimNode& n) { n.store().corrupt(); });
  on_node("fill-disk", [](sim::SimNode& n) { n.store().set_full(true); });
  on_node("free-disk", [](sim::SimNode& n) { n.store().set_full(false); });
  on_node("break-disk", [](sim::SimNode& n) { n.store().set_broken(true); });
  on_node("repair-disk", [](sim::SimNode& n) { n.store().set_broken(false); });
  commands_["shut-down"] = [this](const Words& w) {
    word(w, 1);
    for (std::size_t i = 1; i < w.size(); ++i) cluster().shut_down(node(w[i]).id().value, true);
  };
  commands_["slow-disk"] = [this](const Words& w) {
    node(word(w, 1)).store().set_delay(span(word(w, 2)));
  };
  // truncate-log n1 3: the disk loses this many synced records.
  commands_["truncate-log"] = [this](const Words& w) {
    node(word(w, 1)).store().cut_acked_tail(number(word(w, 2)));
  };
  // replace-machine n1 [keep-disk]: replaces the hardware of a node that is off.
  commands_["replace-machine"] = [this](const Words& w) {
    sim::SimNode& which = node(word(w, 1));
    sim::SimHost& host = cluster().env().world.host(which.id());
    host.machine = MachineId{cluster().env().uuid()};
    if (w.size() > 2 && either(w[2], "keep-disk", "new-disk")) return;
    which.store().wipe();
    host.hook_files.clear();
  };
  // watchdog n1 late-feed | latency 1000 | server-down 3s | never-fires | stuck: see SimWatchdog.
  commands_["watchdog"] = [this](const Words& w) {
    sim::SimWatchdog& watchdog = node(word(w, 1)).watchdog();
    if (word(w, 2) == "late-feed") {
      watchdog.freeze_before_last_feed();
    } else if (w[2] == "latency") {
      watchdog.set_latency(static_cast<std::int64_t>(number(word(w, 3))));
    } else if (w[2] == "server-down") {
      watchdog.kill_server(span(word(w, 3)));
    } else if (w[2] == "never-fires") {
      watchdog.set_hardware(sim::SimWatchdog::Hardware::never_fires);
    } else if (w[2] == "stuck") {
      watchdog.stop_counter();
    } else {
      throw Failure("expected late-feed, latency, server-down, never-fires or stuck, not '{}'",
                    w[2]);
    }
  };
  commands_["clock"] = [this](const Words& w) {
    const std::string& by = word(w, 2);
    const Duration size = std::chrono::duration_cast<Duration>(span(by.substr(1)));
    node(word(w, 1)).step_wall_clock(either(by.substr(0, 1), "+", "-") ? size : -size);
  };
  commands_["clock-speed"] = [this](const Words& w) {
    node(word(w, 1)).set_clock_speed(static_cast<std::int64_t>(number(word(w, 2))));
  };
  add_network();
  add_devices();
  add_lease_paths();
}

void Player::add_lease_paths() {
  commands_["renewer"] = [this](const Words& w) {
    sim::SimRenewer& renewer = node(word(w, 1)).renewer();
    const std::string& what = word(w, 2);
    if (what == "up" || what == "down") return renewer.set_running(what == "up");
    if (what == "port") return renewer.set_port_open(either(word(w, 3), "open", "closed"));
    renewer.set_reachable(either(what, "reachable", "unreachable"));
  };
  commands_["slots"] = [this](const Words& w) {
    sim::SimHeartbeat& heartbeat = node(word(w, 1)).heartbeat();
    const std::string& what = word(w, 2);
    using enum sim::SimSlots;
    if (what == "delay") return heartbeat.set_delay(span(word(w, 3)));
    if (what == "shared" || what == "local")
      return heartbeat.set_slots(what == "local" ? local : shared);
    heartbeat.set_slots(either(what, "forged", "replayed") ? forged : replayed);
  };
}

// Multicasts the bytes as a message of `sender`. A satellite passes them to its relay.
static void send_bytes(sim::SimCluster& cluster, const sim::SimNode& sender, std::string bytes) {
  const bool is_sent =
      sender.is_satellite()
          ? cluster.links().inject(sender.id(), link::encode_to_relay(link::OwnMessage{bytes}))
          : cluster.network().multicast(sender.id(), bytes) == SendStatus::queued;
  if (!is_sent) throw Failure("the message cannot be sent now");
}

void Player::add_network() {
  commands_["partition"] = [this](const Words& words) { partition(words); };
  commands_["migration-ports"] = [this](const Words& w) {
    std::set<NodeId>& closed = cluster().env().closed_ports;
    closed.erase(node(word(w, 1)).id());
    if (either(word(w, 2), "closed", "open")) closed.insert(node(w[1]).id());
  };
  commands_["corosync-remove"] = [this](const Words& w) {
    cluster().network().set_listed(node(word(w, 1)).id(), false);
  };
  commands_["corosync-add"] = [this](const Words& w) {
    cluster().network().set_listed(node(word(w, 1)).id(), true);
  };
  commands_["wait-for-all"] = [this](const Words& w) {
    cluster().network().set_wait_for_all(either(word(w, 1), "on", "off"));
  };
  commands_["heal"] = [this](const Words&) { cluster().heal(); };
  commands_["reform-ring"] = [this](const Words& w) {
    cluster().network().disturb(node(word(w, 1)).id());
  };
  commands_["stall"] = [this](const Words& w) {
    cluster().network().set_stalling(node(word(w, 1)).id(), either(word(w, 2), "begins", "ends"));
  };
  commands_["flow"] = [this](const Words& w) {
    cluster().network().set_flow(node(word(w, 1)).id(), either(word(w, 2), "open", "closed"));
  };
  commands_["qdevice"] = [this](const Words& w) {
    const bool up = either(word(w, 1), "up", "down");
    if (w.size() == 2) return cluster().network().set_qdevice_reachable(up);
    cluster().network().set_qdevice_reachable(node(word(w, 2)).id(), up);
  };
  commands_["garbage"] = [this](const Words& w) {
    send_bytes(cluster(), node(word(w, 1)), "CLDM?? not a message");
  };
  commands_["block"] = [this](const Words& w) {
    cluster().links().set_blocked(node(word(w, 1)).id(), node(word(w, 2)).id(),
                                  either(word(w, 3), "begins", "ends"));
  };
  commands_["satellite-list"] = [this](const Words& w) {
    const bool listed = either(word(w, 1), "add", "remove");
    const NodeId satellite = node(word(w, 2)).id();
    for (std::size_t i = 3; i == 3 || i < w.size(); ++i) {
      cluster().links().set_listed(node(word(w, i)).id(), satellite, listed);
    }
  };
  commands_["delay-links"] = [this](const Words& w) {
    cluster().links().set_delay(node(word(w, 1)).id(), span(word(w, 2)));
  };
  commands_["slow-links"] = [this](const Words& w) {
    cluster().links().set_byte_time(node(word(w, 1)).id(), span(word(w, 2)));
  };
  commands_["reset-links"] = [this](const Words& w) {
    cluster().links().reset(node(word(w, 1)).id());
  };
  commands_["forge"] = [this](const Words& words) { forge(words); };
}

// Sends a message that a correct daemon would never send. `old-epoch` at the end of the line gives
// it the previous epoch.
//   forge n2 start vm1 n3
//   forge n2 fence n3
//   forge n2 confirm-dead n3   names a boot that n3 never had
//   forge n2 install-view      marks all nodes as synced
//   forge n2 load              an empty measurement, which even a satellite may send
//   forge n2 tick 3h           carries a time that far in the future
void Player::forge(const Words& words) {
  const sim::SimNode& sender = running_node(word(words, 1));
  const std::string& what = word(words, 2);
  const ClusterState& state = sender.state();
  const Member* own = state.view.find(sender.id());
  Message message{state.position.epoch, own == nullptr ? Incarnation(1) : own->incarnation,
                  state.time, Body{}};
  if (what == "install-view") {
    InstallView install;
    install.epoch = state.position.epoch.next();
    for (std::uint32_t number = 1; number <= cluster().options().nodes; ++number) {
      Member& member = install.members[NodeId(number)];
      member.boot = cluster().node(number).host().boot;
      member.incarnation = Incarnation(1);
      member.phase = MemberPhase::synced;
    }
    message.body = install;
  } else if (what == "load") {
    message.body = ShareLoad{};
  } else if (what == "tick") {
    message.stamp = state.time + std::chrono::duration_cast<Duration>(span(word(words, 3)));
    message.body = Tick{};
  } else {
    const sim::SimNode& subject = node(word(words, what == "start" ? 4 : 3));
    const NodeBoot target{subject.id(), subject.host().boot};
    if (what == "confirm-dead") {
      const NodeBoot never{subject.id(), BootId{cluster().env().uuid()}};
      message.body = NodeCommandEntry{never, NodeCommandKind::confirm_dead, true};
    } else if (either(what, "start", "fence")) {
      const VmId vm = sim::vm_id(vm_number(word(words, 3)));
      message.body = StartVm{vm, state.vms.at(vm).generation, target, Cause::desired};
    } else {
      message.body = OperatePower{PowerOpKind::fence, target, sender.id()};
    }
  }
  if (words.back() == "old-epoch") message.epoch = Epoch(message.epoch.value - 1);
  send_bytes(cluster(), sender, encode(message));
}

void Player::add_devices() {
  commands_["pull-cord"] = [this](const Words& w) { cluster().pull_cord(node_number(word(w, 1))); };
  commands_["plug-cord"] = [this](const Words& w) { cluster().plug_cord(node_number(word(w, 1))); };
  // `bmc n1 ...` is short for `device bmc-n1 ...`.
  commands_["bmc"] = [this](const Words& w) {
    operate_device(cluster().device(node_number(word(w, 1))), w);
  };
  commands_["device"] = [this](const Words& w) {
    if (!cluster().devices().knows(word(w, 1))) throw Failure("unknown device '{}'", w[1]);
    operate_device(cluster().devices().device(w[1]), w);
  };
}

void Player::operate_device(sim::SimDevice& device, const Words& words) {
  const std::string& what = word(words, 2);
  if (what == "on" || what == "off") {
    cluster().devices().turn(device, what == "on");
  } else if (what == "latency") {
    device.latency = span(word(words, 3));
  } else if (what == "request-time") {
    device.request_time = span(word(words, 3));
  } else if (what == "cuts-late") {
    device.cut_delay = span(word(words, 3));
  } else if (what == "wired-to") {
    device.target = node(word(words, 3)).id();
  } else if (what == "has-guid") {
    device.has_guid = true;
  } else if (what == "has-two-systems") {
    device.second_system = true;
  } else if (what == "seems-read-only") {
    device.seems_read_only = true;
  } else if (what == "unreachable-from") {
    device.unreachable_nodes = {node(word(words, 3)).id()};
  } else if (what == "agent-error") {
    device.agent_problem = joined(words, 3);
  } else {
    const bool fakes_off = what == "fakes-off";
    device.reports_off = what == "reports-off" || fakes_off;
    device.acts_late = what == "acts-late";
    device.ignores = what == "ignores-commands" || fakes_off;
    device.responds = what == "ok" || device.reports_off || device.ignores;
    if (what == "ok") {
      device.agent_problem.clear();
      device.unreachable_nodes.clear();
    }
    if (!device.responds && !device.acts_late && what != "unreachable") {
      throw Failure("unknown device behaviour '{}'", what);
    }
  }
}

void Player::partition(const Words& words) {
  std::vector<std::vector<std::uint32_t>> sides;
  for (std::size_t i = 1; i < words.size(); ++i) {
    sides.emplace_back();
    for (const std::string& name : split(words[i], ',')) sides.back().push_back(node_number(name));
  }
  cluster().partition(sides);
}

void Player::add_world() {
  const auto in_guest = [this](const char* name, void (*act)(sim::SimHypervisor&, VmId)) {
    commands_[name] = [this, act](const Words& words) {
      act(node_of_vm(word(words, 1)).hypervisor(), sim::vm_id(vm_number(words[1])));
    };
  };
  in_guest("crash", [](sim::SimHypervisor& h, VmId vm) { h.crash(vm); });
  in_guest("shutdown", [](sim::SimHypervisor& h, VmId vm) { h.guest_shuts_down(vm); });
  in_guest("destroy", [](sim::SimHypervisor& h, VmId vm) { h.manual_destroy(vm); });
  in_guest("suspend",
           [](sim::SimHypervisor& h, VmId vm) { h.set_domain_state(vm, DomainState::paused); });
  in_guest("panic",
           [](sim::SimHypervisor& h, VmId vm) { h.set_domain_state(vm, DomainState::crashed); });
  in_guest("resume",
           [](sim::SimHypervisor& h, VmId vm) { h.set_domain_state(vm, DomainState::running); });
  in_guest("libvirt-forgets",
           [](sim::SimHypervisor& h, VmId vm) { h.set_domain_state(vm, DomainState::unknown); });
  in_guest("end-process", [](sim::SimHypervisor& h, VmId vm) { h.end_unknown_process(vm); });
  commands_["virsh-migrate"] = [this](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    sim::SimHypervisor& source = node_of_vm(w[1]).hypervisor();
    if (word(w, 2) == "begin") {
      if (!source.begin_external_migration(vm)) throw Failure("libvirt rejects the migration");
    } else if (either(word(w, 2), "complete", "abort")) {
      source.complete_external_migration(vm);
    } else {
      source.abort_external_migration(vm);
    }
  };
  commands_["virsh-save"] = [this](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    if (!node_of_vm(w[1]).hypervisor().save(vm)) throw Failure("libvirt rejects the save");
  };
  commands_["outside"] = [this](const Words& w) {
    auto& copy = cluster().env().world.outside[sim::vm_id(vm_number(word(w, 1)))];
    copy.running = either(word(w, 2), "runs", "stops");
  };
  add_guests();
  add_device_changes();
  // storage n1 lost|back: guests pause with an I/O error, and can be resumed once it is back.
  // storage n1 hangs|responds: their I/O waits instead.
  commands_["storage"] = [this](const Words& w) {
    if (word(w, 2) == "hangs" || w[2] == "responds") {
      return node(w[1]).set_storage_hung(w[2] == "hangs");
    }
    node(w[1]).set_storage(either(w[2], "back", "lost"));
  };
  commands_["slow-heartbeats"] = [this](const Words& w) {
    node(word(w, 1)).heartbeat().set_delay(span(word(w, 2)));
  };
  commands_["use-records"] = [this](const Words&) {
    cluster().env().use_records.try_emplace(NodeId());
  };
  commands_["need"] = [this](const Words& w) {
    using enum sim::SimNeedFault;
    std::optional<sim::SimNeedFault> fault;
    if (word(w, 3) == "no-uplink") {
      fault = no_uplink;
    } else if (w[3] == "isolated" || w[3] == "slow") {
      fault = w[3] == "slow" ? slow : isolated;
    } else if (w[3] == "clone") {
      fault = sim::SimNeedFault::clone;
    } else if (w[3] != "ok") {
      fault = w[3] == "copy" ? copy : either(w[3], "hung", "missing") ? hung : missing;
    }
    const NeedKind kind = w[2] == "definition"             ? NeedKind::definition
                          : w[2] == "journal"              ? NeedKind::directory
                          : either(w[2], "bridge", "disk") ? NeedKind::bridge
                                                           : NeedKind::writable_file;
    node(w[1]).checker().set_fault(kind, fault,
                                   w.size() > 4 && either(w[4], "unnoticed", "noticed"));
  };
  // fault n1 sensor psu1 begins|ends
  commands_["fault"] = [this](const Words& w) {
    node(word(w, 1))
        .set_fault({value_of<ConditionKind>(word(w, 2)), word(w, 3)},
                   either(word(w, 4), "begins", "ends"));
  };
  add_libvirt();
  add_migration_faults();
  add_firmware();
  add_resources();
  add_load();
}

// Faults of guests and of their QEMU processes that leave the domain running.
void Player::add_guests() {
  const auto in_guest = [this](const char* name, void (*act)(sim::SimProber&, VmId)) {
    commands_[name] = [this, act](const Words& words) {
      act(node_of_vm(word(words, 1)).prober(), sim::vm_id(vm_number(words[1])));
    };
  };
  in_guest("hang", [](sim::SimProber& p, VmId vm) { p.set_hung(vm, true); });
  in_guest("unhang", [](sim::SimProber& p, VmId vm) { p.set_hung(vm, false); });
  in_guest("kill-agent", [](sim::SimProber& p, VmId vm) { p.set_agent_dead(vm, true); });
  in_guest("kill-app", [](sim::SimProber& p, VmId vm) { p.set_app_dead(vm, true); });
  in_guest("break-app", [](sim::SimProber& p, VmId vm) { p.break_app(vm, sim::SimTime::max()); });
  commands_["repair-app"] = [this](const Words& w) {
    cluster().env().broken_apps[sim::vm_id(vm_number(word(w, 1)))] = cluster().now();
  };
  // boots vm1 hang|write|work: `write` does not end either, but uses the disks.
  commands_["boots"] = [this](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    cluster().env().slow_boots.erase(vm);
    if (word(w, 2) == "work") return;
    cluster().env().slow_boots[vm] = {sim::SimTime::max(), either(w[2], "write", "hang")};
  };
  in_guest("reboot-guest", [](sim::SimProber& p, VmId vm) { p.reboot(vm, ""); });
  in_guest("watchdog-fires",
           [](sim::SimProber& p, VmId vm) { p.reboot(vm, "its watchdog reset it"); });
  // qemu vm1 hangs|waits|continues: `waits` is a hang on its storage.
  commands_["qemu"] = [this](const Words& w) {
    using enum sim::SimQemuHang;
    const auto hang = word(w, 2) == "continues"        ? none
                      : either(w[2], "hangs", "waits") ? own_fault
                                                       : storage;
    node_of_vm(w[1]).hypervisor().set_qemu_hang(sim::vm_id(vm_number(w[1])), hang);
  };
  // block-libvirt vm1 guest|client once|agent|always
  commands_["block-libvirt"] = [this](const Words& w) {
    const BlockingDomain domain{sim::vm_id(vm_number(word(w, 1))),
                                either(word(w, 2), "guest", "client")};
    using enum sim::SimHypervisor::Blocks;
    const auto repetition = word(w, 3) == "agent"            ? through_agent
                            : either(w[3], "always", "once") ? always
                                                             : once;
    node_of_vm(w[1]).hypervisor().block_libvirt(domain, repetition);
  };
  // guests n1 hang|unhang: affects all guests of the node.
  commands_["guests"] = [this](const Words& w) {
    const bool hung = either(word(w, 2), "hang", "unhang");
    sim::SimNode& at = node(word(w, 1));
    for (const auto& [vm, domain] : at.host().domains) at.prober().set_hung(vm, hung);
  };
}

void Player::add_libvirt() {
  // virsh-start vm1 n2 [bypass-hook]
  commands_["virsh-start"] = [this](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    const auto hook = w.size() > 3 && w[3] == "bypass-hook" ? sim::SimHypervisor::Hook::bypassed
                                                            : sim::SimHypervisor::Hook::checked;
    const bool began = node(word(w, 2)).hypervisor().manual_start(vm, hook);
    cluster().env().trace.log([&] {
      return "virsh   " + word(w, 1) + " on " + word(w, 2) + (began ? " starts" : " is rejected");
    });
  };
  // remove-hook-file n2 vm1: removes the file that marks the VM as managed for libvirt's hook.
  commands_["remove-hook-file"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().remove_hook_file(sim::vm_id(vm_number(word(w, 2))));
  };
  // define n2 vm1 [vm9]: adds a persistent libvirt definition, optionally with another UUID.
  commands_["define"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_definition(word(w, 2), sim::vm_id(vm_number(w.back())));
  };
  commands_["undefine"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_definition(word(w, 2), std::nullopt);
  };
  commands_["libvirt"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_available(either(word(w, 2), "up", "down"));
  };
  commands_["fail-starts"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().fail_next_starts(static_cast<int>(number(word(w, 2))));
  };
  // rbd vm1 permitted|denied ok|failing|hung: puts the disk on RBD, and sets its condition.
  commands_["rbd"] = [this](const Words& w) {
    sim::SimImage& image = cluster().env().images[sim::vm_id(vm_number(word(w, 1)))];
    image.denied = either(word(w, 2), "denied", "permitted");
    image.io = DiskIo::ok;
    if (word(w, 3) == "ok") return;
    image.io = either(word(w, 3), "hung", "failing") ? DiskIo::hung : DiskIo::failing;
  };
  // lock-image vm1 90s: every start of the VM fails for this long, on every node.
  commands_["lock-image"] = [this](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    cluster().env().locked_images[vm] = cluster().now() + span(word(w, 2));
  };
  // start-error vm1 n2 network_unavailable|none: every start there fails with this error.
  commands_["start-error"] = [this](const Words& w) {
    const std::pair key(sim::vm_id(vm_number(word(w, 1))), node(word(w, 2)).id());
    auto& errors = cluster().env().start_errors;
    errors.erase(key);
    for (int code = 0; code <= static_cast<int>(enum_last(StartError{})); ++code) {
      const auto error = static_cast<StartError>(code);
      if (name_of(error) == word(w, 3)) errors[key] = error;
    }
    if (word(w, 3) != "none" && !errors.contains(key)) throw Failure("unknown start error");
  };
  // hang-start n1 30s 1s: the times before and after the hook, for the next start.
  commands_["hang-start"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().hang_next_start(span(word(w, 2)), span(word(w, 3)));
  };
  commands_["stops"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_stop_hangs(either(word(w, 2), "hang", "work"));
  };
  commands_["shutdowns"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_shutdowns_ignored(either(word(w, 2), "ignored", "random"));
  };
  commands_["slow-queries"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_query_delay(span(word(w, 2)));
  };
}

void Player::add_migration_faults() {
  // migration-time n1 60s: the duration of the node's next outgoing migration.
  commands_["migration-time"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_next_copy(span(word(w, 2)));
  };
  commands_["migration-course"] = [this](const Words& w) {
    using enum sim::SimHypervisor::CopyCourse;
    const std::string course = word(w, 2);
    node(word(w, 1))
        .hypervisor()
        .set_copy_course(course == "converges"                  ? converges
                         : either(course, "stalls", "diverges") ? stalls
                                                                : diverges);
  };
  // cancel-migration n2 vm1: `clusterctl task cancel` for the VM's open migration.
  commands_["cancel-migration"] = [this](const Words& w) {
    const NodeId at = node(word(w, 1)).id();
    std::optional<TaskId> open;
    for (const auto& [id, task] : node(word(w, 1)).state().tasks.open) {
      if (task.kind == TaskKind::migration && task.subject == word(w, 2)) open = id;
    }
    if (!open) throw Failure("{} has no open migration", word(w, 2));
    reply_ = cluster().request(at, CancelTask{*open, true});
  };
  commands_["migration-exit"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().set_exit_time(span(word(w, 2)));
  };
  // migration-progress n1 vm1 43 10s: libvirt reports this percentage after the delay.
  commands_["migration-progress"] = [this](const Words& w) {
    sim::SimHypervisor& source = node(word(w, 1)).hypervisor();
    const VmId vm = sim::vm_id(vm_number(word(w, 2)));
    cluster().env().queue.after(span(word(w, 4)), [&source, vm, percent = number(word(w, 3))] {
      source.report_progress(vm, percent);
    });
  };
  // crash-secondary vm1 n2
  commands_["crash-secondary"] = [this](const Words& w) {
    if (node(word(w, 2)).hypervisor().crash_secondary(sim::vm_id(vm_number(w[1])))) return;
    throw Failure("{} has no secondary of {}", w[2], w[1]);
  };
  commands_["lose-migration-confirmations"] = [this](const Words&) {
    cluster().env().faults.finish_lost = 1000;
  };
  // The source's libvirt dies during every handover, and the guest stays paused on both hosts.
  commands_["interrupt-handovers"] = [this](const Words&) {
    cluster().env().faults.handover_interrupted = 1000;
  };
}

void Player::add_operator() {
  commands_["ctl"] = [this](const Words& words) { ctl(words); };
  // drill n2 begin|end vm1, drill n2 fence vm1 n1 bmc-n1|watchdog: the VM is the canary.
  commands_["drill"] = [this](const Words& w) {
    DrillCommand command{sim::vm_id(vm_number(word(w, 3))), 1, EndDrill{}};
    if (w[2] == "fence") {
      const Words level = word(w, 5) == "watchdog" ? Words{} : split(w[5], ',');
      command.action = FenceForDrill{w[4], level};
    } else if (either(w[2], "begin", "end")) {
      command.action = BeginDrill{};
    }
    reply_ = cluster().request(node(w[1]).id(), command);
  };
  commands_["apply"] = [this](const Words& words) { apply(words); };
  commands_["delete"] = [this](const Words& words) {
    sim::SimNode& at = running_node(word(words, 1));
    ApplyConfiguration apply;
    apply.base = at.state().config.version;
    for (std::size_t i = 2; i < words.size(); ++i) {
      const ConfigSection section = at.state().config.recovery_plans.contains(words[i])
                                        ? ConfigSection::recovery_plans
                                    : words[i].starts_with("vm") ? ConfigSection::vms
                                                                 : ConfigSection::nodes;
      apply.deletions.insert({section, words[i]});
    }
    reply_ = cluster().request(at.id(), apply);
  };
  // lease n1 20s|off: changes the cluster's watchdog lease, or turns self-fencing off.
  commands_["lease"] = [this](const Words& words) {
    sim::SimNode& at = running_node(word(words, 1));
    ApplyConfiguration apply;
    apply.base = at.state().config.version;
    apply.upsert.cluster = at.state().config.cluster;
    ClusterSettings& settings = *apply.upsert.cluster;
    if (word(words, 2) == "off") {
      settings.on_quorum_loss = OnQuorumLoss::freeze;
    } else {
      settings.watchdog.lease = std::chrono::duration_cast<Duration>(span(words[2]));
    }
    reply_ = cluster().request(at.id(), apply);
  };
  // nodelist n1 n1.example.org: renames the node in corosync.conf, and reloads that file.
  commands_["nodelist"] = [this](const Words& words) {
    cluster().network().rename(node(word(words, 1)).id(), word(words, 2));
  };
  // rename-node n2 n1 n1.example.org: applies the declaration of n1 under another name.
  commands_["rename-node"] = [this](const Words& words) {
    sim::SimNode& at = running_node(word(words, 1));
    ApplyConfiguration apply;
    apply.base = at.state().config.version;
    apply.upsert.nodes[word(words, 3)] = at.state().config.nodes.at(word(words, 2));
    reply_ = cluster().request(at.id(), apply);
  };
  // rename n1 vm1 web: declares the same domain under another name.
  commands_["rename"] = [this](const Words& words) {
    sim::SimNode& at = running_node(word(words, 1));
    const Configuration& config = at.state().config;
    ApplyConfiguration apply;
    apply.base = config.version;
    apply.upsert.vms[word(words, 3)] = config.vms.at(word(words, 2));
    apply.deletions.insert({ConfigSection::vms, words[2]});
    reply_ = cluster().request(at.id(), apply);
  };
}

// apply n1 [base=2] vm vm3 prefer=n2: changes a VM, or adds it if it is not declared yet.
// apply n1 device bmc-n1 ip=192.0.2.15: changes the options of a fence device.
void Player::apply(const Words& words) {
  sim::SimNode& at = running_node(word(words, 1));
  const Configuration& config = at.state().config;
  ApplyConfiguration apply;
  apply.base = config.version;
  const bool old = word(words, 2).starts_with("base=");
  if (old) apply.base = ConfigVersion(number(words[2].substr(5)));
  const Words change(words.begin() + (old ? 3 : 2), words.end());
  const std::string& name = word(change, 1);
  Declarations all;
  all.vms = config.vms;
  all.nodes = config.nodes;
  all.fence_devices = config.fence_devices;
  if (change[0] == "vm" && !all.vms.contains(name)) {
    auto [vm, xml] = cluster().new_vm(vm_number(name));
    apply.upsert.domain_xml[vm.domain.xml] = xml;
    all.vms[name] = vm;
  }
  if (change[0] == "node") all.nodes.merge(cluster().declarations().nodes);  // it may be new
  declare(all, change);
  if (change[0] == "vm" || change[0] == "policy") apply.upsert.vms[name] = all.vms.at(name);
  if (change[0] == "node") apply.upsert.nodes[name] = all.nodes.at(name);
  if (change[0] == "resource") apply.upsert.resources[name] = all.resources.at(name);
  if (change[0] == "plan") apply.upsert.recovery_plans = all.recovery_plans;
  if (change[0] == "device") apply.upsert.fence_devices[name] = all.fence_devices.at(name);
  reply_ = cluster().request(at.id(), apply);
}

// Sends a clusterctl command to a node, as in `ctl n1 start vm3` or `ctl n1 confirm-dead n2
// --force`. Waits for the reply unless the line ends with --no-wait.
void Player::ctl(const Words& words) {
  static const std::map<std::string, VmCommandKind> kVmCommands = {
      {"start", VmCommandKind::start},
      {"stop", VmCommandKind::stop},
      {"restart", VmCommandKind::restart},
      {"manage", VmCommandKind::manage},
      {"unmanage", VmCommandKind::unmanage},
      {"migrate", VmCommandKind::migrate},
      {"migrate-cancel", VmCommandKind::migrate_cancel},
      {"accept-storage", VmCommandKind::accept_storage},
      {"reset-health", VmCommandKind::reset_health},
      {"release", VmCommandKind::release}};
  static const std::map<std::string, NodeCommandKind> kNodeCommands = {
      {"fence", NodeCommandKind::fence},
      {"confirm-dead", NodeCommandKind::confirm_dead},
      {"cancel-fence", NodeCommandKind::cancel_fence},
      {"test-passed", NodeCommandKind::test_passed},
      {"test-failed", NodeCommandKind::test_failed},
      {"drain", NodeCommandKind::drain},
      {"undrain", NodeCommandKind::undrain}};
  const NodeId at = node(word(words, 1)).id();
  const std::string& what = word(words, 2);
  if (what == "init") {
    reply_ = cluster().request(at, InitCluster{"sim"});
    return;
  }
  static const std::map<std::string, ClusterCommandKind> kClusterCommands = {
      {"disarm", ClusterCommandKind::disarm},
      {"arm", ClusterCommandKind::arm},
      {"shutdown", ClusterCommandKind::shutdown},
      {"start-all", ClusterCommandKind::start}};
  if (const auto kind = kClusterCommands.find(what); kind != kClusterCommands.end()) {
    ClusterCommand command{kind->second, "", true};
    if (words.back() == "--no-wait") {
      cluster().send(at, command);
    } else {
      command.reason = joined(words, 3);
      reply_ = cluster().request(at, command);
    }
    return;
  }
  const std::string& subject = word(words, 3);
  const bool force = words.size() > 4 && words[4] == "--force";
  const bool wait = words.back() != "--no-wait";
  const bool until_boot = words.size() > 4 && words[4] == "--until-boot";
  const auto send = [&](ControlRequest request) {
    reply_ = ControlReply{ReplyCode::unknown};
    if (wait) {
      reply_ = cluster().request(at, std::move(request));
    } else {
      cluster().send(at, std::move(request));
    }
  };
  if (const auto vm_kind = kVmCommands.find(what); vm_kind != kVmCommands.end()) {
    const bool named =
        (vm_kind->second == VmCommandKind::migrate || vm_kind->second == VmCommandKind::start ||
         vm_kind->second == VmCommandKind::accept_storage) &&
        words.size() > 4 && !words[4].starts_with("--");
    static constexpr std::string_view kGroup = "group:";
    const bool group = subject.starts_with(kGroup);
    send(VmCommand{group ? subject.substr(kGroup.size()) : subject,
                   force && what == "stop" ? VmCommandKind::force_stop : vm_kind->second, true,
                   named ? words[4] : "", group, std::ranges::count(words, "--task") != 0});
  } else if (const auto kind = kNodeCommands.find(what); kind != kNodeCommands.end()) {
    NodeCommand command{subject, kind->second, force, true, until_boot};
    command.for_shutdown = words.size() > 4 && words[4] == "--for-shutdown";
    send(command);
  } else if (what == "set-condition" || what == "clear-condition") {
    send(NodeCommand{.name = subject,
                     .kind = what == "set-condition" ? NodeCommandKind::set_condition
                                                     : NodeCommandKind::clear_condition,
                     .condition = word(words, 4)});
  } else if (what == "accept") {
    send(RecoverCluster{subject});
  } else {
    throw Failure("unknown clusterctl command '{}'", what);
  }
}

}  // namespace clusterd::scenario
