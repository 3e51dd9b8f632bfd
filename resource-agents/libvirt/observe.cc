#include "resource-agents/libvirt/observe.h"

#include <unistd.h>

#include <cstdlib>
#include <memory>
#include <thread>

#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/external_migration.h"
#include "resource-agents/libvirt/guard_files.h"
#include "resource-agents/libvirt/host_capabilities.h"
#include "resource-agents/libvirt/process_scan.h"
#include "resource-agents/libvirt/qemu_users.h"

namespace clusterd::libvirt {
namespace {

constexpr std::uint64_t kKibibyte = 1024;
// A QEMU that has just died may take a moment to leave the process table.
constexpr int kProcessTries = 4;
constexpr std::chrono::milliseconds kProcessPause{100};

struct FreeText {
  void operator()(char* text) const { std::free(text); }  // NOLINT: libvirt allocates by malloc
};
using Text = std::unique_ptr<char, FreeText>;

// An active domain, nullopt if it is not active (any more), or an error.
Result<std::optional<DomainLook>> describe(Session& session, const AgentBoard& agents,
                                           virDomainPtr domain) {
  using Answer = Result<std::optional<DomainLook>>;
  const VmId vm = id_of(domain);
  const std::string about = "domain " + vm.str();
  // Read before the state: a migration that completes in between must not appear to be aborted.
  const auto migrates = migrates_externally(virDomainGetName(domain));
  if (!migrates) return migrates.error();
  int state = 0;
  int reason = 0;
  const int told = session.call("virDomainGetState", [&] {
    return virDomainGetState(domain, &state, &reason, 0);
  });
  if (told < 0) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return Answer(std::nullopt);
    return last_error("state of " + about);
  }
  const auto known = domain_state(state, reason);
  if (!known) {
    return Error{about + ": libvirt says unknown state " + std::to_string(state)};
  }
  if (*known == DomainState::absent) return Answer(std::nullopt);
  const Text xml(
      session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain, 0); }));
  if (!xml) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return Answer(std::nullopt);
    return last_error("description of " + about);
  }
  // The hook records the user too, but has not seen a domain that is older than its installation.
  if (const auto user = qemu_user_of(xml.get()); user && *user != 0) {
    const Status recorded = HookRecords(session.state_dir()).add_qemu_user(*user);
    if (!recorded) return recorded.error();
  }
  const DomainFacts facts = read_domain_facts(xml.get());
  DomainLook look;
  // The number stands in the handle: no call. It may be older than the state; then the agent's
  // answer simply does not match and is learned again.
  look.domain_id = static_cast<int>(virDomainGetID(domain));
  look.agent_connected = facts.agent_connected;
  look.observation = {vm, *known, agents.has_answered(vm, look.domain_id), facts.started_by, {}};
  if (migrates.value()) look.observation.external = ExternalMigration::in_progress;
  look.xml = xml.get();
  return Answer(look);
}

// The processes that may be a QEMU of this host, by VM.
Result<std::map<VmId, pid_t>> qemu_processes(Session& session) {
  const auto capabilities = session.capabilities_xml();
  if (!capabilities) return capabilities.error();
  QemuUsers users = default_qemu_users(capabilities.value());
  const auto recorded = HookRecords(session.state_dir()).qemu_users();
  if (!recorded) return recorded.error();
  if (users) users->insert(recorded.value().begin(), recorded.value().end());
  return processes_by_uuid(users);
}

// The state of a VM that has no active domain: `unknown` if a process has its UUID, else `absent`.
Result<DomainLook> without_domain(Session& session, VmId vm) {
  DomainLook look;
  look.observation.vm = vm;
  for (int tries = 1;; ++tries) {
    const auto processes = qemu_processes(session);
    if (processes && !processes.value().contains(vm)) break;
    if (tries == kProcessTries) {
      if (!processes) return processes.error();
      look.observation.state = DomainState::unknown;
      look.process = processes.value().at(vm);
      break;
    }
    std::this_thread::sleep_for(kProcessPause);
  }
  const auto departures = HookRecords(session.state_dir()).departures();
  if (!departures) return departures.error();
  if (departures.value().contains(vm)) look.observation.external = ExternalMigration::departed;
  return look;
}

void add_problem(std::string& problems, const std::string& problem) {
  if (!problems.empty()) problems += "; ";
  problems += problem;
}

// What may start this HA domain behind the cluster's back; empty if nothing.
Result<std::string> persistence_of(Session& session, virDomainPtr domain) {
  const std::string about = "domain " + id_of(domain).str();
  session.count("virDomainIsPersistent");
  const int persistent = virDomainIsPersistent(domain);
  if (persistent < 0) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return std::string();
    return last_error("persistence of " + about);
  }
  if (persistent == 0) return std::string();
  std::string problem = "HA domain " + std::string(virDomainGetName(domain)) + " (" +
                        id_of(domain).str() + ") has a persistent definition";
  int autostart = 0;
  session.count("virDomainGetAutostart");
  if (virDomainGetAutostart(domain, &autostart) == 0 && autostart != 0) problem += ", autostart";
  session.count("virDomainHasManagedSaveImage");
  if (virDomainHasManagedSaveImage(domain, 0) == 1) problem += ", a managed save image";
  return problem + " on this host: `virsh undefine --managed-save --keep-nvram --keep-tpm " +
         virDomainGetName(domain) + "` there";
}

// Everything but the host's size; `note` says what of it libvirt does not tell. No reason to do
// without this host: what is not known excludes nothing.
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
  const Text domains(session.call("virConnectGetDomainCapabilities", [&] {
    return virConnectGetDomainCapabilities(session.connection(), nullptr, nullptr, nullptr,
                                           virt_type.c_str(), 0);
  }));
  if (!domains) {
    note = last_error("the CPU models of this host for " + virt_type + " domains are not known")
               .message;
    return ok_status();
  }
  read_domain_capabilities(domains.get(), facts);
  session.capabilities() = facts;
  return ok_status();
}

Status read_host(Session& session, const std::string& virt_type, HostFacts& facts,
                 std::string& note) {
  Status capabilities = read_capabilities_of(session, virt_type, facts, note);
  if (!capabilities) return capabilities;
  virNodeInfo info{};
  session.count("virNodeGetInfo");
  if (virNodeGetInfo(session.connection(), &info) < 0) return last_error("read the host's size");
  facts.total.memory = static_cast<std::uint64_t>(info.memory) * kKibibyte;
  facts.total.vcpus = info.cpus;
  return ok_status();
}

using Domains = std::vector<Domain>;

Result<Domains> all_domains(Session& session) {
  virDomainPtr* raw = nullptr;
  const int count = session.call("virConnectListAllDomains", [&] {
    return virConnectListAllDomains(session.connection(), &raw, 0);
  });
  if (count < 0) return last_error("list domains");
  Domains domains;
  for (int i = 0; i < count; ++i) domains.emplace_back(raw[i]);
  std::free(raw);  // NOLINT: libvirt allocates by malloc
  return Result<Domains>(std::move(domains));
}

// Adds a VM whose process lives without libvirt knowing it: it may be active and must not pass
// for absent, and nobody but the operator can end it.
Status add_orphans(Session& session, const AgentBoard& agents, const std::set<VmId>& wanted,
                   std::map<VmId, DomainLook>& looks, std::string& problem) {
  const auto processes = qemu_processes(session);
  if (!processes) return processes.error();
  for (const auto& [vm, pid] : processes.value()) {
    if (wanted.count(vm) == 0 || looks.count(vm) != 0) continue;
    // It may have been started since the list, or be on its way out: look once more.
    const auto again = look_at(session, agents, vm);
    if (again && again.value().observation.state == DomainState::absent) continue;
    if (again) {
      looks[vm] = again.value();
      continue;
    }
    DomainLook orphan;
    orphan.observation = {vm, DomainState::unknown, false, std::nullopt};
    looks[vm] = orphan;
    add_problem(problem, again.error().message);
  }
  return ok_status();
}

// What it cannot tell of a domain that is nobody's hinders nobody.
void note_undeclared(Session& session, const AgentBoard& agents, virDomainPtr domain,
                     HostFacts& facts) {
  if (facts.undeclared.size() >= kUndeclaredLimit) return;
  const auto look = describe(session, agents, domain);
  if (look && look.value()) {
    facts.undeclared[id_of(domain)] = read_undeclared_domain(look.value()->xml);
  }
}

Status fill_listing(Session& session, const AgentBoard& agents, const ListRequest& request,
                    Listing& listing) {
  const std::set<VmId>& known = request.order.known;
  std::set<VmId> wanted = known;
  wanted.insert(request.protected_vms.begin(), request.protected_vms.end());
  HostFacts& facts = listing.answer.facts;
  Status host = read_host(session, request.virt_type, facts, listing.note);
  if (!host) return host;
  const auto domains = all_domains(session);
  if (!domains) return domains.error();
  std::map<VmId, DomainLook> looks;
  std::map<VmId, std::string> persistent;
  for (const Domain& domain : domains.value()) {
    const VmId vm = id_of(domain.get());
    if (known.count(vm) == 0) note_undeclared(session, agents, domain.get(), facts);
    if (wanted.count(vm) == 0) continue;
    const auto look = describe(session, agents, domain.get());
    if (!look) return look.error();
    if (look.value()) {
      looks[vm] = *look.value();
      looks[vm].xml.clear();  // of thousands it would be megabytes
    }
    const auto problem = persistence_of(session, domain.get());
    if (!problem) return problem.error();
    if (!problem.value().empty()) persistent[vm] = problem.value();
  }
  for (const auto& [vm, problem] : persistent) add_problem(facts.problem, problem);
  Status orphans = add_orphans(session, agents, wanted, looks, facts.problem);
  if (!orphans) return orphans;
  // Read after the domains: the hook writes a record before libvirt removes the domain.
  const auto departures = HookRecords(session.state_dir()).departures();
  if (!departures) return departures.error();
  for (const VmId& vm : departures.value()) {
    if (!wanted.contains(vm)) continue;
    DomainObservation& observation = looks[vm].observation;  // absent, if it is new
    if (observation.state != DomainState::absent && observation.state != DomainState::unknown) {
      continue;
    }
    observation.vm = vm;
    observation.external = ExternalMigration::departed;
  }
  for (const auto& [vm, look] : looks) {
    listing.answer.domains.push_back(look.observation);
    listing.looks.push_back(look);
  }
  return ok_status();
}

}  // namespace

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

Result<DomainLook> observe_vm(Session& session, const AgentBoard& agents, VmId vm) {
  const Domain domain(session.call("virDomainLookupByUUID", [&] {
    return virDomainLookupByUUID(session.connection(), vm.uuid.bytes.data());
  }));
  if (!domain && last_error_code() != VIR_ERR_NO_DOMAIN) return last_error("look up " + vm.str());
  if (domain) {
    const auto described = describe(session, agents, domain.get());
    if (!described) return described.error();
    if (described.value()) return *described.value();
  }
  return without_domain(session, vm);
}

Result<DomainLook> look_at(Session& session, const AgentBoard& agents, VmId vm) {
  auto look = observe_vm(session, agents, vm);
  if (!look || look.value().observation.state != DomainState::unknown) return look;
  return Error{"libvirt knows no active domain " + vm.str() + ", but process " +
               std::to_string(look.value().process) + " carries its UUID"};
}

VmOperationEnded with_departure(const Session& session, VmOperationEnded ended) {
  if (ended.outcome == Outcome::unknown || ended.state != DomainState::absent) return ended;
  const auto departures = HookRecords(session.state_dir()).departures();
  if (!departures) {
    ended.outcome = Outcome::unknown;
    ended.detail = departures.error().message;
  } else if (departures.value().contains(ended.vm)) {
    ended.external = ExternalMigration::departed;
  }
  return ended;
}

Listing list_domains(Session& session, const AgentBoard& agents, const ListRequest& request) {
  Listing listing;
  listing.answer.look = request.order.look;
  const Status filled = fill_listing(session, agents, request, listing);
  listing.answer.ok = filled.ok();
  if (!filled) listing.note = listing.answer.facts.problem = "libvirt: " + filled.error().message;
  return listing;
}

void check_hook(const std::string& hook, HostFacts& facts) {
  if (::access(hook.c_str(), X_OK) == 0) return;
  facts.problem = "libvirt's hook " + hook + " is not installed, so nothing would keep a VM " +
                  "from being started by hand: install the package clusterd again" +
                  (facts.problem.empty() ? "" : "; " + facts.problem);
}

Result<std::string> definition_of(Session& session, const std::string& name) {
  const Domain domain(session.call("virDomainLookupByName", [&] {
    return virDomainLookupByName(session.connection(), name.c_str());
  }));
  if (!domain) return last_error("look up " + name);
  if (virDomainGetID(domain.get()) == static_cast<unsigned>(-1)) {
    return Error{name + " does not run here"};
  }
  // Inactive: without what libvirt made up for this run alone.
  constexpr unsigned kFlags = VIR_DOMAIN_XML_INACTIVE | VIR_DOMAIN_XML_SECURE;
  const Text xml(session.call("virDomainGetXMLDesc", [&] {
    return virDomainGetXMLDesc(domain.get(), kFlags);
  }));
  if (!xml) return last_error("description of " + name);
  return std::string(xml.get());
}

}  // namespace clusterd::libvirt
