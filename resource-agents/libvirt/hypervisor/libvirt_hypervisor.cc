#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"

#include <fmt/core.h>
#include <libvirt/libvirt.h>
#include <sys/utsname.h>

#include <atomic>
#include <mutex>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/model/limits.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/guest/diagnostics.h"
#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"
#include "resource-agents/libvirt/inventory/helper_domains.h"
#include "resource-agents/libvirt/inventory/observe.h"
#include "resource-agents/libvirt/operations/migration.h"
#include "resource-agents/libvirt/operations/operations.h"

namespace clusterd::libvirt {
namespace {

// Added to a migration's timeout. The engine cancels the migration at the timeout, and the
// keepalive between the libvirt daemons then needs 5 probes at 5 s intervals to detect a dead
// target.
constexpr Duration kMigrationGrace{60000};
constexpr Duration kAnnounceTimeout{60000};

std::string cannot_cancel(VmId vm, const std::string& cause) {
  return fmt::format("Cannot cancel the migration of {}: {}", vm.str(), cause);
}

}  // namespace

void LibvirtHypervisor::Core::connect() {
  if (!has_libvirt()) return watch_absence(Clock::now(), std::nullopt);
  status_files = std::make_unique<StatusFileWatcher>(kStatusDirectory, [this](VmId vm) {
    if (options.domain_changed) options.domain_changed(vm);
    if (protection.contains(vm)) post_change(vm);
  });
  loop = std::make_unique<EventLoop>();
  EventHandlers handlers;
  handlers.up = [this] {
    killer.on_connected();
    // `up` is repeated on the same connection. A new check of the hook would then reject the
    // migrations that arrive meanwhile. Only this thread writes `receives_events`.
    if (!receives_events) hook.on_reconnect();
    stops.all_may_have_changed();
    if (options.change_carrier) options.change_carrier->on_event_connection(true);
    set_event_connection({true, ""});
  };
  handlers.down = [this](const std::string& problem) {
    block_jobs.forget_all();
    if (options.change_carrier) options.change_carrier->on_event_connection(false);
    set_event_connection({false, problem});
  };
  // The pid files belong to the system daemon of this host, which other URIs may not refer to.
  if (options.uri == "qemu:///system") {
    handlers.keepalive_expired = [this] { killer.on_keepalive_expired(); };
  }
  handlers.lifecycle = [this](VmId vm, int event, int detail) { on_lifecycle(vm, event, detail); };
  handlers.migration_began = [this](VmId vm) { outbox.post(DomainChanged{vm, StopCause::none}); };
  handlers.agent_connected = [this](VmId vm) { submit_ping(vm); };
  handlers.rebooted = [this](VmId vm, const std::string& reason) {
    outbox.post(GuestRebooted{vm, reason});
  };
  handlers.io_error = [this](VmId vm, const std::string& alias) {
    if (options.io_error) options.io_error(vm, alias);
  };
  handlers.block_job = [this](VmId vm, const std::string& target) {
    if (protection.contains(vm)) block_jobs.record(vm, target);
  };
  handlers.device_removed = [this](VmId vm) { block_jobs.forget(vm); };
  event_connection = std::make_unique<EventConnection>(options.uri, calls, shared_from_this(),
                                                       std::move(handlers));
  check_connections(Clock::now() + kConnectionCheckInterval);
}

void LibvirtHypervisor::Core::close() {
  outbox.close();
  {
    const std::lock_guard lock(log_mutex);
    log_closed = true;
  }
  if (options.pairs) options.pairs->close();
  status_files.reset();
  calls.close();
  stops.close();
  pool.shut_down();
  event_connection.reset();
  loop.reset();
}

void LibvirtHypervisor::Core::on_lifecycle(VmId vm, int event, int detail) {
  if (event == VIR_DOMAIN_EVENT_SUSPENDED || event == VIR_DOMAIN_EVENT_RESUMED)
    return post_change(vm);
  if (event == VIR_DOMAIN_EVENT_STOPPED) set_pair_role(vm, PairRole::none);
  if (event == VIR_DOMAIN_EVENT_STARTED) signalled.erase(vm);
  if (event == VIR_DOMAIN_EVENT_STARTED) block_jobs.forget(vm);
  if (event == VIR_DOMAIN_EVENT_STARTED && options.domain_started) options.domain_started(vm);
  if (event == VIR_DOMAIN_EVENT_SHUTDOWN && detail == VIR_DOMAIN_EVENT_SHUTDOWN_HOST) {
    signalled.insert(vm);
  }
  const bool stopped = event == VIR_DOMAIN_EVENT_STOPPED;
  const bool by_signal = stopped && signalled.erase(vm) != 0;
  if (stopped || event == VIR_DOMAIN_EVENT_STARTED) agents.forget(vm);
  const bool definition = event == VIR_DOMAIN_EVENT_DEFINED || event == VIR_DOMAIN_EVENT_UNDEFINED;
  outbox.post(DomainChanged{vm, stop_cause(event, detail, by_signal), definition});
  if (stopped && options.change_carrier) {
    options.change_carrier->on_domain_stopped(vm, stop_cause(event, detail, by_signal));
  }
  if (stopped) stops.stopped(vm);
}

// This is separate work, so that a slow monitor cannot delay the result of the start.
void LibvirtHypervisor::Core::announce(const DispatchStart& started) {
  // A monitor command marks the domain as tainted, which a VM without a network is spared.
  const auto xml = domain::apply_changes(started.xml, started.changes);
  if (xml && xml.value().find("<interface") == std::string::npos) return;
  const auto core = shared_from_this();
  const auto deadline = Clock::now() + kAnnounceTimeout;
  const auto fail = [core, name = started.name](const std::string& cause) {
    core->log(fmt::format(
        "Cannot announce {} on its networks, so it may be unreachable until it sends a packet: {}",
        name, cause));
  };
  pool.submit({WorkKind::faulty_guest, started.vm, deadline,
               [vm = started.vm, deadline, fail](Session& session, Ticket& ticket) {
                 const Status announced = announce_guest(session, vm, deadline);
                 if (ticket.claim() && !announced) fail(announced.error().message);
               },
               [fail] { fail(kLibvirtTimeout); }});
}

void LibvirtHypervisor::Core::finish(VmOperationEnded ended, Ticket& ticket) {
  snapshots.announce(ended.vm);
  block_jobs.add_to(ended.vm, ended.devices);
  if (ticket.claim()) {
    outbox.post(std::move(ended));
    return;
  }
  log(fmt::format("Operation {} on {} returned after its deadline; querying the domain again",
                  ended.op.str(), ended.vm.str()));
  outbox.post(DomainChanged{ended.vm, StopCause::none});
}

// Ends an operation at its deadline. Revoking the grant makes the hook reject a delayed start,
// which could otherwise take effect at any later time.
void LibvirtHypervisor::Core::expire_operation(OpId op, VmId vm, const std::string& detail,
                                               const std::string& set_name) {
  const Status revoked = grants.revoke(vm, op);
  if (!revoked) log(revoked.error().message);
  log(fmt::format("Operation {} on {} timed out: {}", op.str(), vm.str(), detail));
  outbox.post(VmOperationEnded{op, vm, Outcome::unknown, DomainState::absent, detail, set_name});
}

void LibvirtHypervisor::Core::stop(const DispatchStop& request, const std::string& set_name) {
  perform(request.shutdown_timeout == Duration(0) ? WorkKind::forced_stop : WorkKind::stop, request,
          Clock::now() + request.shutdown_timeout + request.destroy_timeout, perform_stop,
          "the VM did not stop in time", set_name);
}

// `name` is set as soon as the directory exists, so that an incomplete set is reported too.
void LibvirtHypervisor::Core::collect(Session& session, const SaveDiagnostics& wanted,
                                      Clock::time_point begun, SharedText& name) {
  const auto set_name = diagnostics.begin(wanted.vm);
  if (!set_name) {
    return log(fmt::format("Cannot save the diagnostics of {}: {}", wanted.request.name,
                           set_name.error().message));
  }
  name.set(set_name.value());
  collect_diagnostics(session, diagnostics, set_name.value(), wanted.vm, wanted.request, begun);
}

void LibvirtHypervisor::save_diagnostics(const SaveDiagnostics& request) {
  const auto begun = Clock::now();
  const auto name = std::make_shared<SharedText>();
  const auto reply = [core = core_, vm = request.vm, name] {
    core->outbox.post(DiagnosticsSaved{vm, name->get()});
  };
  core_->pool.submit(
      {WorkKind::faulty_guest, request.vm, begun + kDiagnosticsTimeout,
       [core = core_, request, begun, name, reply](Session& session, Ticket& ticket) {
         core->collect(session, request, begun, *name);
         if (ticket.claim()) reply();
       },
       reply});
}

// Starts the stop exactly once: after the diagnostics are collected, or at their deadline.
void LibvirtHypervisor::Core::stop_with_diagnostics(const DispatchStop& request) {
  const auto begun = Clock::now();
  const auto core = shared_from_this();
  const auto name = std::make_shared<SharedText>();
  pool.submit({WorkKind::faulty_guest, request.vm, begun + kDiagnosticsTimeout,
               [core, request, begun, name](Session& session, Ticket& ticket) {
                 core->collect(session, {request.vm, *request.diagnostics}, begun, *name);
                 if (!ticket.claim()) return;
                 if (!name->get().empty() && request.diagnostics->memory_dump > Duration(0) &&
                     !core->stops.is_skipped(request.vm, request.op)) {
                   core->stop_with_memory(request, name->get());
                 } else {
                   core->stop(request, name->get());
                 }
               },
               [core, request, name] { core->stop(request, name->get()); }});
}

// Runs only if the other diagnostics finished in time, because a hung QEMU cannot write a dump.
// Only one dump runs at a time, because the cluster state is on the same disk. Other guests are
// stopped without a dump.
void LibvirtHypervisor::Core::stop_with_memory(const DispatchStop& request,
                                               const std::string& set_name) {
  const auto until = Clock::now() + request.diagnostics->memory_dump;
  const auto core = shared_from_this();
  const auto then_stop = [core, request, set_name] { core->stop(request, set_name); };
  if (dumping.exchange(true)) {
    record_missing_dump(diagnostics, set_name, request.vm, "another memory dump was in progress");
    return then_stop();
  }
  pool.submit({WorkKind::dump, request.vm, until,
               [core, request, until, set_name, then_stop](Session& session, Ticket& ticket) {
                 const Status dumped =
                     dump_memory(session, core->diagnostics, set_name, request.vm, until, ticket);
                 if (!dumped) {
                   core->log(fmt::format("Cannot save the memory dump of {}: {}",
                                         request.diagnostics->name, dumped.error().message));
                 }
                 core->dumping = false;
                 if (ticket.claim()) then_stop();
               },
               then_stop});
}

// A guest that is paused for any other reason, such as an incoming migration, must stay paused.
void LibvirtHypervisor::Core::resume(Session& session, VmId vm, Clock::time_point deadline) {
  Status done = session.ensure(deadline);
  if (done) done = resume_if_paused(session, vm, VIR_DOMAIN_PAUSED_IOERROR);
  if (!done) log(done.error().message);
}

template <class Reply>
void LibvirtHypervisor::Core::read_files(std::function<Reply(DiagnosticsStore&)> read,
                                         Reply on_timeout, std::function<void(Reply)> on_reply) {
  const auto core = shared_from_this();
  pool.submit({WorkKind::query, std::nullopt, Clock::now() + options.query_timeout,
               [core, read = std::move(read), on_reply](Session&, Ticket& ticket) {
                 Reply reply = read(core->diagnostics);
                 if (ticket.claim()) on_reply(std::move(reply));
               },
               [on_reply, on_timeout = std::move(on_timeout)] { on_reply(on_timeout); }});
}

void LibvirtHypervisor::Core::submit_query(const QueryDomain& request, JobToEnd end) {
  const auto deadline = Clock::now() + options.query_timeout;
  const auto self = shared_from_this();
  pool.submit({WorkKind::query, request.vm, deadline,
               [self, request, end, deadline](Session& session, Ticket& ticket) {
                 self->run_query(session, ticket, request, end, deadline);
               },
               [self, request] {
                 self->outbox.post(DomainQueried{request.vm, request.query_id, std::nullopt});
               }});
}

// Queries and listings first write the pending hook files. Otherwise a new VM could be started by
// hand after it was found absent, and the cluster would start a second copy (R5, R23).
void LibvirtHypervisor::Core::run_query(Session& session, Ticket& ticket,
                                        const QueryDomain& request, JobToEnd end,
                                        Clock::time_point deadline) {
  const auto& [vm, query_id, describe] = request;
  Status ready = protection.write();
  if (!has_libvirt()) {
    DomainQueried reply{vm, query_id, std::nullopt};
    if (ready && verify_absence()) reply.found.emplace().vm = vm;
    if (ticket.claim()) outbox.post(std::move(reply));
    return;
  }
  if (ready) ready = departures.await(vm, deadline);
  if (ready) ready = session.ensure(deadline);
  if (ready && end != JobToEnd::nothing) {
    ready = end_migration(session, vm, end == JobToEnd::outgoing_migration, deadline);
  }
  if (ready && end == JobToEnd::outgoing_migration) {
    ready = resume_if_paused(session, vm, VIR_DOMAIN_PAUSED_MIGRATION);
  }
  // After a revocation, the reply decides an operation's outcome. A QEMU process that libvirt does
  // not manage must then fail the query (query_vm), so that the outcome stays unknown.
  const auto query = end == JobToEnd::nothing ? observe_vm : query_vm;
  auto result = ready ? query(session, agents, vm) : Result<DomainDetails>(ready.error());
  if (!ticket.claim()) {
    // The engine has already received a timeout. Make it query again.
    if (result) outbox.post(DomainChanged{vm, StopCause::none});
    return;
  }
  if (!result) {
    log(fmt::format("Cannot query domain {}: {}", vm.str(), result.error().message));
    outbox.post(DomainQueried{vm, query_id, std::nullopt});
    return;
  }
  DomainObservation found = result.value().observation;
  complete_observation(found);
  if (describe && !result.value().xml.empty()) {
    found.undeclared = read_undeclared_domain(result.value().xml);
    if (is_helper_domain(vm, found.undeclared->name)) found.undeclared.reset();
  }
  if (found.state == DomainState::absent) snapshots.announce(vm);
  outbox.post(DomainQueried{vm, query_id, std::move(found)});
  ping_if_new(result.value());
}

void LibvirtHypervisor::Core::run_listing(Session& session, Ticket& ticket,
                                          const ListDomains& request, Clock::time_point deadline) {
  Listing listing;
  Status ready = protection.write();
  if (ready) ready = departures.await(std::nullopt, deadline);
  if (ready) ready = has_libvirt() ? session.ensure(deadline) : verify_absence();
  if (ready && !has_libvirt()) {
    listing.reply.query_id = request.query_id;
    listing.reply.ok = listing.reply.facts.no_hypervisor = true;
  } else if (ready) {
    // This comes first, so that a lost connection fails the listing and raises no false alarm.
    const Status hooked = hook.run(session);
    listing = list_domains(session, agents, {request, protection.all(), options.virt_type});
    for (DomainObservation& found : listing.reply.domains) complete_observation(found);
    if (!listing.note.empty()) log(listing.note);
    if (!hooked) add_to_list(listing.reply.facts.problem, hooked.error().message, "; ");
  } else {
    listing.reply.query_id = request.query_id;
    listing.reply.facts.problem = "libvirt: " + ready.error().message;
  }
  listing.reply.facts.may_sleep = options.may_sleep;
  listing.reply.facts.watchdog = options.watchdog;
  listing.reply.facts.version = options.version;
  if (utsname host{}; ::uname(&host) == 0) listing.reply.facts.host_name = host.nodename;
  if (const auto keys = firmware.keys()) {
    listing.reply.facts.firmware_keys = keys.value().ids();
  } else {
    log("Cannot read the keys for firmware state: " + keys.error().message);
  }
  if (!ticket.claim()) return;
  for (const VmId& vm : protection.all()) snapshots.announce(vm);
  outbox.post(std::move(listing.reply));
  for (const auto& queried : listing.details) ping_if_new(queried);
}

LibvirtHypervisor::LibvirtHypervisor(LibvirtOptions options, Sink<HypervisorEvent>& sink)
    : core_(std::make_shared<Core>(std::move(options), sink)) {
  const Status loaded = core_->protection.load();
  if (!loaded) core_->log("Cannot load the protected VMs: " + loaded.error().message);
  // From now on, the hook rejects any start that an earlier daemon left in libvirt's queue.
  const Status cleared = core_->grants.clear();
  if (!cleared) core_->log("Cannot remove old start grants: " + cleared.error().message);
  revoke_resumes();
  core_->connect();
}

LibvirtHypervisor::~LibvirtHypervisor() {
  revoke_resumes();
  core_->close();
}

void LibvirtHypervisor::start(const DispatchStart& request) {
  const auto deadline = Clock::now() + request.timeout;
  core_->perform(WorkKind::start, request, deadline, perform_start, kLibvirtTimeout);
}

void LibvirtHypervisor::stop(const DispatchStop& request) {
  // Revoke on this thread, so that a start that is still queued cannot obtain a grant.
  const Status revoked = core_->grants.revoke(request.vm, request.op);
  if (!revoked) core_->log(revoked.error().message);
  if (request.diagnostics) return core_->stop_with_diagnostics(request);
  core_->stop(request, "");
}

// The stop's own worker destroys the guest. It occupies the VM's lane, so no later run can begin
// before it has returned.
void LibvirtHypervisor::skip_shutdown(const SkipShutdown& request) {
  core_->stops.skip(request.vm, request.op);
}

// Posts the reply only when the call has returned or can no longer be made.
void LibvirtHypervisor::resume(const ResumeGuest& request) {
  const auto core = core_;
  const auto deadline = Clock::now() + core->options.query_timeout;
  const auto begun = std::make_shared<std::atomic<bool>>(false);
  core->pool.submit({WorkKind::faulty_guest, request.vm, deadline,
                     [core, vm = request.vm, deadline, begun](Session& session, Ticket& ticket) {
                       if (begun->exchange(true)) return;
                       core->resume(session, vm, deadline);
                       (void)ticket.claim();
                       core->outbox.post(GuestResumed{vm});
                     },
                     [core, vm = request.vm, begun] {
                       if (!begun->exchange(true)) core->outbox.post(GuestResumed{vm});
                     }});
}

Status LibvirtHypervisor::admit(const AdmitMigration& request) {
  // libvirt may just have been upgraded to a version for which the hook must change the domain.
  if (core_->hook.is_due()) return Error{"the libvirt hook has not passed its check yet"};
  core_->save_displaced_firmware(request);
  return core_->grants.issue(request.vm, request.op);
}

// The engine enforces the migration timeout with cancel(). This deadline is only a last resort.
void LibvirtHypervisor::migrate(const DispatchMigration& request) {
  const Duration timeout = request.settings.timeout;
  const auto deadline =
      Clock::now() + (timeout == Duration(0) ? limits::kDuration : timeout + kMigrationGrace);
  const auto alive = std::make_shared<OpId>(request.op);  // as long as the work exists
  const auto execute = [core = core_, alive](Session& session, const OperationContext& context,
                                             const DispatchMigration& migration,
                                             Clock::time_point until) {
    return perform_migration(session, context, migration, until, core->departures);
  };
  core_->perform(WorkKind::start, request, deadline, execute,
                 "libvirt did not finish or abort the migration in time");
  core_->pool.submit(
      follow_migration(request, deadline, core_->stops, core_->outbox, core_, alive));
}

void LibvirtHypervisor::cancel(const CancelMigration& request) {
  const auto core = core_;
  const auto deadline = Clock::now() + kMigrationGrace;  // long, because the engine does not retry
  core->pool.submit({WorkKind::query, std::nullopt, deadline,
                     [core, vm = request.vm, deadline](Session& session, Ticket& ticket) {
                       Status ended = session.ensure(deadline);
                       if (ended) ended = end_migration(session, vm, true, deadline);
                       if (!ended) core->log(cannot_cancel(vm, ended.error().message));
                       (void)ticket.claim();  // the migration operation posts the result
                     },
                     [core, vm = request.vm] { core->log(cannot_cancel(vm, kLibvirtTimeout)); }});
}

void LibvirtHypervisor::finish_migration(const FinishMigration& request) {
  const auto deadline = Clock::now() + request.timeout;
  core_->perform(WorkKind::start, request, deadline, perform_migration_finish, kLibvirtTimeout);
}

void LibvirtHypervisor::revoke_and_query(const RevokeAndQuery& request) {
  // Revoke on this thread, so that the revocation precedes any grant that is requested later.
  const Status revoked = core_->grants.revoke(request.vm, request.op);
  if (!revoked) {
    core_->log(revoked.error().message);
    core_->outbox.post(DomainQueried{request.vm, request.query_id, std::nullopt});
    return;
  }
  const auto end =
      request.outgoing_migration ? Core::JobToEnd::outgoing_migration : Core::JobToEnd::migration;
  core_->submit_query({request.vm, request.query_id}, end);
}

void LibvirtHypervisor::query(const QueryDomain& request) {
  core_->submit_query(request);
}

void LibvirtHypervisor::list(const ListDomains& request) {
  // Each active domain takes three calls, and any of the known VMs may be active here.
  constexpr Duration kPerDomain{10};
  const auto deadline =
      Clock::now() + core_->options.list_timeout + kPerDomain * std::ssize(request.known);
  const auto core = core_;
  core->pool.submit({WorkKind::query, std::nullopt, deadline,
                     [core, request, deadline](Session& session, Ticket& ticket) {
                       core->run_listing(session, ticket, request, deadline);
                     },
                     [core, query_id = request.query_id] {
                       DomainsListed reply;
                       reply.query_id = query_id;
                       reply.facts.problem = kLibvirtTimeout;
                       core->outbox.post(std::move(reply));
                     }});
}

void LibvirtHypervisor::describe(const std::string& name,
                                 std::function<void(Result<std::string>)> on_reply) {
  const auto deadline = Clock::now() + core_->options.query_timeout;
  core_->pool.submit({WorkKind::query, std::nullopt, deadline,
                      [name, on_reply, deadline](Session& session, Ticket& ticket) {
                        const Status connected = session.ensure(deadline);
                        auto xml = connected ? definition_of(session, name)
                                             : Result<std::string>(connected.error());
                        if (ticket.claim()) on_reply(std::move(xml));
                      },
                      [on_reply] { on_reply(Error{kLibvirtTimeout}); }});
}

void LibvirtHypervisor::list_diagnostics(
    VmId vm, std::function<void(std::vector<SavedDiagnostics>)> on_reply) {
  core_->read_files<std::vector<SavedDiagnostics>>(
      [vm](DiagnosticsStore& files) { return files.list(vm); }, {}, std::move(on_reply));
}

void LibvirtHypervisor::read_diagnostics(VmId vm, const std::string& set_name,
                                         const std::string& file,
                                         std::function<void(Result<std::string>)> on_reply) {
  core_->read_files<Result<std::string>>(
      [vm, set_name, file](DiagnosticsStore& files) { return files.read(vm, set_name, file); },
      Error{"reading the diagnostics from disk timed out"}, std::move(on_reply));
}

void LibvirtHypervisor::keep_devices(const KeepDevices& request) {
  const auto core = core_;
  const auto fail = [core, vm = request.vm](const std::string& cause) {
    core->log(fmt::format("Cannot update the saved devices of {}: {}", vm.str(), cause));
  };
  core->pool.submit({WorkKind::query, request.vm, Clock::now() + core->options.list_timeout,
                     [core, request, fail](Session&, Ticket& ticket) {
                       const Status kept = libvirt::keep_devices(core->options.state_dir, request);
                       if (ticket.claim() && !kept) fail(kept.error().message);
                     },
                     [fail] { fail("the write did not finish in time"); }});
}

void LibvirtHypervisor::revoke_resumes() {
  const Status cleared = ResumePermits(core_->options.run_dir).clear();
  if (!cleared) core_->log("Cannot revoke the permits of saved VMs: " + cleared.error().message);
}

void LibvirtHypervisor::update_departure(const UpdateDeparture& request) {
  const auto core = core_;
  const VmId vm = request.vm;
  const auto fail = [core, vm](const std::string& cause) {
    core->log(fmt::format("Cannot update the departure of {}: {}", vm.str(), cause));
  };
  if (request.action != DepartureAction::forget) {
    const ResumePermits permits(core->options.run_dir);  // on tmpfs, so this does not block
    const Status updated =
        request.action == DepartureAction::permit_resume ? permits.add(vm) : permits.remove(vm);
    if (!updated) fail(updated.error().message);
    return;
  }
  core->pool.submit(
      {WorkKind::query, vm, Clock::now() + core->options.list_timeout,
       [core, vm, fail](Session&, Ticket& ticket) {
         const Status removed =
             DepartureRecords(core->options.state_dir, core->options.run_dir).remove(vm);
         if (ticket.claim() && !removed) fail(removed.error().message);
       },
       [fail] { fail("the removal did not finish in time"); }});
}

void LibvirtHypervisor::protect(VmId vm) {
  core_->protection.add(vm);
}

Status LibvirtHypervisor::write_protection() {
  return core_->protection.write();
}

std::set<VmId> LibvirtHypervisor::protected_vms() const {
  return core_->protection.all();
}

std::map<std::string, std::uint64_t> LibvirtHypervisor::calls() const {
  return core_->calls.snapshot();
}

std::size_t LibvirtHypervisor::stuck_threads() const {
  return core_->pool.stuck();
}

std::size_t LibvirtHypervisor::waiting() const {
  return core_->pool.waiting();
}

}  // namespace clusterd::libvirt
