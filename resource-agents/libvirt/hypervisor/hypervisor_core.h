// The state of LibvirtHypervisor. Only the files that implement that class include this header.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <type_traits>
#include <utility>

#include "resource-agents/libvirt/connection/daemon_killer.h"
#include "resource-agents/libvirt/connection/event_connection.h"
#include "resource-agents/libvirt/connection/shared_state.h"
#include "resource-agents/libvirt/connection/worker_pool.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/guest/diagnostics_store.h"
#include "resource-agents/libvirt/guest/slow_agents.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"
#include "resource-agents/libvirt/inventory/hook_check.h"
#include "resource-agents/libvirt/inventory/observe.h"
#include "resource-agents/libvirt/inventory/observe_devices.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"
#include "resource-agents/libvirt/operations/departures.h"
#include "resource-agents/libvirt/operations/operations.h"
#include "resource-agents/libvirt/stores/firmware_watch.h"

namespace clusterd::libvirt {

inline constexpr Duration kConnectionCheckInterval{5000};
inline constexpr const char* kLibvirtTimeout = "libvirt did not respond in time";

// Shared with the worker threads, because a blocked thread can outlive the hypervisor.
struct LibvirtHypervisor::Core : std::enable_shared_from_this<LibvirtHypervisor::Core> {
  Core(LibvirtOptions options_, Sink<HypervisorEvent>& sink)
      : options(std::move(options_)),
        outbox(sink),
        calls(options.called, options.returned),
        grants(options.run_dir),
        protection(options.state_dir),
        hook(options.hook, options.uri, options.run_dir),
        diagnostics(options.state_dir, options.diagnostics_size),
        firmware(options.firmware, options.state_dir, [this](const auto& line) { log(line); }),
        firmware_watch(firmware, outbox),
        snapshots(options.run_dir, firmware, outbox, [this](const auto& line) { log(line); }),
        pool(
            [this] {
              return std::make_unique<Session>(options.uri, calls, options.state_dir,
                                               options.run_dir);
            },
            {}) {}

  void connect();
  void close();
  // These record the state of the event connection and the result of a connection check, and post
  // HypervisorConnection. It is `up` only while both are good.
  void set_event_connection(const HypervisorConnection& state);
  void set_refusal(const std::optional<std::string>& cause);
  // Checks from `due` on, at intervals, that libvirt accepts a new connection and can access all
  // domains, and requests a listing if the hook has to be checked again.
  void check_connections(Clock::time_point due);
  // Returns false on a quorum node, where verify_absence() replaces every query and listing.
  [[nodiscard]] bool has_libvirt() const;
  // Fails if libvirt has a socket or a QEMU runs on this machine. Call it on a worker thread.
  [[nodiscard]] static Status verify_absence();
  // Calls verify_absence() from `due` on, at intervals, and posts HypervisorConnection if the
  // problem, which is empty after a success, differs from `last`.
  void watch_absence(Clock::time_point due, const std::optional<std::string>& last);
  // These find the domain that has made a check fail with `cause`, and add it to `refusal`.
  void search_blocker(const std::string& cause);
  void search_by_lookups(const std::string& cause);
  void look_up_domains(Session& session, Clock::time_point deadline);
  void confirm_blocker(Session& session, const std::string& cause, Clock::time_point deadline);
  void set_blocker(HypervisorConnection state, std::optional<ProcessHandle> qemu);
  void disconnect_agents(const std::vector<RecordedDomain>& domains);  // logs each outcome
  void log(const std::string& line) {
    const std::lock_guard lock(log_mutex);
    if (options.log && !log_closed) options.log(line);
  }
  void on_lifecycle(VmId vm, int event, int detail);
  // Runs `execute` in the VM's lane (worker_pool.h). At `until`, the operation ends as unknown with
  // `timeout_detail`. `set_name` names the diagnostics that were saved before it, if any.
  template <class Request, class Execute>
  void perform(WorkKind kind, const Request& request, Clock::time_point until, Execute execute,
               const char* timeout_detail, const std::string& set_name = "") {
    const auto core = shared_from_this();
    pool.submit({kind, request.vm, until,
                 [core, request, until, execute, set_name](Session& session, Ticket& ticket) {
                   const OperationContext context{core->grants,
                                                  core->stops,
                                                  core->agents,
                                                  ticket,
                                                  core->firmware,
                                                  core->snapshots,
                                                  core->options.pairs.get()};
                   const auto run = [&] { return execute(session, context, request, until); };
                   const auto& carrier = core->options.change_carrier;
                   VmOperationEnded ended = carrier ? carrier->around(request, run) : run();
                   ended.diagnostics = set_name;
                   if constexpr (std::is_same_v<Request, DispatchStart>) {
                     // After an unknown outcome, the VM may run too.
                     if (ended.outcome != Outcome::failed_without_effect) core->announce(request);
                   }
                   core->finish(with_hook_records(session, std::move(ended)), ticket);
                   core->departures.finish(request.vm);
                 },
                 [core, op = request.op, vm = request.vm, timeout_detail, set_name] {
                   core->expire_operation(op, vm, timeout_detail, set_name);
                 }});
  }
  void announce(const DispatchStart& started);
  void finish(VmOperationEnded ended, Ticket& ticket);
  void expire_operation(OpId op, VmId vm, const std::string& detail, const std::string& set_name);
  void stop(const DispatchStop& request, const std::string& set_name);
  void collect(Session& session, const SaveDiagnostics& wanted, Clock::time_point begun,
               SharedText& name);
  void stop_with_diagnostics(const DispatchStop& request);
  void stop_with_memory(const DispatchStop& request, const std::string& set_name);
  void resume(Session& session, VmId vm, Clock::time_point deadline);
  template <class Reply>
  void read_files(std::function<Reply(DiagnosticsStore&)> read, Reply on_timeout,
                  std::function<void(Reply)> on_reply);
  // The job to end before a query. `outgoing_migration` also resumes the guest on this node.
  enum class JobToEnd { nothing, migration, outgoing_migration };
  void submit_query(const QueryDomain& request, JobToEnd end = JobToEnd::nothing);
  void run_query(Session& session, Ticket& ticket, const QueryDomain& request, JobToEnd end,
                 Clock::time_point deadline);
  void run_listing(Session& session, Ticket& ticket, const ListDomains& request,
                   Clock::time_point deadline);
  FirmwareCaptured run_capture(Session& session, CaptureFirmware request,
                               Clock::time_point deadline);
  void save_displaced_firmware(const AdmitMigration& request);
  [[nodiscard]] PairDriver::Callbacks pair_callbacks();
  [[nodiscard]] Result<SecondaryEndpoint> run_secondary(Session& session,
                                                        const StartSecondary& request,
                                                        Clock::time_point deadline);
  // Posts DomainChanged without a cause. For a domain in a pair, it does so once a second at most.
  void post_change(VmId vm);
  // Adds what only this daemon has seen, and libvirt does not report.
  void complete_observation(DomainObservation& found) const;
  void ping_if_new(const DomainDetails& queried);
  void submit_ping(VmId vm);
  void ping(VmId vm, int attempt);
  template <class T>
  void submit_agent_work(WorkKind kind, std::optional<VmId> lane, Duration timeout,
                         std::function<AgentReply<T>(Session&)> call, ReplyHandler<T> on_reply);
  template <class T, class Call>
  void call_agent(VmId vm, Duration timeout, Call call, ReplyHandler<T> on_reply) {
    const auto timed = [self = shared_from_this(), vm, call](Session& session) {
      const auto begin = Clock::now();
      AgentReply<T> reply = call(session);
      self->slow_agents.record(vm, begin, Clock::now());
      return reply;
    };
    submit_agent_work<T>(slow_agents.kind_for(vm, Clock::now()), vm, timeout, timed,
                         std::move(on_reply));
  }

  const LibvirtOptions options;
  std::mutex log_mutex;
  bool log_closed = false;      // an abandoned thread may outlive the log
  std::mutex connection_mutex;  // for the next five members, and for the order of their events
  bool receives_events = false;
  std::optional<HypervisorConnection> refusal;  // why the checks fail
  struct Lookup {
    RecordedDomain domain;
    Clock::time_point since;
  };
  std::optional<Lookup> lookup;                // the call that look_up_domains() is making
  std::optional<ProcessHandle> blocking_qemu;  // of `refusal->blocked_by`, if it still runs
  AgentFloods floods;                          // what the latest search has found
  DaemonKiller killer;
  Outbox outbox;
  CallCounter calls;
  Grants grants;
  Protection protection;
  HookCheck hook;
  std::atomic<Digest> software = installed_software();  // at the last check of the connections
  DiagnosticsStore diagnostics;
  std::atomic<bool> dumping{false};  // a memory dump is in progress
  StopWaiter stops;
  Departures departures;
  AgentCache agents;
  BlockJobCache block_jobs;
  SlowAgents slow_agents;
  std::set<VmId> signalled;  // event thread only: QEMU received a signal, and STOPPED will follow
  std::mutex deferred_mutex;
  std::set<VmId> deferred;  // post_change() is about to post their event
  FirmwareStore firmware;
  FirmwareWatch firmware_watch;
  SnapshotStore snapshots;
  WorkerPool pool;
  std::unique_ptr<StatusFileWatcher> status_files;
  std::unique_ptr<EventLoop> loop;
  std::unique_ptr<EventConnection> event_connection;
};

}  // namespace clusterd::libvirt
