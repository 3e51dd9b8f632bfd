// The part of LibvirtHypervisor that reports whether libvirt is usable.
//
// A libvirtd that has reached its limit of clients still serves the event connection. Every start
// needs a new connection, however, so only an attempt to open one shows that a start would work.
//
// A start also needs one of libvirtd's ordinary workers, and the write lock of its list of domains.
// Every lookup of a domain holds the read lock while it waits for that domain's own lock. One
// domain that stays locked therefore prevents all starts, although new connections succeed.
#include <fmt/core.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "clusterd/model/config/libvirt_uri.h"
#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kConnectionCheckTimeout{10000};
constexpr Duration kBlockedLookup{2000};  // a lookup normally takes less than a millisecond
constexpr Duration kBlockerSearchTimeout{3000};

// Makes a call that needs an ordinary worker and the lock of every domain, but no reply from any
// QEMU. The filter keeps the reply small. Returns false if the connection was lost; an error in the
// reply also shows that libvirt works.
bool access_all_domains(Session& session) {
  virDomainStatsRecordPtr* records = nullptr;
  const int count = virConnectGetAllDomainStats(session.connection(), VIR_DOMAIN_STATS_STATE,
                                                &records, VIR_CONNECT_GET_ALL_DOMAINS_STATS_PAUSED);
  if (count >= 0) virDomainStatsRecordListFree(records);
  return count >= 0 || virConnectIsAlive(session.connection()) == 1;
}

bool lists_domain(const std::vector<RecordedDomain>& domains, VmId vm) {
  return std::ranges::count(domains, vm, &RecordedDomain::vm) != 0;
}

HypervisorConnection blocked_by_domain(const RecordedDomain& domain, bool by_guest) {
  return {false, fmt::format("the domain {} blocks it", domain.name),
          BlockingDomain{domain.vm, by_guest}};
}

}  // namespace

void LibvirtHypervisor::Core::set_event_connection(const HypervisorConnection& state) {
  const std::lock_guard lock(connection_mutex);
  receives_events = state.up;
  outbox.post(state.up && refusal ? *refusal : state);
}

void LibvirtHypervisor::Core::set_refusal(const std::optional<std::string>& cause) {
  const std::lock_guard lock(connection_mutex);
  if (refusal.has_value() == cause.has_value()) return;
  refusal.reset();
  blocking_qemu.reset();
  floods = {};
  if (cause) refusal = HypervisorConnection{false, *cause};
  // An event connection that hangs while it opens has reported nothing, so a failure always counts.
  if (cause || receives_events) outbox.post(HypervisorConnection{!cause, cause.value_or("")});
}

void LibvirtHypervisor::Core::check_connections(Clock::time_point due) {
  const auto core = shared_from_this();
  // A failed check has lasted until its deadline. The next one follows at once, so that the node is
  // usable as soon as libvirt is.
  const auto fail = [core](const std::string& cause) {
    core->set_refusal(cause);
    core->search_blocker(cause);
    core->check_connections(Clock::now());
  };
  pool.call_at(due, [core, fail] {
    const auto deadline = Clock::now() + kConnectionCheckTimeout;
    const auto run = [core, fail, deadline](Session&, Ticket& ticket) {
      CallCounter uncounted;  // the metrics count only the work for VMs
      Session session(core->options.uri, uncounted);
      const Status opened = session.ensure(deadline);
      const bool replied = opened && access_all_domains(session);
      if (!ticket.claim()) return;
      if (!opened) return fail(opened.error().message);
      // libvirt is restarting, which the event connection reports.
      if (!replied) return core->check_connections(Clock::now() + Duration(1000));
      core->set_refusal(std::nullopt);
      // The engine responds to a changed definition with a listing, which checks the hook and reads
      // the machine types.
      const Digest installed = installed_software();
      if (core->software.exchange(installed) != installed || core->hook.is_due()) {
        core->outbox.post(DomainChanged{VmId{}, StopCause::none, true});
      }
      core->check_connections(Clock::now() + kConnectionCheckInterval);
    };
    core->pool.submit({WorkKind::connection_check, std::nullopt, deadline, run, [fail] {
                         fail("the libvirt daemon accepts no new connection or request");
                       }});
  });
}

bool LibvirtHypervisor::Core::has_libvirt() const {
  return options.uri != kNoLibvirt;
}

Status LibvirtHypervisor::Core::verify_absence() {
  const auto fail = [](const std::string& cause) {
    return Error{"clusterd.yaml has `libvirt_uri: none`, but " + cause};
  };
  for (const char* socket : {"/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"}) {
    if (::access(socket, F_OK) == 0) return fail(fmt::format("{} exists", socket));
  }
  // Guests outlive the removal of libvirt. These are QEMU's users on Debian and on Red Hat.
  std::set<uid_t> users;
  for (const char* name : {"libvirt-qemu", "qemu"}) {
    passwd entry{};
    passwd* found = nullptr;
    std::array<char, 4096> buffer{};
    ::getpwnam_r(name, &entry, buffer.data(), buffer.size(), &found);
    if (found != nullptr) users.insert(entry.pw_uid);
  }
  const auto guests = processes_by_uuid(users);
  if (!guests) return fail(guests.error().message);
  if (guests.value().empty()) return ok_status();
  return fail(fmt::format("the process {} runs a VM", guests.value().begin()->second));
}

void LibvirtHypervisor::Core::watch_absence(Clock::time_point due,
                                            const std::optional<std::string>& last) {
  const auto core = shared_from_this();
  const auto report = [core, last](const std::string& problem) {
    if (problem != last) core->set_event_connection({problem.empty(), problem});
    core->watch_absence(Clock::now() + kConnectionCheckInterval, problem);
  };
  pool.call_at(due, [core, report] {
    core->pool.submit({WorkKind::connection_check, std::nullopt,
                       Clock::now() + kConnectionCheckTimeout,
                       [report](Session&, Ticket& ticket) {
                         const Status absent = verify_absence();
                         if (ticket.claim()) report(absent ? "" : absent.error().message);
                       },
                       [report] { report("the search for QEMU processes has timed out"); }});
  });
}

// Guests are found without a call, because together they can occupy all of libvirt's workers.
void LibvirtHypervisor::Core::search_blocker(const std::string& cause) {
  const auto daemon = killer.pid();
  if (!daemon || options.uri != "qemu:///system") return;  // the status files are another's
  const auto core = shared_from_this();
  const auto search = [core, cause, daemon](Session&, Ticket& ticket) {
    const auto domains = recorded_domains();  // look_up_domains() logs a failure
    const auto found = domains ? find_agent_floods(*daemon, domains.value()) : AgentFloods{};
    if (!ticket.claim()) return;
    std::unique_lock lock(core->connection_mutex);
    core->floods = found;
    lock.unlock();
    if (found.certain.empty()) return core->search_by_lookups(cause);
    const RecordedDomain& domain = found.certain.front();
    core->set_blocker(blocked_by_domain(domain, true), open_qemu(domain));
  };
  pool.submit({WorkKind::flood_search, std::nullopt, Clock::now() + kConnectionCheckTimeout, search,
               [core, cause] { core->search_by_lookups(cause); }});
}

// The lane keeps a later search waiting while an earlier one is blocked, so the second thread stays
// free for the confirmation.
void LibvirtHypervisor::Core::search_by_lookups(const std::string& cause) {
  const auto core = shared_from_this();
  const auto none = [core, cause] { core->set_blocker({false, cause}, std::nullopt); };
  const auto confirm = [core, cause, none] {
    const auto until = Clock::now() + kBlockerSearchTimeout;
    core->pool.submit({WorkKind::blocker_search, std::nullopt, until,
                       [core, cause, until](Session& session, Ticket& ticket) {
                         core->confirm_blocker(session, cause, until);
                         (void)ticket.claim();
                       },
                       none});
  };
  const auto deadline = Clock::now() + kBlockerSearchTimeout;
  pool.submit({WorkKind::blocker_search, VmId{}, deadline,
               [core, deadline, none](Session& session, Ticket& ticket) {
                 core->look_up_domains(session, deadline);
                 if (ticket.claim()) none();
               },
               confirm});
}

void LibvirtHypervisor::Core::look_up_domains(Session& session, Clock::time_point deadline) {
  const auto set_lookup = [this](std::optional<Lookup> call) {
    const std::lock_guard lock(connection_mutex);
    lookup = std::move(call);
  };
  const auto domains = recorded_domains();
  if (!domains) return log("Cannot search for a blocked domain: " + domains.error().message);
  if (!session.ensure(deadline)) return;
  for (const RecordedDomain& domain : domains.value()) {
    set_lookup(Lookup{domain, Clock::now()});
    (void)find_domain(session, domain.vm);
  }
  set_lookup(std::nullopt);
}

// A lookup also blocks if libvirt has no free worker. Its domain is the cause only if the lookup of
// a domain that does not exist returns meanwhile.
void LibvirtHypervisor::Core::confirm_blocker(Session& session, const std::string& cause,
                                              Clock::time_point deadline) {
  const auto begun = Clock::now();
  const bool others_work = session.ensure(deadline) && !find_domain(session, VmId{}) &&
                           last_error_code() == VIR_ERR_NO_DOMAIN && Clock::now() < deadline;
  std::unique_lock lock(connection_mutex);
  const std::optional<Lookup> blocked = lookup;
  const bool by_guest = blocked && lists_domain(floods.possible, blocked->domain.vm);
  lock.unlock();
  const auto daemon = killer.pid();
  if (!others_work || !daemon || !blocked || begun - blocked->since < kBlockedLookup) {
    return set_blocker({false, cause}, std::nullopt);
  }
  const RecordedDomain& domain = blocked->domain;
  if (!by_guest && (waits_for_storage(*daemon) || is_exiting(domain.pid))) {
    return set_blocker(
        {false, fmt::format("it waits for the storage or the exit of the domain {}", domain.name)},
        std::nullopt);
  }
  set_blocker(blocked_by_domain(domain, by_guest), open_qemu(domain));
}

void LibvirtHypervisor::Core::set_blocker(HypervisorConnection state,
                                          std::optional<ProcessHandle> qemu) {
  const std::lock_guard lock(connection_mutex);
  if (!refusal) return;  // a check has passed in the meantime
  // A restart frees the workers that a lookup needs to distinguish these domains. None of them is
  // blamed meanwhile.
  if (!state.blocked_by && !floods.possible.empty() && !floods.waits_for_storage) {
    const RecordedDomain& domain = floods.possible.front();
    state = {false, fmt::format("the domain {} or one with a similar name blocks it", domain.name),
             BlockingDomain{domain.vm, false}};
  }
  blocking_qemu = std::move(qemu);
  if (refusal->problem == state.problem && refusal->blocked_by == state.blocked_by) return;
  refusal = std::move(state);
  if (receives_events) outbox.post(*refusal);
}

void LibvirtHypervisor::Core::disconnect_agents(const std::vector<RecordedDomain>& domains) {
  for (const RecordedDomain& domain : domains) {
    const Status done = disconnect_agent(domain);
    log(done ? fmt::format("The guest agent of {} has blocked libvirt, and stays disconnected "
                           "until the VM is restarted or migrated "
                           "(cluster.conditions.stop_blocking_guest)",
                           domain.name)
             : fmt::format("Cannot disconnect the guest agent of {}, which blocks libvirt: {}",
                           domain.name, done.error().message));
  }
}

// The end of QEMU alone would not help, because libvirt goes on parsing what it has received.
void LibvirtHypervisor::unblock(const UnblockLibvirt& request) {
  const std::lock_guard lock(core_->connection_mutex);
  auto& refusal = core_->refusal;
  if (!refusal || !refusal->blocked_by || refusal->blocked_by->vm != request.vm) return;
  refusal->blocked_by.reset();  // so that the next search reports the domain again
  AgentFloods floods = std::exchange(core_->floods, {});
  const auto& lookup = core_->lookup;
  if (lookup && lookup->domain.vm == request.vm) {
    if (floods.certain.empty()) floods.certain = {lookup->domain};
  } else if (!lists_domain(floods.certain, request.vm) &&
             !lists_domain(floods.possible, request.vm)) {
    return;
  }
  // This precedes the restart, because the new daemon connects to all agents at once.
  if (request.disconnect_agents) core_->disconnect_agents(floods.certain);
  if (const Status killed = core_->killer.kill(); !killed) {
    return core_->log("Cannot restart the libvirt daemon: " + killed.error().message);
  }
  if (!request.kill_qemu || !core_->blocking_qemu) return;
  if (const Result<bool> killed = core_->blocking_qemu->kill(); !killed) {
    core_->log("Cannot end the QEMU process that blocks libvirt: " + killed.error().message);
  }
}

Result<std::optional<pid_t>> LibvirtHypervisor::kill_hung_daemon(Instant now) {
  const std::lock_guard lock(core_->connection_mutex);
  if (!core_->refusal) return std::optional<pid_t>();
  return core_->killer.kill_if_hung(now);
}

}  // namespace clusterd::libvirt
