#include "resource-agents/libvirt/inventory/observe.h"

#include <fmt/core.h>
#include <unistd.h>

#include <cstdlib>
#include <memory>
#include <thread>

#include "clusterd/base/text.h"
#include "clusterd/domain/pair_domain.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/qemu_users.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"
#include "resource-agents/libvirt/inventory/helper_domains.h"
#include "resource-agents/libvirt/inventory/host_capabilities.h"
#include "resource-agents/libvirt/inventory/host_margin.h"
#include "resource-agents/libvirt/inventory/observe_devices.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd::libvirt {
namespace {

constexpr std::uint64_t kKibibyte = 1024;
// A QEMU that has just died may take a moment to leave the process table.
constexpr int kProcessTries = 4;
constexpr std::chrono::milliseconds kProcessPause{100};

// Returns nullopt if the domain is not active, or has just been removed.
Result<std::optional<DomainDetails>> describe_active(Session& session, const AgentCache& agents,
                                                     virDomainPtr domain) {
  using Reply = Result<std::optional<DomainDetails>>;
  const VmId vm = id_of(domain);
  // Read before the state. Otherwise a migration that completes between the two reads would show as
  // an active domain without a migration, as if it had been aborted.
  const auto migrates = migrates_externally(virDomainGetName(domain));
  if (!migrates) return migrates.error();
  int state = 0;
  int reason = 0;
  const int returned = session.call("virDomainGetState",
                                    [&] { return read_lasting_state(domain, &state, &reason); });
  if (returned < 0) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return Reply(std::nullopt);
    return last_error("cannot read the state of domain " + vm.str());
  }
  const auto known = domain_state(state, reason);
  if (!known) {
    return Error{
        fmt::format("libvirt reports the unknown state {} for domain {}", state, vm.str())};
  }
  if (*known == DomainState::absent) return Reply(std::nullopt);
  auto devices = active_devices(session, domain);
  if (!devices) return devices.error();
  if (!devices.value()) return Reply(std::nullopt);
  const Text xml(
      session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain, 0); }));
  if (!xml) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return Reply(std::nullopt);
    return last_error("cannot read the XML of domain " + vm.str());
  }
  // The hook records the user too, but has not seen a domain that is older than its installation.
  if (const auto user = qemu_user_of(xml.get()); user && *user != 0) {
    const Status recorded = HookRecords(session.state_dir()).add_qemu_user(*user);
    if (!recorded) return recorded.error();
  }
  const auto pair = domain::read_pair_metadata(std::string(xml.get()));
  const PairRole role = !pair                ? PairRole::none
                        : pair->is_secondary ? PairRole::secondary
                                             : PairRole::primary;
  const bool is_new_primary = role == PairRole::primary && pair_role(vm) != role;
  set_pair_role(vm, role);
  if (is_new_primary)
    return describe_active(session, agents, domain);  // it may have met a checkpoint
  const DomainFacts facts = read_domain_facts(xml.get());
  DomainDetails queried;
  // The ID is cached in the handle and may be older than the state. In that case the agent's
  // recorded reply does not match, and the agent is pinged again.
  queried.domain_id = static_cast<int>(virDomainGetID(domain));
  queried.agent_connected = facts.agent_connected;
  queried.observation = {
      vm, *known, agents.has_replied(vm, queried.domain_id), facts.started_by, {}};
  if (*known == DomainState::crashed) {
    // The restart of a crashed guest would cut the dump short. An event follows at its end.
    const bool by_watchdog = state == VIR_DOMAIN_PAUSED && reason == VIR_DOMAIN_PAUSED_WATCHDOG;
    if (dumps_core_after(by_watchdog ? GuestFailure::watchdog : GuestFailure::panic, xml.get())) {
      queried.observation.state = DomainState::paused;
    }
  }
  if (migrates.value()) queried.observation.external = ExternalMigration::in_progress;
  queried.xml = xml.get();
  // A secondary runs, but is not active: its output is discarded, and it writes only its copy (F3).
  if (pair && pair->is_secondary) {
    queried.observation.state = DomainState::paused_incoming;
    queried.agent_connected = false;
    return Reply(queried);
  }
  // Without an ID, the domain has just stopped, and libvirt may have described an older definition.
  if (queried.xml.find(" id='") < queried.xml.find('>')) {
    queried.observation.machine = facts.machine;
    queried.observation.core_flag = facts.core_flag;
    queried.observation.devices = std::move(devices).value();
    // The details of the memory identify the QEMU process, so that the engine notices every revert.
    RunningDevices& found = queried.observation.devices->devices;
    if (found.contains(kMemoryKey)) {
      found.at(kMemoryKey).signature.details["domain_id"] = std::to_string(queried.domain_id);
    }
  }
  return Reply(queried);
}

// After a failed `virsh snapshot-revert`, libvirt keeps the inactive transient domain, and rejects
// every start of the VM as "already being started". Only a persistent domain can be removed. A
// failure must not delay the VM's recovery; it shows as that error, or as a stray definition.
void remove_failed_revert(Session& session, virDomainPtr domain) {
  int state = 0;
  int reason = 0;
  if (virDomainIsPersistent(domain) != 0 || virDomainGetState(domain, &state, &reason, 0) < 0)
    return;
  if (state != VIR_DOMAIN_SHUTOFF || reason != VIR_DOMAIN_SHUTOFF_FAILED) return;
  Protection protection(session.state_dir());
  if (!protection.load() || !protection.contains(id_of(domain))) return;
  const Text xml(virDomainGetXMLDesc(domain, VIR_DOMAIN_XML_INACTIVE));
  const auto define = [&] { return virDomainDefineXML(session.connection(), xml.get()); };
  const Domain defined(xml ? session.call("virDomainDefineXML", define) : nullptr);
  if (!defined) return;
  constexpr unsigned kFlags = VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA |
                              VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA |
                              VIR_DOMAIN_UNDEFINE_KEEP_NVRAM | VIR_DOMAIN_UNDEFINE_KEEP_TPM;
  session.call("virDomainUndefineFlags",
               [&] { return virDomainUndefineFlags(defined.get(), kFlags); });
}

void mark_departed(DomainObservation& observation, DepartureKind kind) {
  observation.external = ExternalMigration::departed;
  observation.saved = kind != DepartureKind::migration;
}

// The state of a VM that has no active domain: `unknown` if a process has its UUID, else `absent`.
Result<DomainDetails> without_domain(Session& session, VmId vm) {
  DomainDetails queried;
  queried.observation.vm = vm;
  for (int tries = 1;; ++tries) {
    const auto processes = qemu_processes(session);
    if (processes && !processes.value().contains(vm)) break;
    if (tries == kProcessTries) {
      if (!processes) return processes.error();
      queried.observation.state = DomainState::unknown;
      queried.process = processes.value().at(vm);
      break;
    }
    std::this_thread::sleep_for(kProcessPause);
  }
  const auto departures = DepartureRecords(session.state_dir(), session.run_dir()).all();
  if (!departures) return departures.error();
  if (departures.value().contains(vm)) {
    mark_departed(queried.observation, departures.value().at(vm));
  }
  if (queried.observation.state != DomainState::absent) return queried;
  const auto shutdowns = GuestShutdowns(session.run_dir()).all();
  if (!shutdowns) return shutdowns.error();
  if (shutdowns.value().contains(vm)) queried.observation.cause = StopCause::guest_shutdown;
  auto saved = saved_devices(session.state_dir(), vm);
  if (!saved) return saved.error();
  queried.observation.devices = std::move(saved).value();
  return queried;
}

// Reads the machine types and CPU facts. A failure to list the CPU models only sets `note`, because
// unknown models do not exclude any VM from the node.
Status read_capabilities_of(Session& session, const std::string& virt_type, HostFacts& facts,
                            std::string& note) {
  if (session.capabilities()) {
    facts = *session.capabilities();
    return ok_status();
  }
  facts.virt_type = virt_type;
  const auto host = session.capabilities_xml();
  if (!host) return host.error();
  read_capabilities(host.value(), facts);
  // It fails on a host without an emulator for its own architecture. The version is then unknown.
  unsigned long version = 0;
  session.count("virConnectGetVersion");
  if (virConnectGetVersion(session.connection(), &version) == 0) {
    facts.qemu_version = static_cast<std::uint32_t>(version);
  }
  session.count("virConnectGetLibVersion");
  if (virConnectGetLibVersion(session.connection(), &version) == 0) {
    facts.libvirt_version = static_cast<std::uint32_t>(version);
  }
  const Text domains(session.call("virConnectGetDomainCapabilities", [&] {
    return virConnectGetDomainCapabilities(session.connection(), nullptr, nullptr, nullptr,
                                           virt_type.c_str(), 0);
  }));
  if (!domains) {
    note = last_error("Cannot read the CPU models for " + virt_type + " domains").message;
    return ok_status();
  }
  read_domain_capabilities(domains.get(), facts);
  if (const std::string query = base_model_query(domains.get()); !query.empty()) {
    const Text base(session.call("virConnectBaselineCPU", [&] {
      const char* cpu = query.c_str();
      return virConnectBaselineCPU(session.connection(), &cpu, 1,
                                   VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES);
    }));
    if (!base) {
      note = last_error("Cannot read the features of CPU model " + facts.cpu_model).message;
      return ok_status();
    }
    facts.cpu_feature_names = host_model_features(domains.get(), base.get());
  }
  session.capabilities() = facts;
  return ok_status();
}

Status read_host(Session& session, const std::string& virt_type, HostFacts& facts,
                 std::string& note) {
  Status capabilities = read_capabilities_of(session, virt_type, facts, note);
  if (!capabilities) return capabilities;
  virNodeInfo info{};
  session.count("virNodeGetInfo");
  if (virNodeGetInfo(session.connection(), &info) < 0) {
    return last_error("cannot read the host's memory and CPU count");
  }
  facts.total.memory = static_cast<std::uint64_t>(info.memory) * kKibibyte;
  facts.total.vcpus = info.cpus;
  facts.margin = margin_of_host(facts.total.memory);
  return ok_status();
}

// Adds the VMs that have a QEMU process but no libvirt domain. Such a VM may be running, so it must
// not be reported as absent. Only an operator can end the process.
Status add_orphans(Session& session, const AgentCache& agents, const std::set<VmId>& wanted,
                   std::map<VmId, DomainDetails>& details, std::string& problem) {
  const auto processes = qemu_processes(session);
  if (!processes) return processes.error();
  for (const auto& [vm, pid] : processes.value()) {
    if (wanted.count(vm) == 0 || details.count(vm) != 0) continue;
    // The domain may have started or stopped since the listing, so query it again.
    const auto again = query_vm(session, agents, vm);
    if (again && again.value().observation.state == DomainState::absent) continue;
    if (again) {
      details[vm] = again.value();
      continue;
    }
    DomainDetails orphan;
    orphan.observation = {vm, DomainState::unknown, false, std::nullopt};
    details[vm] = orphan;
    add_to_list(problem, again.error().message, "; ");
  }
  return ok_status();
}

// Queries the absent VMs for which the hook has left saved devices or a revert permit.
Status add_ended_runs(Session& session, const AgentCache& agents, const std::set<VmId>& wanted,
                      std::map<VmId, DomainDetails>& details) {
  for (const auto& vms :
       {SavedDomains(session.state_dir()).all(), RevertPermits(session.run_dir()).all()}) {
    if (!vms) return vms.error();
    for (const VmId& vm : vms.value()) {
      if (!wanted.contains(vm) || details.contains(vm)) continue;
      const auto queried = observe_vm(session, agents, vm);
      if (!queried) return queried.error();
      details[vm] = queried.value();
    }
  }
  return ok_status();
}

// Ignores errors, because an undeclared domain must not make the listing fail.
void add_undeclared(Session& session, const AgentCache& agents, virDomainPtr domain,
                    HostFacts& facts) {
  if (facts.undeclared.size() >= kUndeclaredLimit) return;
  if (is_helper_domain(id_of(domain), virDomainGetName(domain))) return;
  const auto queried = describe_active(session, agents, domain);
  if (queried && queried.value()) {
    facts.undeclared[id_of(domain)] = read_undeclared_domain(queried.value()->xml);
  }
}

// If a domain stops during a block job, as for a snapshot revert, libvirt can save even a transient
// domain as a persistent definition, and loads that at its own next start. Returns whether `domain`
// was such a copy of one of the cluster's runs, and is now undefined. One with snapshots stays.
bool remove_saved_run(Session& session, virDomainPtr domain) {
  if (virDomainIsActive(domain) != 0) return false;
  const Text xml(virDomainGetXMLDesc(domain, VIR_DOMAIN_XML_INACTIVE));
  if (!xml || !read_domain_facts(xml.get()).started_by) return false;
  constexpr unsigned kFlags = VIR_DOMAIN_UNDEFINE_KEEP_NVRAM | VIR_DOMAIN_UNDEFINE_KEEP_TPM;
  return session.call("virDomainUndefineFlags",
                      [&] { return virDomainUndefineFlags(domain, kFlags); }) == 0;
}

Status fill_listing(Session& session, const AgentCache& agents, const ListRequest& request,
                    Listing& listing) {
  const std::set<VmId>& known = request.query.known;
  std::set<VmId> wanted = known;
  wanted.insert(request.protected_vms.begin(), request.protected_vms.end());
  HostFacts& facts = listing.reply.facts;
  Status host = read_host(session, request.virt_type, facts, listing.note);
  if (!host) return host;
  const auto domains = all_domains(session);
  if (!domains) return domains.error();
  std::map<VmId, DomainDetails> details;
  for (const Domain& domain : domains.value()) {
    const VmId vm = id_of(domain.get());
    if (known.count(vm) == 0) add_undeclared(session, agents, domain.get(), facts);
    if (wanted.count(vm) == 0) continue;
    const auto queried = describe_active(session, agents, domain.get());
    if (!queried) return queried.error();
    if (queried.value()) {
      details[vm] = *queried.value();
      details[vm].xml.clear();  // thousands of domains would need megabytes
    }
  }
  const auto persistent = all_domains(session, VIR_CONNECT_LIST_DOMAINS_PERSISTENT);
  if (!persistent) return persistent.error();
  for (const Domain& domain : persistent.value()) {
    const std::string name = virDomainGetName(domain.get());
    const VmId vm = id_of(domain.get());
    if (request.protected_vms.contains(vm) && remove_saved_run(session, domain.get())) {
      add_to_list(listing.note, "Removed the definition of an earlier run of " + name, "; ");
    } else {
      listing.reply.defined[name] = vm;
    }
  }
  Status orphans = add_orphans(session, agents, wanted, details, facts.problem);
  if (!orphans) return orphans;
  Status ended = add_ended_runs(session, agents, wanted, details);
  if (!ended) return ended;
  // Read after the domains: the hook writes a record before libvirt removes the domain.
  const auto departures = DepartureRecords(session.state_dir(), session.run_dir()).all();
  if (!departures) return departures.error();
  for (const auto& [vm, kind] : departures.value()) {
    if (!wanted.contains(vm)) continue;
    DomainObservation& observation = details[vm].observation;  // absent, if it is new
    if (observation.state != DomainState::absent && observation.state != DomainState::unknown) {
      continue;
    }
    observation.vm = vm;
    mark_departed(observation, kind);
  }
  const auto shutdowns = GuestShutdowns(session.run_dir()).all();
  if (!shutdowns) return shutdowns.error();
  for (const VmId& vm : shutdowns.value()) {
    if (!wanted.contains(vm)) continue;
    DomainObservation& observation = details[vm].observation;
    observation.vm = vm;
    if (observation.state == DomainState::absent) observation.cause = StopCause::guest_shutdown;
  }
  for (const auto& [vm, queried] : details) {
    listing.reply.domains.push_back(queried.observation);
    listing.details.push_back(queried);
  }
  return ok_status();
}

}  // namespace

Result<std::map<VmId, pid_t>> qemu_processes(Session& session) {
  const auto capabilities = session.capabilities_xml();
  if (!capabilities) return capabilities.error();
  QemuUsers users = default_qemu_users(capabilities.value());
  const auto recorded = HookRecords(session.state_dir()).qemu_users();
  if (!recorded) return recorded.error();
  if (users) users->insert(recorded.value().begin(), recorded.value().end());
  return processes_by_uuid(users);
}

std::optional<DomainState> domain_state(int state, int reason) {
  switch (static_cast<virDomainState>(state)) {
    case VIR_DOMAIN_NOSTATE:
      return std::nullopt;
    case VIR_DOMAIN_RUNNING:
    case VIR_DOMAIN_BLOCKED:
      return DomainState::running;
    case VIR_DOMAIN_PAUSED:
      if (reason == VIR_DOMAIN_PAUSED_IOERROR) return DomainState::paused_io_error;
      if (reason == VIR_DOMAIN_PAUSED_MIGRATION || reason == VIR_DOMAIN_PAUSED_STARTING_UP) {
        return DomainState::paused_incoming;
      }
      if (reason == VIR_DOMAIN_PAUSED_CRASHED || reason == VIR_DOMAIN_PAUSED_WATCHDOG) {
        return DomainState::crashed;
      }
      return DomainState::paused;
    case VIR_DOMAIN_SHUTDOWN:
      return DomainState::shutting_down;
    case VIR_DOMAIN_SHUTOFF:
      return DomainState::absent;
    case VIR_DOMAIN_CRASHED:
      return DomainState::crashed;
    case VIR_DOMAIN_PMSUSPENDED:
      return DomainState::paused;
  }
  return std::nullopt;
}

Result<DomainDetails> observe_vm(Session& session, const AgentCache& agents, VmId vm) {
  const Domain domain = find_domain(session, vm);
  if (!domain && last_error_code() != VIR_ERR_NO_DOMAIN) {
    return last_error("cannot look up domain " + vm.str());
  }
  if (domain) {
    const auto described = describe_active(session, agents, domain.get());
    if (!described) return described.error();
    if (described.value()) return *described.value();
    remove_failed_revert(session, domain.get());
  }
  // A start that has used the permit by now is in libvirt's list, where the next query finds it.
  const RevertPermits reverts(session.run_dir());
  const auto permitted = reverts.all();
  if (!permitted) return permitted.error();
  if (!permitted.value().contains(vm)) return without_domain(session, vm);
  const Status revoked = reverts.remove(vm);
  return revoked ? observe_vm(session, agents, vm) : revoked.error();
}

Result<DomainDetails> query_vm(Session& session, const AgentCache& agents, VmId vm) {
  auto queried = observe_vm(session, agents, vm);
  if (!queried || queried.value().observation.state != DomainState::unknown) return queried;
  return Error{fmt::format("process {} has the UUID {}, but libvirt has no such active domain",
                           queried.value().process, vm.str())};
}

VmOperationEnded with_hook_records(const Session& session, VmOperationEnded ended) {
  if (ended.outcome == Outcome::unknown || ended.state != DomainState::absent) return ended;
  const auto departures = DepartureRecords(session.state_dir(), session.run_dir()).all();
  auto saved = saved_devices(session.state_dir(), ended.vm);
  if (!departures || !saved) {
    ended.outcome = Outcome::unknown;
    ended.detail = (departures ? saved.error() : departures.error()).message;
    return ended;
  }
  if (departures.value().contains(ended.vm)) ended.external = ExternalMigration::departed;
  if (!ended.devices) ended.devices = std::move(saved).value();
  return ended;
}

Listing list_domains(Session& session, const AgentCache& agents, const ListRequest& request) {
  Listing listing;
  listing.reply.query_id = request.query.query_id;
  const Status filled = fill_listing(session, agents, request, listing);
  listing.reply.ok = filled.ok();
  if (!filled) listing.note = "libvirt: " + filled.error().message;
  return listing;
}

Result<std::string> definition_of(Session& session, const std::string& name) {
  const Domain domain(session.call("virDomainLookupByName", [&] {
    return virDomainLookupByName(session.connection(), name.c_str());
  }));
  if (!domain) return last_error("cannot find domain " + name);
  if (virDomainGetID(domain.get()) == static_cast<unsigned>(-1)) {
    return Error{"domain " + name + " is not running on this node"};
  }
  // The inactive XML omits the values that libvirt generated for this run.
  constexpr unsigned kFlags = VIR_DOMAIN_XML_INACTIVE | VIR_DOMAIN_XML_SECURE;
  const Text xml(session.call("virDomainGetXMLDesc",
                              [&] { return virDomainGetXMLDesc(domain.get(), kFlags); }));
  if (!xml) return last_error("cannot read the XML of domain " + name);
  return adoptable_xml(xml.get());
}

}  // namespace clusterd::libvirt
