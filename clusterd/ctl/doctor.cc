#include "clusterd/ctl/doctor.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <future>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/qdevice_status.h"
#include "clusterd/adapters/host/disk_locks.h"
#include "clusterd/adapters/host/migration_way.h"
#include "clusterd/adapters/host/sleep.h"
#include "clusterd/base/text.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/config_audit.h"
#include "clusterd/ctl/export.h"
#include "clusterd/ctl/show.h"
#include "clusterd/model/cut_off.h"
#include "clusterd/model/resolve.h"
#include "clusterd/model/watchdog.h"

namespace clusterd::ctl {
namespace {

constexpr const char* kHook = "/etc/libvirt/hooks/qemu.d/clusterd";
constexpr const char* kStateFolder = "/var/lib/clusterd";
constexpr const char* kNodeSettings = "/etc/clusterd/clusterd.yaml";
constexpr const char* kSecrets = "/etc/clusterd/secrets";

enum class Verdict { ok, warning, problem };

struct Check {
  std::string about;  // corosync, host, cluster, storage, downtime, disks, migration, fencing,
                      // programs
  Verdict verdict = Verdict::ok;
  std::string text;
};

using Checks = std::vector<Check>;

// What it found; the default if Corosync does not run.
CorosyncSettings examine_corosync(Checks& checks) {
  const auto read = read_corosync_settings();
  if (!read) {
    checks.push_back({"corosync", Verdict::problem, read.error().message});
    return {};
  }
  CorosyncSettings settings = read.value();
  if (settings.arbiter) settings.arbiter->answers = qdevice_connected();
  for (const SettingFinding& finding : judge(settings)) {
    const Verdict verdict = finding.gravity == Gravity::good   ? Verdict::ok
                            : finding.gravity == Gravity::weak ? Verdict::warning
                                                               : Verdict::problem;
    checks.push_back({"corosync", verdict, finding.text});
  }
  checks.push_back({"corosync", Verdict::ok,
                    "the shortest lease of a watchdog: " + lease_text(settings.ring_change)});
  return settings;
}

// A folder that only root should read; one that is not there is nobody's secret.
void examine_folder(const char* folder, Checks& checks) {
  struct stat found{};
  if (stat(folder, &found) != 0) return;
  if ((found.st_mode & (S_IRWXG | S_IRWXO)) == 0) return;
  checks.push_back({"host", Verdict::warning,
                    std::string(folder) + " is open to others than root: chmod 0700 " + folder});
}

// libvirtd stops accepting all clients, including clusterd, while 20 connections have not
// authenticated (max_anonymous_clients in libvirtd.conf).
void examine_libvirt_sockets(Checks& checks) {
  for (const std::string socket : {"/run/libvirt/libvirt-sock", "/run/libvirt/libvirt-sock-ro"}) {
    struct stat found{};
    if (stat(socket.c_str(), &found) != 0 || (found.st_mode & S_IWOTH) == 0) continue;
    checks.push_back({"libvirt", Verdict::warning,
                      "every local user can connect to " + socket +
                          ", and can block all starts on this node by holding connections open: "
                          "run `chmod o= " + socket + "`, and see SECURITY.md"});
  }
}

void examine_host(Checks& checks) {
  const auto say = [&](Verdict verdict, std::string text) {
    checks.push_back({"host", verdict, std::move(text)});
  };
  if (access(kHook, X_OK) == 0) {
    say(Verdict::ok, "libvirt's hook keeps VMs from being started behind the cluster's back");
  } else {
    say(Verdict::problem,
        std::string(kHook) +
            " is not installed: nothing is started here. Install the package clusterd again");
  }
  if (may_sleep()) {
    say(Verdict::problem,
        "this host can be suspended: asleep it reads off, and wakes up with its VMs. So nothing "
        "proves its death, and they start nowhere else. `systemctl mask sleep.target "
        "suspend.target hibernate.target hybrid-sleep.target suspend-then-hibernate.target`");
  } else {
    say(Verdict::ok, "this host cannot be suspended: an \"off\" of its fence device counts");
  }
  examine_folder(kStateFolder, checks);
  examine_folder(kSecrets, checks);
  examine_libvirt_sockets(checks);
}

std::string phases(const Json& downtime) {
  const auto at = [&](const char* key) {
    return seconds_text(Duration(downtime.at(key).get<std::int64_t>()));
  };
  return at("total") + ": " + at("detected") + " until the others miss it, " + at("agreed") +
         " to agree, " + at("fenced") + " to prove its death, " + at("started") + " to start";
}

// Of each node the VM that would be down longest, and every VM that may not be down so long.
void examine_downtime(const Json& vms, Checks& checks) {
  std::map<std::string, const Json*> slowest;
  for (const Json& vm : vms) {
    const auto name = vm.at("name").get<std::string>();
    const Json& foreseen = vm.at("downtime_ms");
    const Json& seen = vm.at("measured_downtime_ms");
    if (!foreseen.is_null()) {
      const Json*& worst = slowest[vm.at("node").get<std::string>()];
      if (worst == nullptr || worst->at("downtime_ms").at("total") < foreseen.at("total")) {
        worst = &vm;
      }
    }
    if (vm.at("rto_ms").is_null()) continue;
    const auto rto = vm.at("rto_ms").get<std::int64_t>();
    const std::string allowed = name + " may be down for " + seconds_text(Duration(rto)) + " (rto)";
    if (!foreseen.is_null() && foreseen.at("total").get<std::int64_t>() > rto) {
      checks.push_back({"downtime", Verdict::warning,
                        allowed + ", and would be for " + phases(foreseen)});
    }
    if (!seen.is_null() && seen.get<std::int64_t>() > rto) {
      checks.push_back({"downtime", Verdict::warning,
                        allowed + ", and was for " +
                            seconds_text(Duration(seen.get<std::int64_t>())) +
                            " in its last failover"});
    }
  }
  for (const auto& [node, vm] : slowest) {
    checks.push_back({"downtime", Verdict::ok,
                      "if " + node + " loses its power, " + vm->at("name").get<std::string>() +
                          " runs again after " + phases(vm->at("downtime_ms"))});
  }
}

// What becomes of this host and its VMs when it loses the others.
void foresee_cut_off(const Json& status, const CorosyncSettings& corosync,
                     const WatchdogSettings& watchdog, Checks& checks) {
  const Json& nodes = status.at("nodes");
  const auto here = std::find_if(nodes.begin(), nodes.end(), [&](const Json& node) {
    return node.at("id") == corosync.self.value;
  });
  if (here == nodes.end()) return;
  CutOff host{.two_node = corosync.two_node, .provable = here->at("fenceable").get<bool>()};
  const Json& dog = here->at("watchdog");
  if (!dog.is_null() && dog.at("armed").get<bool>()) host.reset = latest_reset(watchdog);
  for (const Json& vm : status.at("vms")) {
    const Json& foreseen = vm.at("downtime_ms");
    if (foreseen.is_null() || vm.at("node") != here->at("name")) continue;
    const Duration total(foreseen.at("total").get<std::int64_t>());
    host.elsewhere = std::max(host.elsewhere.value_or(total), total);
  }
  checks.push_back({"downtime", Verdict::ok, when_cut_off(host)});
}

// What one node misses on shared storage; what it has lost is an alarm.
void examine_storage(const Json& node, Checks& checks) {
  const std::string name = node.at("name").get<std::string>();
  for (const Json& storage : node.at("storages")) {
    if (!storage.at("problem").get<std::string>().empty()) continue;
    const std::string place = storage.at("name").get<std::string>();
    if (storage.at("unseen").empty()) {
      checks.push_back(
          {"storage", Verdict::ok,
           name + " writes its heartbeat on " + place + ", and sees those of the others"});
      continue;
    }
    std::string others;
    for (const Json& other : storage.at("unseen")) {
      others += (others.empty() ? "" : ", ") + other.get<std::string>();
    }
    checks.push_back(
        {"storage", Verdict::warning,
         name + " sees no heartbeat of " + others + " on " + place +
             ": is the path in cluster.storage_heartbeats the same storage on both, and "
             "does clusterd-heartbeat run?"});
  }
}

// Whether VMs can leave this host while they run: without that a drain moves nobody.
void examine_migration(const Json& status, const Configuration& config, NodeId self,
                       Checks& checks) {
  const bool wanted = std::any_of(config.vms.begin(), config.vms.end(), [&](const auto& vm) {
    return resolve(config, vm.second).migration == MigrationPolicy::live;
  });
  if (!wanted || geteuid() != 0) return;
  const MigrationTransport transport = config.cluster.migration.transport;
  std::map<std::string, std::future<std::string>> ways;
  for (const Json& node : status.at("nodes")) {
    const auto name = node.at("name").get<std::string>();
    const auto declared = config.nodes.find(name);
    if (declared == config.nodes.end() || node.at("id") == self.value) continue;
    if (node.at("state") != "online") continue;
    const std::string& address = declared->second.address;
    ways[name] =
        std::async(std::launch::async, way_problem, transport, address.empty() ? name : address);
  }
  std::map<std::string, std::string> hosts;  // by what hinders; empty: nothing
  for (auto& [name, way] : ways) add_to_list(hosts[way.get()], name);
  if (transport == MigrationTransport::tls && !ways.empty()) {
    const std::string missing = missing_certificate();
    if (!missing.empty()) hosts = {{"QEMU has no " + missing, "any host"}};
  }
  for (const auto& [problem, names] : hosts) {
    if (problem.empty()) {
      checks.push_back({"migration", Verdict::ok, "VMs can move to " + names + " while they run"});
    } else {
      checks.push_back({"migration", Verdict::warning,
                        "no VM can move to " + names + " while it runs: " + problem +
                            " (operations.md, \"What live migration needs\")"});
    }
  }
}

void examine_fence_targets(const Configuration& config, Checks& checks) {
  for (const SharedTarget& shared : resolve_shared_targets(config)) {
    checks.push_back({"fencing", Verdict::problem, finding_of(shared).message});
  }
}

void examine_programs(const Configuration& config, Checks& checks) {
  const auto loaded = load_node_settings(kNodeSettings);
  const auto* settings = std::get_if<NodeSettings>(&loaded);
  if (settings == nullptr) {
    checks.push_back({"programs", Verdict::warning,
                      "the notify program was not checked: " +
                          std::get<ConfigErrors>(loaded).front().str()});
  }
  for (std::string& message : untrusted_programs(config, settings ? settings->notify : "")) {
    checks.push_back({"programs", Verdict::problem, std::move(message)});
  }
}

void examine_cluster(const Options& options, const CorosyncSettings& corosync, Checks& checks) {
  const ControlReply reply = ask(options, GetStatus{});
  if (reply.code != ReplyCode::done) {
    checks.push_back({"cluster", Verdict::problem, reply.message});
    return;
  }
  const Json status = Json::parse(reply.json);
  const Json& cluster = status.at("cluster");
  const std::string waiting = cluster.at("waiting").get<std::string>();
  if (!waiting.empty()) checks.push_back({"cluster", Verdict::problem, "it waits: " + waiting});
  for (const Json& alarm : status.at("alarms")) {
    checks.push_back({"cluster", Verdict::problem, alarm.get<std::string>()});
  }
  examine_downtime(status.at("vms"), checks);
  const auto stored = stored_configuration(options);
  if (const auto* config = std::get_if<Configuration>(&stored)) {
    foresee_cut_off(status, corosync, config->cluster.watchdog, checks);
    for (const LockFinding& finding : judge(read_disk_locks(), *config)) {
      checks.push_back({"disks", finding.gap ? Verdict::warning : Verdict::ok, finding.text});
    }
    examine_migration(status, *config, corosync.self, checks);
    examine_fence_targets(*config, checks);
    examine_programs(*config, checks);
  } else {
    checks.push_back({"cluster", Verdict::warning,
                      "disks, migration, fence devices and programs were not checked: " +
                          std::get<ControlReply>(stored).message});
  }
  for (const Json& node : status.at("nodes")) {
    examine_storage(node, checks);
    const Json& watchdog = node.at("watchdog");
    if (watchdog.is_null() || !watchdog.at("counts").get<bool>()) continue;  // else an alarm
    const std::string unsafe = watchdog.at("problem").get<std::string>();
    if (unsafe.empty()) continue;
    checks.push_back({"cluster", Verdict::warning,
                      "allow_unsafe_watchdog: " + node.at("name").get<std::string>() +
                          " may wake up after its VMs were started elsewhere: " + unsafe});
  }
  const Json& reserve = cluster.at("reserve");
  if (!reserve.is_null() && !reserve.at("ok").get<bool>()) {
    checks.push_back(
        {"cluster", Verdict::warning,
         "the reserve does not hold, limited by " + reserve.at("limit").value("code", "") + ": " +
             reserve.at("limit").value("message", "")});
  }
  if (waiting.empty() && status.at("alarms").empty()) {
    checks.push_back(
        {"cluster", Verdict::ok, "the daemon is in a cluster that works, without alarms"});
  }
}

const char* word(Verdict verdict) {
  static constexpr const char* kWords[] = {"ok", "warning", "problem"};
  return kWords[static_cast<std::size_t>(verdict)];
}

}  // namespace

int doctor(const Options& options) {
  Checks checks;
  const CorosyncSettings corosync = examine_corosync(checks);
  examine_host(checks);
  examine_cluster(options, corosync, checks);
  Json told = Json::array();
  bool problems = false;
  for (const Check& check : checks) {
    told.push_back(
        {{"about", check.about}, {"verdict", word(check.verdict)}, {"text", check.text}});
    problems = problems || check.verdict == Verdict::problem;
  }
  const Json report{{"checks", std::move(told)}};
  const std::string text =
      options.json ? report.dump() + "\n" : show_doctor(report, options.terminal);
  std::fputs(text.c_str(), stdout);
  return problems ? static_cast<int>(ReplyCode::refused) : 0;
}

}  // namespace clusterd::ctl
