// `clusterctl doctor`: checks this host, Corosync and the cluster for problems that would prevent a
// failover. It also works without a daemon, because the daemon may be the problem.
#include <fmt/core.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "clusterd/adapters/corosync/corosync_conf.h"
#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/corosync/qdevice_status.h"
#include "clusterd/adapters/host/disk_locks.h"
#include "clusterd/adapters/host/libvirt_port.h"
#include "clusterd/adapters/host/migration_check.h"
#include "clusterd/adapters/host/pacemaker.h"
#include "clusterd/adapters/host/sleep.h"
#include "clusterd/adapters/host/systemd_units.h"
#include "clusterd/adapters/host/virsh.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/cluster/node_test.h"
#include "clusterd/ctl/config/config_audit.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/repeat_checks.h"
#include "clusterd/ctl/vm/definition.h"
#include "clusterd/domain/domain.h"
#include "clusterd/model/cluster/cut_off.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/model/config/heartbeat_gap.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/backup_server.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/hardware.h"
#include "clusterd/notices/keys.h"
#include "clusterd/notices/mirror_doctor.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/run_failures.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/watchdog.h"
#include "clusterd/os/helper/users.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/tool.h"
#include "resource-agents/drbd/host_check.h"
#include "resource-agents/libvirt/files/hook_probe.h"
#include "resource-agents/nfs/findings.h"

namespace clusterd::ctl {
namespace {

enum class CheckResult : std::uint8_t { ok, warning, problem };

// The results of all checks, in the order in which they ran.
class Checks {
 public:
  // `category` is public (docs/reference/api.md). `notice` is the JSON form of a notice.
  void add(const char* category, CheckResult result, Json notice) {
    checks_.push_back({category, result, std::move(notice)});
  }
  void add(const char* category, CheckResult result, const Notice& notice) {
    add(category, result, notice_json(notice));
  }

  [[nodiscard]] bool has_problem() const {
    return std::any_of(checks_.begin(), checks_.end(),
                       [](const Check& check) { return check.result == CheckResult::problem; });
  }

  [[nodiscard]] Json json() const {
    Json all = Json::array();
    for (const Check& check : checks_) {
      all.push_back({{"category", check.category}, {"result", style(check.result).first}});
      all.back().update(check.notice);
    }
    return {{"checks", std::move(all)}};
  }

  // Returns one line for each check, with the problems first. Without `verbose`, the checks that
  // have passed are only counted.
  [[nodiscard]] std::string text(bool colour, bool verbose) const {
    std::string lines;
    for (const auto result : {CheckResult::problem, CheckResult::warning, CheckResult::ok}) {
      const std::string label = colourize(style(result).first, style(result).second, colour);
      if (result == CheckResult::ok && !verbose) {
        const auto passed = std::ranges::count(checks_, result, &Check::result);
        return lines + fmt::format("{} of {} passed. --verbose lists them\n", passed,
                                   count_of(checks_.size(), "check"));
      }
      for (const Check& check : checks_) {
        if (check.result != result) continue;
        lines += fmt::format("{} {}: {}\n", label, check.category, field(check.notice, "message"));
      }
    }
    return lines;
  }

 private:
  struct Check {
    const char* category;
    CheckResult result;
    Json notice;
  };

  static std::pair<const char*, Colour> style(CheckResult result) {
    if (result == CheckResult::ok) return {"ok", Colour::green};
    if (result == CheckResult::warning) return {"warning", Colour::yellow};
    return {"problem", Colour::red};
  }

  std::vector<Check> checks_;
};

// Returns the settings of Corosync, or the defaults if it is not running.
corosync::CorosyncSettings examine_corosync(Checks& checks) {
  const auto read = corosync::read_corosync_settings();
  if (!read) {
    checks.add("corosync", CheckResult::problem,
               notice::doctor_corosync_unavailable(read.error().message));
    return {};
  }
  corosync::CorosyncSettings settings = read.value();
  if (settings.qdevice) settings.qdevice->connected = corosync::qdevice_connected();
  for (const corosync::SettingFinding& finding : corosync::evaluate_corosync(settings)) {
    const CheckResult result = finding.rating == corosync::SettingRating::good ? CheckResult::ok
                               : finding.rating == corosync::SettingRating::weak
                                   ? CheckResult::warning
                                   : CheckResult::problem;
    checks.add("corosync", result, finding.notice);
  }
  checks.add("corosync", CheckResult::ok,
             notice::doctor_minimum_lease(lease_formula(settings.ring_change)));
  return settings;
}

void examine_beacon(Checks& checks) {
  const auto queried = run_tool({"systemctl", "is-active", "clusterd-beacon.service"},
                                Duration(15'000), ToolStderr::captured);
  if (queried && queried.value().succeeded) {
    return checks.add("host", CheckResult::ok, notice::doctor_beacon_running());
  }
  checks.add("host", CheckResult::problem,
             notice::doctor_beacon_stopped(queried ? last_lines(queried.value().output, 200)
                                                   : queried.error().message));
}

// Returns whether the path exists and has one of the permission bits.
bool has_permission_bit(const char* path, mode_t bits) {
  struct stat info{};
  return ::stat(path, &info) == 0 && (info.st_mode & bits) != 0;
}

// Returns false on a quorum node. examine_programs() reports a file that cannot be read.
bool uses_libvirt() {
  const auto loaded = config::load_node_settings(config::kNodeSettingsFile);
  const auto* settings = std::get_if<config::NodeSettings>(&loaded);
  return settings == nullptr || settings->libvirt_uri != kNoLibvirt;
}

void examine_hook(Checks& checks) {
  if (::access(libvirt::kHookPath, X_OK) != 0) {
    return checks.add("host", CheckResult::problem,
                      notice::doctor_hook_missing(libvirt::kHookPath));
  }
  if (::geteuid() != 0) {
    return checks.add("host", CheckResult::warning, notice::doctor_hook_unchecked(""));
  }
  std::optional<Error> untested;
  const Status called = libvirt::probe_hook(libvirt::Prober::doctor, [&](const std::string& xml) {
    if (untested) return std::string();
    const Descriptor file = file_in_memory(xml);
    const auto virsh = run_tool({"virsh", "--connect", "qemu:///system", "create", "--autodestroy",
                                 fmt::format("/proc/{}/fd/{}", ::getpid(), file.get())},
                                Duration(15'000), ToolStderr::captured);
    if (!virsh) untested = virsh.error();
    return virsh ? last_lines(virsh.value().output, 4096) : std::string();
  });
  if (called) {
    checks.add("host", CheckResult::ok, notice::doctor_hook_installed());
  } else if (untested) {
    checks.add("host", CheckResult::warning, notice::doctor_hook_unchecked(untested->message));
  } else {
    checks.add("host", CheckResult::problem,
               notice::doctor_hook_not_called(called.error().message));
  }
}

void examine_host(Checks& checks) {
  if (host::is_pacemaker_running()) {
    checks.add("host", CheckResult::problem, notice::alarm_pacemaker_running());
  } else if (host::unit_starts_at_boot("pacemaker.service")) {
    checks.add("host", CheckResult::warning, notice::doctor_pacemaker_enabled());
  }
  if (uses_libvirt()) examine_hook(checks);
  if (host::may_sleep()) {
    checks.add("host", CheckResult::problem, notice::doctor_suspend_enabled());
  } else {
    checks.add("host", CheckResult::ok, notice::doctor_suspend_disabled());
  }
  // Like the checks below, this one is silent on a host without the object that it examines.
  const auto unreserved = run_tool({"systemctl", "is-failed", "clusterd-ports.service"},
                                   Duration(15'000), ToolStderr::discarded);
  if ((unreserved && unreserved.value().succeeded) ||
      host::is_unit_masked("clusterd-ports.service")) {
    checks.add("host", CheckResult::warning, notice::doctor_ports_unreserved());
  }
  for (const char* directory : {"/var/lib/clusterd", "/etc/clusterd/secrets"}) {
    if (!has_permission_bit(directory, S_IRWXG | S_IRWXO)) continue;
    checks.add("host", CheckResult::warning, notice::doctor_directory_exposed(directory));
  }
  // A libvirt daemon stops accepting all clients while 20 connections have not authenticated
  // (max_anonymous_clients). The start of a VM can depend on each of these daemons.
  for (const char* prefix : {"libvirt", "virtqemud", "virtnetworkd", "virtnodedevd",
                             "virtnwfilterd", "virtsecretd", "virtstoraged"}) {
    for (const char* suffix : {"sock", "sock-ro"}) {
      const std::string socket = fmt::format("/run/libvirt/{}-{}", prefix, suffix);
      if (!has_permission_bit(socket.c_str(), S_IWOTH)) continue;
      checks.add("libvirt", CheckResult::warning, notice::doctor_libvirt_socket_exposed(socket));
    }
  }
}

void check_key_replacement(Checks& checks) {
  if (::access("/etc/corosync/authkey.next", F_OK) == 0) {
    checks.add("host", CheckResult::problem, notice::keys_unfinished("replace-key"));
  }
  if (::access("/etc/clusterd/secrets/migration-certificates.next", F_OK) == 0) {
    checks.add("migration", CheckResult::warning, notice::keys_unfinished("replace-certificates"));
  }
}

void examine_libvirt_port(Checks& checks) {
  if (!host::is_libvirt_port_open()) return;
  const auto read = host::read_admitted_nodes();
  if (!read) {
    return checks.add("libvirt", CheckResult::warning,
                      notice::doctor_libvirt_port_unchecked(read.error().message));
  }
  const auto& admitted = read.value();
  if (!admitted) {
    // Without the file, the operator has opened the port, and another firewall may protect it.
    const bool expected = ::access(host::kLibvirtClientsFile, F_OK) == 0;
    return checks.add("libvirt", expected ? CheckResult::problem : CheckResult::warning,
                      notice::doctor_libvirt_port_exposed(host::kLibvirtClientsFile));
  }
  std::set<std::string> nodes;
  for (const corosync::CorosyncNode& node : corosync::CorosyncConf::of_this_host().all_nodes())
    nodes.insert(node.name);
  if (*admitted == nodes) {
    checks.add("libvirt", CheckResult::ok, notice::doctor_libvirt_port_ok(nodes));
  } else {
    checks.add("libvirt", CheckResult::warning,
               notice::doctor_libvirt_port_outdated(*admitted, nodes, host::kLibvirtClientsFile));
  }
  // The limits of virtproxyd do not apply to clusterd, which connects to virtqemud.
  if (host::has_modular_libvirt()) return;
  if (const auto key = host::shared_client_limit()) {
    checks.add("libvirt", CheckResult::warning, notice::doctor_libvirt_limit_shared(*key));
  }
}

Notice downtime_phases(const DowntimeReport& phases) {
  return notice::doctor_downtime_phases(phases.total(), phases.detected, phases.agreed,
                                        phases.fenced, phases.started, phases.locked);
}

// Reports every VM that exceeds its rto, and the VM with the longest downtime on each node.
void examine_downtime(const std::vector<VmReport>& vms, Checks& checks) {
  std::map<std::string, const VmReport*> slowest;
  for (const VmReport& vm : vms) {
    if (vm.downtime) {
      const VmReport*& other = slowest[vm.node];
      if (other == nullptr || other->downtime->total() < vm.downtime->total()) other = &vm;
    }
    if (vm.rto && vm.downtime && vm.downtime->total() > *vm.rto) {
      checks.add("downtime", CheckResult::warning,
                 notice::doctor_rto_at_risk(vm.name, vm.rto, downtime_phases(*vm.downtime)));
    }
    if (vm.rto && vm.measured_downtime && *vm.measured_downtime > *vm.rto) {
      checks.add("downtime", CheckResult::warning,
                 notice::doctor_rto_missed(vm.name, vm.rto, vm.measured_downtime));
    }
  }
  for (const auto& [node, vm] : slowest) {
    checks.add("downtime", CheckResult::ok,
               notice::doctor_longest_downtime(node, vm->name, downtime_phases(*vm->downtime)));
  }
}

// Reports what would happen to this node and its VMs if it were isolated from the other nodes.
void examine_isolation(const StatusReport& status, const corosync::CorosyncSettings& corosync,
                       const WatchdogSettings& settings, Checks& checks) {
  const auto self = std::ranges::find(status.nodes, corosync.self, &NodeReport::id);
  if (self == status.nodes.end()) return;
  CutOff isolation{.two_node = corosync.two_node, .fenceable = self->fenceable};
  if (self->watchdog && self->watchdog->armed) isolation.reset = latest_reset(settings);
  for (const VmReport& vm : status.vms) {
    if (vm.node != self->name || !vm.downtime) continue;
    isolation.elsewhere = std::max(isolation.elsewhere, std::optional(vm.downtime->total()));
  }
  checks.add("downtime", CheckResult::ok, describe_cut_off(isolation));
}

// Skips storage that the node has lost and watchdogs that are not trusted: both raise an alarm.
void examine_node(const NodeReport& node, bool has_mirrors, Checks& checks) {
  for (const NodeReport::Storage& storage : node.storages) {
    if (storage.problem) continue;
    if (const auto& missing = storage.missing_heartbeats; missing.empty()) {
      checks.add("storage", CheckResult::ok, notice::doctor_heartbeats_ok(node.name, storage.name));
    } else {
      checks.add("storage", CheckResult::warning,
                 notice::doctor_heartbeats_missing(node.name, storage.name, missing));
    }
  }
  // Only a declared node without a fence device raises this alarm.
  if (!node.declared) {
    checks.add("cluster", CheckResult::problem, notice::alarm_no_fence_device(node.name));
  }
  if (node.watchdog && node.watchdog->trusted && node.watchdog->problem) {
    checks.add("cluster", CheckResult::warning,
               notice::doctor_watchdog_unsafe(node.name, render(node.watchdog->problem)));
  }
  if (!node.watchdog || !node.watchdog->armed) return;
  // Hosts with local disks cannot have that path. A second link takes its place.
  const auto listed = corosync::CorosyncConf::of_this_host().node(node.name);
  const bool has_second_link = listed && listed->addresses.size() >= 2;
  if (!node.watchdog->paths.storage && !(has_mirrors && node.storages.empty() && has_second_link)) {
    checks.add("cluster", CheckResult::warning, notice::doctor_lease_without_storage(node.name));
  }
  if (!node.watchdog->paths.network) {
    checks.add("cluster", CheckResult::warning, notice::doctor_lease_without_network(node.name));
  }
}

// Asks for a decision about the default watchdogs that are off, where nothing takes their place.
void examine_waiting_watchdogs(const StatusReport& status, Checks& checks) {
  std::vector<std::string> names;
  for (const NodeReport& node : status.nodes) {
    if (!node.watchdog || node.watchdog->problem != notice::watchdog_awaits_second_path) continue;
    const bool needs_operator =
        status.reserve && std::ranges::count(status.reserve->power_loss, node.name) != 0;
    if (needs_operator || !node.fenceable) names.push_back(node.name);
  }
  if (names.empty()) return;
  checks.add("fencing", CheckResult::warning, notice::doctor_watchdog_awaits_path(names));
}

// A VM for which no other node is ready also raises an alarm, which counts as a problem.
void examine_readiness(const std::vector<VmReport>& vms, const std::optional<Notice>& outdated,
                       Checks& checks) {
  using Where = std::tuple<std::string, std::optional<std::size_t>, std::string>;
  std::map<Where, std::vector<std::string>> affected;
  std::size_t verified = 0;
  for (const VmReport& vm : vms) {
    if (!vm.readiness || vm.desired != DesiredState::running) continue;
    if (vm.readiness->best == Readiness::ready) ++verified;
    for (const ReadinessReport::Problem& problem : vm.readiness->problems) {
      affected[{problem.node, problem.count_others(), render(problem.reason)}].push_back(vm.name);
    }
  }
  for (const auto& [where, names] : affected) {
    const auto& [node, others, reason] = where;
    checks.add("readiness", CheckResult::warning,
               notice::doctor_node_not_ready(node, others, names, reason));
  }
  if (verified > 0) {
    checks.add("readiness", CheckResult::ok, notice::doctor_readiness_verified(verified));
  }
  if (outdated && (verified > 0 || !affected.empty())) {
    checks.add("readiness", CheckResult::warning, *outdated);
  }
}

// The test domain shows nothing about the hardware of the running guests, so a forecast adds that.
void examine_guest_hardware(const Options& options, const std::string& node, Checks& checks) {
  const ControlReply reply = send_request(options, WhatIf{.drain = {node}});
  if (reply.payload.empty()) {
    return checks.add("migration", CheckResult::warning,
                      notice::doctor_migration_no_forecast(node));
  }
  // A notice that is read from JSON keeps only its text, so the codes are looked up in the JSON.
  const auto names_any = [](const Json& reason, const auto&... causes) {
    return std::ranges::any_of(reason.flatten(), [&](const Json& value) {
      return ((value == std::string(causes.name)) || ...);
    });
  };
  const Json forecast = Json::parse(reply.payload);
  for (const Json& one : forecast.at("staying")) {
    if (field(one, "node") == node &&
        names_any(one.at("reason"), notice::excluded_other_cpu_vendor,
                  notice::excluded_other_processor, notice::excluded_running_cpu_features,
                  notice::excluded_cpu_pool, notice::excluded_machine_type,
                  notice::excluded_core_flag_added, notice::excluded_core_flag_missing)) {
      checks.add("migration", CheckResult::warning,
                 notice::doctor_migration_vm_stays(field(one, "vm"), node,
                                                   field(one.at("reason"), "message")));
    }
  }
}

// Checks live migration from this node, which a drain depends on. Needs root's keys.
void examine_migration(const Options& options, const StatusReport& status,
                       const Configuration& config, NodeId self, Checks& checks) {
  const bool used = std::any_of(config.vms.begin(), config.vms.end(), [&](const auto& vm) {
    return resolve(config, vm.second).migration == MigrationPolicy::live;
  });
  if (!used || ::geteuid() != 0) return;
  std::string name;
  std::set<std::string> others;
  for (const NodeReport& node : status.nodes) {
    if (node.id == self && node.role == NodeRole::quorum) return;
    if (node.id == self) name = node.name;
    if (node.id == self || node.role == NodeRole::quorum) continue;
    if (node.state == NodeStatus::online) others.insert(node.name);
  }
  const host::MigrationPaths paths = host::check_migration_paths(config, name, name, others);
  if (!paths.reachable.empty()) {
    checks.add("migration", CheckResult::ok, notice::doctor_migration_ok(paths.reachable));
    examine_guest_hardware(options, name, checks);
  }
  for (const Notice& problem : paths.problems)
    checks.add("migration", CheckResult::warning, problem);
}

// A disk that was switched or attached while its VM ran is not in the declared XML.
void examine_disk_locks(const Options& options, const std::vector<VmReport>& vms,
                        Configuration config, Checks& checks) {
  for (const VmReport& vm : vms) {
    const std::string& name = vm.name;
    if (!config.vms.contains(name) || vm.definition.drift.empty()) continue;
    const auto fetched = fetch_vm_xml(options, name);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
      checks.add("disks", CheckResult::warning,
                 notice::doctor_locks_unchecked(name, failed->notices));
      config.vms.erase(name);
      continue;
    }
    const std::string& xml = std::get<VmXml>(fetched).effective;
    DomainFacts& facts = config.vms[name].domain = domain::read(xml).facts;
    facts.xml = digest_of(std::string_view(xml));
    config.domain_xml.insert_or_assign(facts.xml, CompressedText(xml));
  }
  for (const host::LockFinding& finding :
       host::evaluate_disk_locks(host::read_disk_locks(), config)) {
    checks.add("disks", finding.gap ? CheckResult::warning : CheckResult::ok, finding.notice);
  }
  for (const auto& [is_warning, finding] : nfs::examine_locks(config)) {
    checks.add("disks", is_warning ? CheckResult::warning : CheckResult::ok, finding);
  }
}

bool uses_pools(const Configuration& config) {
  for (const auto& [name, vm] : config.vms) {
    for (const auto& [key, device] : vm.domain.devices) {
      if (std::ranges::count(device.needs, NeedKind::pool_volume, &Need::kind) != 0) return true;
    }
  }
  return false;
}

// The types of the pools are known only to libvirt, which answers only root.
void examine_heartbeat_gap(const Configuration& config, bool runs_vms, Checks& checks) {
  std::set<std::string> pools;
  if (runs_vms && ::geteuid() == 0 && uses_pools(config)) {
    if (auto listed = host::block_pools("qemu:///system")) {
      pools = std::move(listed).value();
    } else {
      checks.add("storage", CheckResult::warning,
                 notice::doctor_pools_unchecked(listed.error().message));
    }
  }
  if (const auto gap = heartbeat_gap(config, pools)) {
    checks.add("storage", CheckResult::warning, *gap);
  }
}

void examine_programs(const Configuration& config, Checks& checks) {
  const auto loaded = config::load_node_settings(config::kNodeSettingsFile);
  const auto* settings = std::get_if<config::NodeSettings>(&loaded);
  if (settings == nullptr) {
    checks.add(
        "programs", CheckResult::warning,
        notice::doctor_notify_unchecked(std::get<config::ConfigErrors>(loaded).front().str()));
  }
  for (const Notice& program : find_untrusted_programs(config, settings ? settings->notify : "")) {
    checks.add("programs", CheckResult::problem, program);
  }
}

// A directory that is not shared works on every node, but lacks the points that other nodes stored.
void examine_repository(const SelectedRepository& repository,
                        const std::vector<VmBackupReport>& vms, Checks& checks) {
  const auto listed = mover::run_mover(repository.access, mover::List{});
  if (const auto* failure = std::get_if<mover::Failure>(&listed)) {
    return checks.add("backup", CheckResult::problem, describe_failure(repository, *failure));
  }
  if (const std::string& cause = std::get<mover::Points>(listed).unreadable; !cause.empty()) {
    const mover::Failure damage{mover::FailureCode::repository_damaged, cause};
    return checks.add("backup", CheckResult::problem, describe_failure(repository, damage));
  }
  std::set<std::string> ids;
  for (const mover::Point& point : std::get<mover::Points>(listed).points) ids.insert(point.id);
  checks.add("backup", CheckResult::ok, notice::doctor_repository_ok(repository.name, ids.size()));
  for (const VmBackupReport& vm : vms) {
    const auto& newest = vm.backup.success;
    if (!newest || !newest->result) continue;
    const bool is_original = newest->repository == repository.name;
    // In the other states, the copy of the newest point is either not due yet or raises an alarm.
    const bool is_copy = vm.copy_to == repository.name && vm.copy.state == BackupStatus::ok;
    const std::string& point = newest->result->point;
    if ((!is_original && !is_copy) || ids.contains(point)) continue;
    const auto& missing = is_original ? notice::doctor_point_missing : notice::doctor_copy_missing;
    checks.add("backup", CheckResult::problem, missing(vm.name, point, repository.name));
  }
}

void examine_append_only(const SelectedRepository& repository, Checks& checks) {
  const auto probed = mover::run_mover(repository.access, mover::ProbeAppendOnly{});
  if (const auto* failure = std::get_if<mover::Failure>(&probed)) {
    checks.add("backup", CheckResult::problem, describe_failure(repository, *failure));
  } else if (const auto& allowed = std::get<mover::Probed>(probed).allowed; allowed.empty()) {
    checks.add("backup", CheckResult::ok, notice::doctor_append_only_ok(repository.name));
  } else {
    checks.add("backup", CheckResult::problem,
               notice::doctor_append_only_violated(repository.name, allowed));
  }
}

// Late and failed backups raise alarms, which count as problems.
void examine_backups(const std::vector<VmBackupReport>& vms, const Configuration& config,
                     Checks& checks) {
  if (config.repositories.empty()) return;
  std::vector<std::string> without;
  for (const VmBackupReport& vm : vms) {
    if (vm.backup.state == BackupStatus::no_policy) without.push_back(vm.name);
  }
  if (!without.empty()) {
    checks.add("backup", CheckResult::warning, notice::doctor_no_backup_policy(without));
  }
  if (::geteuid() != 0) {
    return checks.add("backup", CheckResult::warning, notice::doctor_repositories_unchecked());
  }
  for (const auto& [name, declaration] : config.repositories) {
    const SelectedRepository repository{name, mover::repository_of(declaration), ""};
    examine_repository(repository, vms, checks);
    if (declaration.append_only) examine_append_only(repository, checks);
  }
}

void examine_mirroring(const Configuration& config, const std::string& self, Checks& checks) {
  const auto node = config.nodes.find(self);
  if (node == config.nodes.end()) return;
  const auto& mirroring = node->second.mirroring;
  const auto is_adopted = [&](const auto& mirror) { return mirror.second.existing.contains(self); };
  if (!mirroring && std::ranges::none_of(config.mirrors, is_adopted)) return;
  if (const auto conf = corosync::CorosyncConf::of_this_host();
      conf.has_qdevice() && !conf.tests_mirrors()) {
    checks.add("disks", CheckResult::warning,
               notice::doctor_split_ignores_mirrors(corosync::CorosyncConf::mirror_heuristic()));
  }
  if (::geteuid() != 0) {
    return checks.add("disks", CheckResult::warning, notice::doctor_mirroring_unchecked());
  }
  auto [problems, warnings] = drbd::check_host(mirroring ? mirroring->volume_group : "");
  if (host::unit_starts_at_boot("drbd.service")) {
    problems.push_back(notice::doctor_drbd_service_enabled());
  }
  for (const Notice& problem : problems) checks.add("disks", CheckResult::problem, problem);
  for (const Notice& warning : warnings) checks.add("disks", CheckResult::warning, warning);
  if (problems.empty()) checks.add("disks", CheckResult::ok, notice::doctor_mirroring_ok());
}

// The result can raise an alarm, so this precedes the query of the alarms.
void examine_test_guest(const Options& options, Checks& checks) {
  const HostTest test = test_this_host(options, false);
  switch (test.outcome) {
    case HostTest::Outcome::passed:
      return checks.add("libvirt", CheckResult::ok, test.result);
    case HostTest::Outcome::failed:
      for (const Notice& cause : test.unrecorded)
        checks.add("libvirt", CheckResult::warning, cause);
      return checks.add("libvirt", CheckResult::problem, test.result);
    case HostTest::Outcome::not_run:
      return checks.add("libvirt", CheckResult::warning, test.result);
    case HostTest::Outcome::not_needed:
      return;
  }
}

void examine_configuration(const Options& options, const StatusReport& status,
                           const corosync::CorosyncSettings& corosync, Checks& checks) {
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) {
    return checks.add("cluster", CheckResult::warning,
                      notice::doctor_configuration_unchecked(failed->notices));
  }
  const auto& config = std::get<Configuration>(stored);
  const bool runs_vms = uses_libvirt();
  if (runs_vms) {
    examine_isolation(status, corosync, config.cluster.watchdog, checks);
    examine_disk_locks(options, status.vms, config, checks);
    examine_migration(options, status, config, corosync.self, checks);
  }
  for (const SharedTarget& shared : resolve_shared_targets(config)) {
    checks.add("fencing", CheckResult::problem, finding_of(shared).notice);
  }
  examine_heartbeat_gap(config, runs_vms, checks);
  examine_programs(config, checks);
  for (const NodeReport& node : status.nodes) {
    if (node.id == corosync.self) examine_mirroring(config, node.name, checks);
  }
  if (!config.sites.empty() && ::getpwnam(helper::kReceiverUser.name) == nullptr) {
    checks.add("host", CheckResult::warning,
               notice::doctor_receiver_user_missing(helper::kReceiverUser.name));
  }
  if (runs_vms) examine_backups(status.backups.vms, config, checks);
  for (const RepositoryReport& repository : status.backups.repositories) {
    for (const Notice& warning : repository.warnings)
      checks.add("backup", CheckResult::warning, warning);
  }
}

// Doctor has a more detailed check for each of these alarms, and only warns about them.
bool has_own_check(const Notice& alarm) {
  static const std::set<std::string_view> kCodes{notice::alarm_failure_domain_at_risk.name,
                                                 notice::alarm_reserve_insufficient.name,
                                                 notice::alarm_rto_at_risk.name,
                                                 notice::alarm_rto_missed.name,
                                                 notice::alarm_vm_node_not_ready.name,
                                                 notice::alarm_vm_readiness_unknown.name,
                                                 notice::alarm_vm_without_backup.name};
  return kCodes.contains(alarm.code());
}

void examine_cluster(const Options& options, const corosync::CorosyncSettings& corosync,
                     NodeKind kind, Checks& checks) {
  std::optional<Notice> outdated;
  // A satellite takes no commands, so it reports the results of the periodic checks.
  if (kind == NodeKind::voter) {
    const ControlReply reply = repeat_checks(options, true);
    if (reply.code != ReplyCode::done) outdated = notice::doctor_recheck_failed(reply.notices);
    for (const Notice& note : reply.notices) {
      if (note == notice::validations_continue) checks.add("readiness", CheckResult::warning, note);
    }
  }
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
    return checks.add("cluster", CheckResult::problem,
                      notice::doctor_status_unavailable(failed->notices));
  }
  const auto& status = std::get<StatusReport>(fetched);
  if (status.blocked_by) checks.add("cluster", CheckResult::problem, *status.blocked_by);
  for (const Notice& alarm : status.alarms) {
    if (has_own_check(alarm)) continue;
    checks.add("cluster", CheckResult::problem, Json::parse(alarm_json(alarm)));
  }
  for (const AcknowledgedProblem& problem : status.acknowledged) {
    for (const Notice& alarm : problem.alarms) {
      if (has_own_check(alarm)) continue;
      checks.add("cluster", CheckResult::warning, Json::parse(alarm_json(alarm)));
    }
  }
  if (!status.synced) return examine_configuration(options, status, corosync, checks);
  examine_downtime(status.vms, checks);
  examine_readiness(status.vms, outdated, checks);
  examine_configuration(options, status, corosync, checks);
  for (const NodeReport& node : status.nodes) examine_node(node, !status.mirrors.empty(), checks);
  if (const auto& reserve = status.reserve; reserve && reserve->checking) {
    checks.add("cluster", CheckResult::warning, *reserve->checking);
  } else if (reserve && !reserve->ok) {
    const auto warn = [&](const LimitReport& limit) {
      checks.add(
          "cluster", CheckResult::warning,
          notice::doctor_reserve_insufficient(names_of(limit.cause).code, render(limit.reason)));
    };
    if (reserve->tolerated < reserve->required) warn(reserve->limit);
    for (const ReserveReport::Domain& domain : reserve->domains) {
      if (domain.limit) warn(*domain.limit);
    }
  }
  if (status.reserve && !status.reserve->power_loss.empty()) {
    checks.add("fencing", CheckResult::warning,
               notice::doctor_power_loss(status.reserve->power_loss));
  }
  examine_waiting_watchdogs(status, checks);
  if (!status.blocked_by && status.alarms.empty()) {
    checks.add("cluster", CheckResult::ok, notice::doctor_cluster_ok());
  }
}

int run_doctor(const Options& options) {
  Checks checks;
  const auto satellite = corosync::read_satellite_id();
  const NodeKind kind = satellite && !satellite.value() ? NodeKind::voter : NodeKind::satellite;
  corosync::CorosyncSettings corosync;  // on a satellite, only `self` is set
  if (!satellite) {
    checks.add("host", CheckResult::problem,
               notice::doctor_satellite_id_unreadable(satellite.error().message));
  } else if (kind == NodeKind::satellite) {
    corosync.self = *satellite.value();
    examine_beacon(checks);
  } else {
    corosync = examine_corosync(checks);
  }
  examine_host(checks);
  check_key_replacement(checks);
  examine_libvirt_port(checks);
  examine_test_guest(options, checks);
  examine_cluster(options, corosync, kind, checks);
  if (options.json) {
    print_json(checks.json());
  } else {
    print_text(checks.text(options.terminal, options.verbose));
  }
  return checks.has_problem() ? exit_code(ReplyCode::rejected) : 0;
}

}  // namespace

Commands doctor_commands() {
  return {{"doctor",
           "Check this node and the cluster for problems that would prevent a failover",
           {},
           run_doctor}};
}

}  // namespace clusterd::ctl
