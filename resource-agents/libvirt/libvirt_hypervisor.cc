#include "resource-agents/libvirt/libvirt_hypervisor.h"

#include <libvirt/libvirt.h>

#include <atomic>
#include <mutex>
#include <utility>

#include "resource-agents/libvirt/agent_calls.h"
#include "resource-agents/libvirt/boards.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/evidence.h"
#include "resource-agents/libvirt/evidence_files.h"
#include "resource-agents/libvirt/guard_files.h"
#include "resource-agents/libvirt/link.h"
#include "resource-agents/libvirt/migration.h"
#include "resource-agents/libvirt/observe.h"
#include "resource-agents/libvirt/operations.h"
#include "resource-agents/libvirt/slow_agents.h"
#include "resource-agents/libvirt/worker_pool.h"

namespace clusterd {

using libvirt::Clock;
using libvirt::Session;
using libvirt::Ticket;
using libvirt::WorkKind;

namespace {

constexpr int kPingTries = 4;
constexpr std::chrono::milliseconds kFirstPingPause{1000};

// Beyond a question's timeout, for libvirt's own verdict to arrive: it counts in whole seconds.
constexpr Duration kVerdictGrace{1500};
constexpr Duration kOutputTimeout{500};

// Beyond a migration's time: it is cancelled then, and a target that does not answer any more costs
// the keepalive of libvirt (5 s, 5 times).
constexpr Duration kMigrationEnd{60000};

}  // namespace

// Shared with the workers: one that is stuck keeps it alive beyond the hypervisor.
struct LibvirtHypervisor::Core : std::enable_shared_from_this<LibvirtHypervisor::Core> {
  Core(LibvirtOptions options_, EventSink& sink)
      : options(std::move(options_)),
        outbox(sink),
        calls(options.called, options.returned),
        grants(options.run_dir),
        protection(options.state_dir),
        evidence(options.state_dir, options.evidence_size),
        pool([this] { return std::make_unique<Session>(options.uri, calls, options.state_dir); },
             {}) {}

  void connect();
  void close();
  void log(const std::string& line) {
    const std::lock_guard lock(log_mutex);
    if (options.log && !log_closed) options.log(line);
  }
  void on_lifecycle(VmId vm, int event, int detail);
  // Carries an operation out on a thread of its VM. Who has not answered by `until` is given up for
  // this reason. `kept`: the evidence that the answer names.
  template <class Order>
  void perform(WorkKind kind, const Order& order, Clock::time_point until,
               VmOperationEnded (*how)(Session&, const libvirt::Tools&, const Order&,
                                       Clock::time_point),
               const char* silence, const std::string& kept = "") {
    const auto core = shared_from_this();
    pool.submit({kind, order.vm, until,
                 [core, order, until, how, kept](Session& session, Ticket& ticket) {
                   const libvirt::Tools tools{core->grants, core->stops, core->agents, ticket};
                   VmOperationEnded ended = how(session, tools, order, until);
                   ended.evidence = kept;
                   core->finish(libvirt::with_departure(session, std::move(ended)), ticket);
                 },
                 [core, op = order.op, vm = order.vm, silence, kept] {
                   core->give_up(op, vm, silence, kept);
                 }});
  }
  void finish(VmOperationEnded ended, Ticket& ticket);
  void give_up(OpId op, VmId vm, const std::string& detail, const std::string& kept);
  void stop(const DispatchStop& order, const std::string& kept);
  void stop_with_evidence(const DispatchStop& order);
  void stop_with_memory(const DispatchStop& order, const std::string& kept);
  void resume(Session& session, VmId vm, Clock::time_point deadline);
  template <class Answer>
  void read_files(std::function<Answer(libvirt::EvidenceFiles&)> read, Answer silence,
                  std::function<void(Answer)> answered);
  // What is to be over before the look; `departure`: and the guest goes on here.
  enum class End { nothing, migration, departure };
  void submit_look(const LookUp& order, End end = End::nothing);
  void answer_look(Session& session, Ticket& ticket, const LookUp& order, End end,
                   Clock::time_point deadline);
  void answer_list(Session& session, Ticket& ticket, const ListDomains& order,
                   Clock::time_point deadline);
  void ping_if_new(const libvirt::DomainLook& look);
  void submit_ping(VmId vm);
  void ping(VmId vm, int attempt);
  template <class T>
  using Answered = std::function<void(AgentAnswer<T>)>;
  template <class T>
  void ask(WorkKind kind, std::optional<VmId> lane, Duration timeout,
           std::function<AgentAnswer<T>(Session&)> call, Answered<T> answered);
  template <class T, class Call>
  void call_agent(VmId vm, Duration timeout, Call call, Answered<T> answered) {
    const auto timed = [self = shared_from_this(), vm, call](Session& session) {
      const auto begin = Clock::now();
      AgentAnswer<T> answer = call(session);
      self->slow_agents.record(vm, begin, Clock::now());
      return answer;
    };
    ask<T>(slow_agents.kind_for(vm, Clock::now()), vm, timeout, timed, std::move(answered));
  }

  const LibvirtOptions options;
  std::mutex log_mutex;
  bool log_closed = false;  // a given-up thread must not reach a dead log either
  libvirt::Outbox outbox;
  libvirt::CallCounter calls;
  libvirt::Grants grants;
  libvirt::Protection protection;
  libvirt::EvidenceFiles evidence;
  std::atomic<bool> dumping{false};  // a guest's memory
  libvirt::StopBoard stops;
  libvirt::AgentBoard agents;
  libvirt::SlowAgents slow_agents;
  std::set<VmId> signalled;  // event thread only: QEMU got a signal, STOPPED has yet to come
  libvirt::WorkerPool pool;
  std::unique_ptr<libvirt::EventLoop> loop;
  std::unique_ptr<libvirt::Link> link;
};

// ---- events --------------------------------------------------------------------------------

void LibvirtHypervisor::Core::connect() {
  loop = std::make_unique<libvirt::EventLoop>();
  libvirt::LinkHandlers handlers;
  handlers.up = [this] {
    stops.all_may_have_changed();
    outbox.post(HypervisorConnection{true, ""});
  };
  handlers.down = [this](const std::string& problem) {
    outbox.post(HypervisorConnection{false, problem});
  };
  handlers.lifecycle = [this](VmId vm, int event, int detail) { on_lifecycle(vm, event, detail); };
  handlers.migration_began = [this](VmId vm) { outbox.post(DomainChanged{vm, StopCause::none}); };
  handlers.agent_connected = [this](VmId vm) { submit_ping(vm); };
  handlers.rebooted = [this](VmId vm, const std::string& reason) {
    outbox.post(GuestRebooted{vm, reason});
  };
  link =
      std::make_unique<libvirt::Link>(options.uri, calls, shared_from_this(), std::move(handlers));
}

void LibvirtHypervisor::Core::close() {
  outbox.close();
  {
    const std::lock_guard lock(log_mutex);
    log_closed = true;
  }
  calls.close();
  stops.close();
  pool.shut_down();
  link.reset();
  loop.reset();
}

void LibvirtHypervisor::Core::on_lifecycle(VmId vm, int event, int detail) {
  if (event == VIR_DOMAIN_EVENT_STARTED) signalled.erase(vm);
  if (event == VIR_DOMAIN_EVENT_SHUTDOWN && detail == VIR_DOMAIN_EVENT_SHUTDOWN_HOST) {
    signalled.insert(vm);
  }
  const bool stopped = event == VIR_DOMAIN_EVENT_STOPPED;
  const bool by_signal = stopped && signalled.erase(vm) != 0;
  if (stopped || event == VIR_DOMAIN_EVENT_STARTED) agents.forget(vm);
  outbox.post(DomainChanged{vm, libvirt::stop_cause(event, detail, by_signal)});
  if (stopped) stops.stopped(vm);
}

// ---- answers -------------------------------------------------------------------------------

void LibvirtHypervisor::Core::finish(VmOperationEnded ended, Ticket& ticket) {
  if (ticket.claim()) {
    outbox.post(std::move(ended));
    return;
  }
  log("operation " + ended.op.str() + " on " + ended.vm.str() +
      " came back after its deadline; looking again");
  outbox.post(DomainChanged{ended.vm, StopCause::none});
}

// At the deadline. The grant goes as well, so that a create which still waits in front of the
// hook dies there instead of surprising everybody later.
void LibvirtHypervisor::Core::give_up(OpId op, VmId vm, const std::string& detail,
                                      const std::string& kept) {
  const Status revoked = grants.revoke(vm, op);
  if (!revoked) log(revoked.error().message);
  log("operation " + op.str() + " on " + vm.str() + ": " + detail);
  outbox.post(VmOperationEnded{op, vm, Outcome::unknown, DomainState::absent, detail, kept});
}

// ---- guests in trouble ---------------------------------------------------------------------

void LibvirtHypervisor::Core::stop(const DispatchStop& order, const std::string& kept) {
  perform(WorkKind::stop, order, Clock::now() + order.shutdown_timeout + order.destroy_timeout,
          libvirt::perform_stop, "the VM was not seen to stop in time", kept);
}

// The stop follows when all is collected, or its time is over; exactly once, as for every answer.
void LibvirtHypervisor::Core::stop_with_evidence(const DispatchStop& order) {
  const auto begun = Clock::now();
  const auto core = shared_from_this();
  // Known as soon as there is a folder: what lies in it counts although more was to come.
  const auto name = std::make_shared<libvirt::SharedText>();
  pool.submit({WorkKind::trouble, order.vm, begun + kEvidenceTime,
               [core, order, begun, name](Session& session, Ticket& ticket) {
                 const auto kept = core->evidence.begin(order.vm);
                 if (kept) {
                   name->set(kept.value());
                   libvirt::collect_evidence(session, core->evidence, kept.value(), order.vm,
                                             *order.findings, begun);
                 } else {
                   core->log("no evidence of " + order.findings->name +
                             " is kept: " + kept.error().message);
                 }
                 if (!ticket.claim()) return;
                 if (kept && order.findings->memory_dump > Duration(0)) {
                   core->stop_with_memory(order, kept.value());
                 } else {
                   core->stop(order, name->get());
                 }
               },
               [core, order, name] { core->stop(order, name->get()); }});
}

// Only if libvirt answered in time: a QEMU that hangs writes nothing, and the stop would wait in
// vain. One at a time, since the disk is the state's, too; the others are stopped at once.
void LibvirtHypervisor::Core::stop_with_memory(const DispatchStop& order, const std::string& kept) {
  const auto until = Clock::now() + order.findings->memory_dump;
  const auto core = shared_from_this();
  const auto then_stop = [core, order, kept] { core->stop(order, kept); };
  if (dumping.exchange(true)) {
    libvirt::miss_memory(evidence, kept, order.vm, "another guest's memory was being dumped");
    return then_stop();
  }
  pool.submit({WorkKind::dump, order.vm, until,
               [core, order, until, kept, then_stop](Session& session, Ticket& ticket) {
                 const Status dumped =
                     libvirt::dump_memory(session, core->evidence, kept, order.vm, until, ticket);
                 if (!dumped) {
                   core->log("the memory of " + order.findings->name +
                             " is not kept: " + dumped.error().message);
                 }
                 core->dumping = false;
                 if (ticket.claim()) then_stop();
               },
               then_stop});
}

// What stands still for another reason, or comes from another host, is not ours to wake.
void LibvirtHypervisor::Core::resume(Session& session, VmId vm, Clock::time_point deadline) {
  Status done = session.ensure(deadline);
  if (done) done = libvirt::go_on(session, vm, VIR_DOMAIN_PAUSED_IOERROR);
  if (!done) log(done.error().message);
}

template <class Answer>
void LibvirtHypervisor::Core::read_files(std::function<Answer(libvirt::EvidenceFiles&)> read,
                                         Answer silence, std::function<void(Answer)> answered) {
  const auto core = shared_from_this();
  pool.submit({WorkKind::look, std::nullopt, Clock::now() + options.look_timeout,
               [core, read = std::move(read), answered](Session&, Ticket& ticket) {
                 Answer answer = read(core->evidence);
                 if (ticket.claim()) answered(std::move(answer));
               },
               [answered, silence = std::move(silence)] { answered(silence); }});
}

void LibvirtHypervisor::Core::submit_look(const LookUp& order, End end) {
  const auto deadline = Clock::now() + options.look_timeout;
  const auto self = shared_from_this();
  pool.submit({WorkKind::look, order.vm, deadline,
               [self, order, end, deadline](Session& session, Ticket& ticket) {
                 self->answer_look(session, ticket, order, end, deadline);
               },
               [self, order] {
                 self->outbox.post(LookedUp{order.vm, order.look, std::nullopt});
               }});
}

void LibvirtHypervisor::Core::answer_look(Session& session, Ticket& ticket, const LookUp& order,
                                          End end, Clock::time_point deadline) {
  const auto& [vm, look, describe] = order;
  Status ready = session.ensure(deadline);
  if (ready && end != End::nothing) {
    ready = libvirt::end_migration(session, vm, end == End::departure, deadline);
  }
  if (ready && end == End::departure) {
    ready = libvirt::go_on(session, vm, VIR_DOMAIN_PAUSED_MIGRATION);
  }
  // An operation stays open while a process exists that libvirt does not know.
  const auto query = end == End::nothing ? libvirt::observe_vm : libvirt::look_at;
  auto seen = ready ? query(session, agents, vm) : Result<libvirt::DomainLook>(ready.error());
  if (!ticket.claim()) {
    // The controller was told nullopt; now there is something to be seen.
    if (seen) outbox.post(DomainChanged{vm, StopCause::none});
    return;
  }
  if (!seen) {
    log("look at " + vm.str() + ": " + seen.error().message);
    outbox.post(LookedUp{vm, look, std::nullopt});
    return;
  }
  DomainObservation found = seen.value().observation;
  if (describe && !seen.value().xml.empty()) {
    found.undeclared = libvirt::read_undeclared_domain(seen.value().xml);
  }
  outbox.post(LookedUp{vm, look, std::move(found)});
  ping_if_new(seen.value());
}

void LibvirtHypervisor::Core::answer_list(Session& session, Ticket& ticket,
                                          const ListDomains& order, Clock::time_point deadline) {
  libvirt::Listing listing;
  const Status connected = session.ensure(deadline);
  if (connected) {
    listing = libvirt::list_domains(session, agents, {order, protection.all(), options.virt_type});
    if (!listing.note.empty()) log(listing.note);
  } else {
    listing.answer.look = order.look;
    listing.answer.facts.problem = "libvirt: " + connected.error().message;
  }
  listing.answer.facts.may_sleep = options.may_sleep;
  listing.answer.facts.version = options.version;
  if (!options.hook.empty()) libvirt::check_hook(options.hook, listing.answer.facts);
  if (!ticket.claim()) return;
  outbox.post(std::move(listing.answer));
  for (const auto& look : listing.looks) ping_if_new(look);
}

// ---- guest agents --------------------------------------------------------------------------

// The agent had connected before we listened (adoption), so no event will tell.
void LibvirtHypervisor::Core::ping_if_new(const libvirt::DomainLook& look) {
  if (look.agent_connected && !look.observation.agent) submit_ping(look.observation.vm);
}

void LibvirtHypervisor::Core::submit_ping(VmId vm) {
  if (agents.begin_ping(vm)) ping(vm, 1);
}

void LibvirtHypervisor::Core::ping(VmId vm, int attempt) {
  const Duration timeout = options.agent_timeout;
  const auto call = [=](Session& session) { return libvirt::ping_agent(session, vm, timeout); };
  call_agent<int>(vm, timeout, call, [self = shared_from_this(), vm, attempt](const auto& answer) {
    if (const int* domain_id = std::get_if<int>(&answer)) {
      self->agents.answered(vm, *domain_id);
      self->outbox.post(DomainChanged{vm, StopCause::none});
    } else if (attempt < kPingTries) {
      return self->pool.call_at(Clock::now() + kFirstPingPause * (1 << (attempt - 1)),
                                [self, vm, attempt] { self->ping(vm, attempt + 1); });
    }
    self->agents.end_ping(vm);
  });
}

// A question of a probe.
template <class T>
void LibvirtHypervisor::Core::ask(WorkKind kind, std::optional<VmId> lane, Duration timeout,
                                  std::function<AgentAnswer<T>(Session&)> call,
                                  Answered<T> answered) {
  const auto deadline = Clock::now() + timeout + kVerdictGrace;
  pool.submit({kind, lane, deadline,
               [call = std::move(call), answered, deadline, timeout](Session& session,
                                                                     Ticket& ticket) {
                 // It waited for others: what is left would not do for an answer.
                 if (deadline - Clock::now() < timeout) {
                   if (!ticket.claim()) return;
                   answered(AgentFailure{AgentFailure::Kind::not_asked,
                                         "too many agents of this host are silent"});
                   return;
                 }
                 const Status connected = session.ensure(deadline);
                 AgentAnswer<T> answer = AgentFailure{};
                 if (connected) {
                   answer = call(session);
                 } else {
                   std::get<AgentFailure>(answer).detail = connected.error().message;
                 }
                 if (ticket.claim()) answered(std::move(answer));
               },
               [answered] {
                 answered(AgentFailure{AgentFailure::Kind::not_asked,
                                       "libvirt did not answer in time"});
               }});
}

// ---- the port ------------------------------------------------------------------------------

LibvirtHypervisor::LibvirtHypervisor(LibvirtOptions options, EventSink& sink)
    : core_(std::make_shared<Core>(std::move(options), sink)) {
  const Status loaded = core_->protection.load();
  if (!loaded) core_->log("protected VMs: " + loaded.error().message);
  // A create that an earlier daemon left in libvirt's queue is refused from here on.
  const Status cleared = core_->grants.clear();
  if (!cleared) core_->log("old grants: " + cleared.error().message);
  core_->connect();
}

LibvirtHypervisor::~LibvirtHypervisor() {
  core_->close();
}

void LibvirtHypervisor::start(const DispatchStart& order) {
  const auto deadline = Clock::now() + order.timeout;
  core_->perform(WorkKind::start, order, deadline, libvirt::perform_start,
                 "libvirt did not answer in time");
}

void LibvirtHypervisor::stop(const DispatchStop& order) {
  // At once, on this thread: a start that still waits in the lane gets no grant any more.
  const Status revoked = core_->grants.revoke(order.vm, order.op);
  if (!revoked) core_->log(revoked.error().message);
  if (order.findings) {
    core_->stop_with_evidence(order);
  } else {
    core_->stop(order, "");
  }
}

// Answered when nothing of it can reach libvirt any more.
void LibvirtHypervisor::resume(const ResumeGuest& order) {
  const auto core = core_;
  const auto deadline = Clock::now() + core->options.look_timeout;
  const auto begun = std::make_shared<std::atomic<bool>>(false);
  core->pool.submit({WorkKind::trouble, order.vm, deadline,
                     [core, vm = order.vm, deadline, begun](Session& session, Ticket& ticket) {
                       if (begun->exchange(true)) return;
                       core->resume(session, vm, deadline);
                       (void)ticket.claim();
                       core->outbox.post(GuestResumed{vm});
                     },
                     [core, vm = order.vm, begun] {
                       if (!begun->exchange(true)) core->outbox.post(GuestResumed{vm});
                     }});
}

Status LibvirtHypervisor::admit(const AdmitMigration& order) {
  return core_->grants.issue(order.vm, order.op);
}

// It has no time of its own: whoever finds it too long cancels it.
void LibvirtHypervisor::migrate(const DispatchMigration& order) {
  const auto deadline = Clock::now() + order.how.timeout + kMigrationEnd;
  core_->perform(WorkKind::start, order, deadline, libvirt::perform_migration,
                 "libvirt did not end the migration");
  core_->pool.submit(follow_migration(order, deadline, core_->stops, core_->outbox, core_));
}

void LibvirtHypervisor::cancel(const CancelMigration& order) {
  const auto core = core_;
  const auto deadline = Clock::now() + kMigrationEnd;  // it is said once
  core->pool.submit({WorkKind::look, std::nullopt, deadline,
                     [core, vm = order.vm, deadline](Session& session, Ticket& ticket) {
                       Status ended = session.ensure(deadline);
                       if (ended) ended = libvirt::end_migration(session, vm, true, deadline);
                       if (!ended) core->log("cancel " + vm.str() + ": " + ended.error().message);
                       (void)ticket.claim();  // the migration itself answers
                     },
                     [core, vm = order.vm] {
                       core->log("cancel " + vm.str() + ": libvirt did not answer in time");
                     }});
}

void LibvirtHypervisor::take_over(const DispatchTakeOver& order) {
  const auto deadline = Clock::now() + order.timeout;
  core_->perform(WorkKind::start, order, deadline, libvirt::perform_take_over,
                 "libvirt did not answer in time");
}

void LibvirtHypervisor::revoke_and_look(const RevokeAndLook& order) {
  // On this thread, so that it can never run after a grant that is ordered later.
  const Status revoked = core_->grants.revoke(order.vm, order.op);
  if (!revoked) {
    core_->log(revoked.error().message);
    core_->outbox.post(LookedUp{order.vm, order.look, std::nullopt});
    return;
  }
  const auto end = order.leaves ? Core::End::departure : Core::End::migration;
  core_->submit_look({order.vm, order.look}, end);
}

void LibvirtHypervisor::look_up(const LookUp& order) {
  core_->submit_look(order);
}

void LibvirtHypervisor::list(const ListDomains& order) {
  const auto deadline = Clock::now() + core_->options.list_timeout;
  const auto core = core_;
  core->pool.submit({WorkKind::look, std::nullopt, deadline,
                     [core, order, deadline](Session& session, Ticket& ticket) {
                       core->answer_list(session, ticket, order, deadline);
                     },
                     [core, look = order.look] {
                       DomainsListed answer;
                       answer.look = look;
                       answer.facts.problem = "libvirt did not answer in time";
                       core->outbox.post(std::move(answer));
                     }});
}

void LibvirtHypervisor::describe(const std::string& name,
                                 std::function<void(Result<std::string>)> answered) {
  const auto deadline = Clock::now() + core_->options.look_timeout;
  core_->pool.submit({WorkKind::look, std::nullopt, deadline,
                      [name, answered, deadline](Session& session, Ticket& ticket) {
                        const Status connected = session.ensure(deadline);
                        auto xml = connected ? libvirt::definition_of(session, name)
                                             : Result<std::string>(connected.error());
                        if (ticket.claim()) answered(std::move(xml));
                      },
                      [answered] { answered(Error{"libvirt did not answer in time"}); }});
}

void LibvirtHypervisor::list_evidence(VmId vm,
                                      std::function<void(std::vector<KeptEvidence>)> answered) {
  core_->read_files<std::vector<KeptEvidence>>(
      [vm](libvirt::EvidenceFiles& files) { return files.list(vm); }, {}, std::move(answered));
}

void LibvirtHypervisor::read_evidence(VmId vm, const std::string& evidence, const std::string& file,
                                      std::function<void(Result<std::string>)> answered) {
  core_->read_files<Result<std::string>>(
      [vm, evidence, file](libvirt::EvidenceFiles& files) {
        return files.read(vm, evidence, file);
      },
      Error{"the disk did not answer in time"}, std::move(answered));
}

Status LibvirtHypervisor::protect(VmId vm) {
  return core_->protection.add(vm);
}

std::set<VmId> LibvirtHypervisor::protected_vms() const {
  return core_->protection.all();
}

void LibvirtHypervisor::ping(VmId vm, Duration timeout, Answered<AgentAlive> answered) {
  core_->call_agent<AgentAlive>(
      vm, timeout,
      [vm, timeout](Session& session) -> AgentAnswer<AgentAlive> {
        auto answer = libvirt::ping_agent(session, vm, timeout);
        if (auto* failed = std::get_if<AgentFailure>(&answer)) return std::move(*failed);
        return AgentAlive{};
      },
      std::move(answered));
}

void LibvirtHypervisor::command(VmId vm, std::string json, Duration timeout,
                                Answered<std::string> answered) {
  core_->call_agent<std::string>(
      vm, timeout,
      [vm, timeout, json = std::move(json)](Session& session) {
        return libvirt::ask_agent(session, vm, json, timeout);
      },
      std::move(answered));
}

void LibvirtHypervisor::addresses(VmId vm, Duration timeout,
                                  Answered<std::vector<std::string>> answered) {
  core_->call_agent<std::vector<std::string>>(
      vm, timeout,
      [vm, timeout](Session& session) { return libvirt::read_addresses(session, vm, timeout); },
      std::move(answered));
}

// Not among the questions to agents, which may all be waiting for hung ones: it waits for nobody.
// A QEMU whose monitor hangs does not tell, and a verdict on its guest waits for this.
void LibvirtHypervisor::output(VmId vm, Answered<GuestOutput> answered) {
  core_->ask<GuestOutput>(
      WorkKind::look, std::nullopt, kOutputTimeout,
      [vm](Session& session) { return libvirt::read_output(session, vm); }, std::move(answered));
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

}  // namespace clusterd
