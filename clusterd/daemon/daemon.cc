#include "clusterd/daemon/daemon.h"

#include <systemd/sd-daemon.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <csignal>
#include <map>
#include <memory>
#include <optional>
#include <random>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/corosync_group.h"
#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/worker.h"
#include "clusterd/adapters/history/history_file.h"
#include "clusterd/adapters/host/secure_directory.h"
#include "clusterd/adapters/host/sleep.h"
#include "clusterd/adapters/host/virtual_machine.h"
#include "clusterd/adapters/metrics/metrics_exporter.h"
#include "clusterd/adapters/process/program_queue.h"
#include "clusterd/adapters/qb/event_queue.h"
#include "clusterd/adapters/qb/log.h"
#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/adapters/store/file_recording.h"
#include "clusterd/adapters/store/file_store.h"
#include "clusterd/adapters/store/replay_guard.h"
#include "clusterd/base/text.h"
#include "clusterd/daemon/control_service.h"
#include "clusterd/daemon/group_links.h"
#include "clusterd/daemon/host_queries.h"
#include "clusterd/daemon/http_listener.h"
#include "clusterd/daemon/identity.h"
#include "clusterd/engine/queries.h"
#include "clusterd/runtime/archivist.h"
#include "clusterd/runtime/driver.h"
#include "clusterd/runtime/log_limiter.h"
#include "clusterd/runtime/mirror.h"
#include "clusterd/runtime/news.h"
#include "clusterd/runtime/observer.h"
#include "clusterd/web/site.h"
#include "fencing/agent/agent_fencer.h"
#include "fencing/storage/kept_heartbeat.h"
#include "fencing/watchdog/boottime.h"
#include "fencing/watchdog/kept_watchdog.h"
#include "resource-agents/libvirt/libvirt_hypervisor.h"
#include "resource-agents/probes/guest_prober.h"

namespace clusterd {
namespace {

ClusterTime wall_now() {
  return ClusterTime{std::chrono::duration_cast<Duration>(
                         std::chrono::system_clock::now().time_since_epoch())
                         .count()};
}

const char* word(LogLevel level) {
  static constexpr const char* kWords[] = {"error", "warning", "notice", "info", "debug"};
  return kWords[static_cast<std::size_t>(level)];
}

// Measures from its making to seconds().
class Stopwatch {
 public:
  [[nodiscard]] double seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - begun_).count();
  }

 private:
  std::chrono::steady_clock::time_point begun_ = std::chrono::steady_clock::now();
};

class Daemon {
 public:
  Daemon(MainLoop& loop, Log& log) : loop_(loop), log_(log) {}

  // `name`: of this node, in Corosync's nodelist.
  [[nodiscard]] Result<int> run(const NodeSettings& settings, const NodeIdentity& self,
                                const std::string& name);

 private:
  void consume(Event event);
  void log(LogLevel level, const std::string& line);
  void keep_history(const ClusterState& state);
  [[nodiscard]] LocalView local_view() const;
  [[nodiscard]] std::unique_ptr<Mirror> make_mirror(Duration timeout) const;
  [[nodiscard]] MetricsSnapshot take_metrics();
  void ring();
  void turn();
  void watch_sleep();
  void tell_alive();
  void end(int code, const std::string& reason);
  [[nodiscard]] HttpServerOptions http_options(const std::string& listen,
                                               const NodeSettings& settings, const char* source);
  [[nodiscard]] std::unique_ptr<HttpListener> listen(Website& site, HttpServerOptions options,
                                                     const char* setting);
  void make_metrics(const NodeSettings& settings);
  void make_ports(const NodeSettings& settings);
  [[nodiscard]] FileStoreOptions store_options();
  void make_control(const NodeSettings& settings);
  void make_recorder(const NodeSettings& settings);
  void make_archive(const NodeSettings& settings);
  [[nodiscard]] DriverCallbacks callbacks();
  [[nodiscard]] Result<Loaded> load_state(const std::string& run_dir);
  [[nodiscard]] Status make_watchdog(const NodeSettings& settings, const NodeIdentity& self);
  [[nodiscard]] Status make_driver(const NodeIdentity& self, const std::string& run_dir);
  void make_web(const NodeSettings& settings, const std::string& name);

  MainLoop& loop_;
  Log& log_;
  ReserveWatch reserve_;
  News news_;
  LogLimiter http_log_;
  int exit_code_ = 0;
  Duration detection_{0};  // what Corosync needs to notice a dead host; 0: it has not told yet
  IdentityFiles identity_files_;
  bool may_sleep_ = false;  // as the others were told
  bool rung_ = false;
  Loop::TimerId timer_ = Loop::kNoTimer;

  // In the order of their making; destroyed in reverse, so that nobody talks to the dead.
  LateGroup group_;
  std::unique_ptr<MetricsExporter> metrics_;
  std::unique_ptr<HttpListener> metrics_server_;
  std::unique_ptr<HostQueries> host_queries_;  // outlives the threads of hypervisor_
  std::unique_ptr<EventQueue> events_;
  std::string state_folder_;
  std::unique_ptr<FileStore> store_;
  std::unique_ptr<LibvirtHypervisor> hypervisor_;
  std::unique_ptr<AgentFencer> fencer_;
  std::unique_ptr<GuestProber> prober_;
  std::unique_ptr<KeptWatchdog> watchdog_;
  std::unique_ptr<KeptHeartbeat> heartbeat_;
  std::shared_ptr<Archive> archive_;  // none: it cannot be written
  std::unique_ptr<ControlService> control_;
  std::unique_ptr<Archivist> archivist_;
  std::unique_ptr<Worker> disk_;  // for the archive
  std::unique_ptr<Observer> observer_;
  std::unique_ptr<ProgramQueue> notify_;      // none: the settings name no program
  std::unique_ptr<FileRecording> recording_;  // none: the settings say so
  std::unique_ptr<Recorder> recorder_;
  std::unique_ptr<Driver> driver_;
  std::unique_ptr<Doorbell> doorbell_;
  std::unique_ptr<CorosyncGroup> corosync_;
  std::unique_ptr<Mirror> mirror_;  // these three: for the web page, if there is one
  std::unique_ptr<web::Site> site_;
  std::unique_ptr<HttpListener> web_;
};

void Daemon::consume(Event event) {
  if (!driver_) return;
  if (const auto* request = std::get_if<ClientRequest>(&event)) {
    const RequestKind kind = classify(request->request).kind;
    if (kind == RequestKind::host_query) {
      return host_queries_->start(request->client, request->request);
    }
    // A full outbox ends the daemon, so commands leave most of it to the protocol.
    if (kind == RequestKind::change && driver_->unsent() > Outbox::kMaxWaiting / 4) {
      metrics_->count_rejected("local_client", "too_many_requests");
      return control_->reply(request->client,
                             {ReplyCode::unavailable,
                              "clusterd did not accept the command, because too many messages are "
                              "waiting for Corosync: try again later"});
    }
  }
  driver_->post(std::move(event));
  ring();
}

void Daemon::log(LogLevel level, const std::string& line) {
  log_.log(level, line);
  if (metrics_) metrics_->count_log_message(word(level));
}

void Daemon::keep_history(const ClusterState& state) {
  if (!archive_) return;
  auto lines = archivist_->look(state);
  if (lines.empty()) return;
  disk_->submit([this, archive = archive_, lines = std::move(lines)] {
    return [this, kept = archive->keep(lines)] {
      if (!kept) log(LogLevel::warning, kept.error().message + ": some events are not kept");
    };
  });
}

LocalView Daemon::local_view() const {
  LocalView local = driver_->controller().local_view();
  local.detection = detection_;
  for (const HttpListener* listener : {metrics_server_.get(), web_.get()}) {
    if (listener != nullptr && listener->problem()) local.alarms.push_back(*listener->problem());
  }
  return local;
}

// The only source of answers to state queries, from clusterctl and over HTTP.
std::unique_ptr<Mirror> Daemon::make_mirror(Duration timeout) const {
  const auto source = [this] {
    const Controller& controller = driver_->controller();
    return Mirror::Source{controller.state(), local_view(), controller.cluster_time(boottime())};
  };
  return std::make_unique<Mirror>(loop_, source, timeout, archive_);
}

void Daemon::ring() {
  if (rung_) return;
  rung_ = true;
  loop_.post([this] { turn(); });
}

void Daemon::turn() {
  rung_ = false;
  const Stopwatch work;
  driver_->run_pending(boottime());
  metrics_->observe(Timed::turn, "", work.seconds());
  metrics_->publish(
      std::map<std::string, std::size_t>{{"events", events_->waiting()},
                                         {"group_messages", driver_->unsent()},
                                         {"libvirt_calls", hypervisor_->waiting()},
                                         {"stuck_libvirt_calls", hypervisor_->stuck_threads()},
                                         {"clients", control_->clients()}});
  if (driver_->exited()) return;
  if (timer_ != Loop::kNoTimer) loop_.cancel_timer(timer_);
  const Duration left = driver_->next_deadline() - boottime();
  timer_ = loop_.add_timer(std::max(left, Duration(1)), [this] {
    timer_ = Loop::kNoTimer;
    turn();
  });
}

// What the others were told decides whether an "off" of this host is a proof (R18).
void Daemon::watch_sleep() {
  static constexpr Duration kInterval{60'000};
  if (may_sleep() != may_sleep_) {
    return end(1,
               "whether this host may be suspended has changed: starting over to tell the others");
  }
  loop_.add_timer(kInterval, [this] { watch_sleep(); });
}

// Its supervisor ends a daemon whose main loop hangs, and starts the next one (WatchdogSec of the
// unit): for the others it would be neither dead nor alive.
void Daemon::tell_alive() {
  std::uint64_t patience = 0;  // microseconds
  if (::sd_watchdog_enabled(0, &patience) <= 0) return;
  ::sd_notify(0, "WATCHDOG=1");
  loop_.add_timer(Duration(patience / 3000), [this] { tell_alive(); });
}

void Daemon::end(int code, const std::string& reason) {
  exit_code_ = code;
  log(code == 0 ? LogLevel::notice : LogLevel::error, reason);
  loop_.stop();
}

// What both servers have in common. `source`: whose clients they are, in the metrics.
HttpServerOptions Daemon::http_options(const std::string& listen, const NodeSettings& settings,
                                       const char* source) {
  HttpServerOptions options;
  options.listen = listen;
  options.access = settings.web_access;
  options.on_rejected = [this, source](const char* kind) {
    metrics_->count_rejected(source, kind);
  };
  options.log = [this](const std::string& text) {
    const auto line = http_log_.admit(boottime(), text);
    if (line) loop_.post([this, line] { log(LogLevel::warning, *line); });
  };
  return options;
}

std::unique_ptr<HttpListener> Daemon::listen(Website& site, HttpServerOptions options,
                                             const char* setting) {
  return std::make_unique<HttpListener>(loop_, site, std::move(options), setting,
                                        [this](const std::string& line) {
                                          log(LogLevel::warning, line);
                                          ring();  // the next turn publishes the alarm
                                        });
}

void Daemon::make_metrics(const NodeSettings& settings) {
  metrics_ = std::make_unique<MetricsExporter>(CLUSTERD_VERSION);
  HttpServerOptions options = http_options(settings.metrics_listen, settings, "metrics");
  options.reuse = Duration(0);  // they change without notice
  options.any_name = true;      // Prometheus calls a node as its own settings do
  metrics_server_ = listen(*metrics_, std::move(options), "metrics_listen");
  observer_ = std::make_unique<Observer>(loop_, *metrics_, [this] { return take_metrics(); });
}

MetricsSnapshot Daemon::take_metrics() {
  const Controller& controller = driver_->controller();
  const ClusterTime now = controller.cluster_time(boottime());
  const Stopwatch proof;
  const auto& reserve = reserve_.look(controller.state(), now);
  metrics_->observe(Timed::reserve_proof, "", proof.seconds());
  MetricsSnapshot snapshot = snapshot_of(controller.state(), local_view(), now, reserve);
  snapshot.recording = recording_ != nullptr && recording_->wants() != Recording::Wants::nothing;
  return snapshot;
}

void Daemon::make_ports(const NodeSettings& settings) {
  events_ = std::make_unique<EventQueue>(loop_, [this](Event event) { consume(std::move(event)); });
  state_folder_ = settings.state_dir + "/state";
  store_ = std::make_unique<FileStore>(state_folder_, *events_, store_options());
  LibvirtOptions options;
  options.uri = settings.libvirt_uri;
  options.virt_type = settings.virt_type;
  options.may_sleep = may_sleep_ = may_sleep();
  options.version = CLUSTERD_VERSION;
  options.run_dir = settings.run_dir;
  options.state_dir = settings.state_dir;
  options.evidence_size = settings.evidence_size;
  options.hook = "/etc/libvirt/hooks/qemu.d/clusterd";
  options.log = [this](const std::string& line) {
    loop_.post([this, line] { log(LogLevel::info, line); });
  };
  options.called = [this](const char* function) { metrics_->count_libvirt_call(function); };
  options.returned = [this](const char* function, double seconds, bool failed) {
    metrics_->observe(Timed::libvirt_call, function, seconds);
    if (failed) metrics_->count_libvirt_error(function);
  };
  hypervisor_ = std::make_unique<LibvirtHypervisor>(std::move(options), *events_);
  fencer_ = std::make_unique<AgentFencer>(*events_);
  GuestProberOptions probing;
  probing.seed = std::random_device{}();
  probing.read_links = read_link_addresses;
  probing.counted = [this](const char* outcome) { metrics_->count_guest_check(outcome); };
  probing.timed = [this](const char* check, double seconds) {
    metrics_->observe(Timed::guest_check, check, seconds);
  };
  prober_ = std::make_unique<GuestProber>(std::move(probing), *hypervisor_, *events_);
  KeptHeartbeatOptions beating;
  beating.took = [this](const std::string& storage, double seconds) {
    metrics_->observe(Timed::heartbeat, storage, seconds);
  };
  heartbeat_ = std::make_unique<KeptHeartbeat>(loop_, *events_, std::move(beating));
  make_recorder(settings);
  make_archive(settings);
  if (!settings.notify.empty()) {
    ProgramQueueOptions notify;
    notify.program = settings.notify;
    notify.log = [this](const std::string& line) {
      loop_.post([this, line] { log(LogLevel::warning, line); });
    };
    notify_ = std::make_unique<ProgramQueue>(std::move(notify));
  }
  make_control(settings);
}

FileStoreOptions Daemon::store_options() {
  FileStoreOptions options;
  options.sync_data = [this](int fd) {
    const Stopwatch sync;
    const int result = ::fdatasync(fd);
    metrics_->observe(Timed::store_sync, "", sync.seconds());
    return result;
  };
  return options;
}

void Daemon::make_recorder(const NodeSettings& settings) {
  if (settings.recording_size == 0) return;
  FileRecordingOptions options;
  options.limit = settings.recording_size;
  options.log = [this](const std::string& line) {
    loop_.post([this, line] { log(LogLevel::warning, line); });
  };
  recording_ =
      std::make_unique<FileRecording>(settings.state_dir + "/recording", std::move(options));
  recording_->survive_crash();
  recorder_ = std::make_unique<Recorder>(*recording_, CLUSTERD_VERSION);
}

// Without it the history is what the replicated state knows.
void Daemon::make_archive(const NodeSettings& settings) {
  disk_ = std::make_unique<Worker>(loop_);
  auto archive = HistoryFile::open(settings.state_dir + "/history.sqlite");
  if (!archive) return log(LogLevel::warning, archive.error().message + ": it is not kept");
  archivist_ = std::make_unique<Archivist>(archive.value()->last());
  archive_ = std::move(archive).value();
}

void Daemon::make_control(const NodeSettings& settings) {
  // systemd replaces a daemon whose loop hangs for this long (WatchdogSec).
  static constexpr Duration kLoopTimeout{8000};
  ControlService::Hooks hooks;
  hooks.make_mirror = [this] { return make_mirror(kLoopTimeout); };
  hooks.consume = [this](Event event) { consume(std::move(event)); };
  hooks.warn = [this](const std::string& line) { log(LogLevel::warning, line); };
  control_ = std::make_unique<ControlService>(loop_, *metrics_, settings.run_dir, std::move(hooks));
}

DriverCallbacks Daemon::callbacks() {
  DriverCallbacks callbacks{.poll = [this] { return corosync_->poll(); }};
  // Hundreds of new VMs on a slow disk take longer than systemd waits for a loop that hangs.
  callbacks.alive = [] { ::sd_notify(0, "WATCHDOG=1"); };
  callbacks.log = [this](const std::string& line) { log(LogLevel::info, line); };
  callbacks.renew_boot = [this] { return renew_boot(identity_files_); };
  callbacks.exit = [this](int code, const std::string& reason) { end(code, reason); };
  callbacks.rejected = [this](NodeId sender, std::string_view reason) {
    metrics_->count_rejected(node_name(driver_->controller().state(), sender),
                             std::string(reason));
  };
  if (notify_) {
    callbacks.applied = [this](const ClusterState& state) {
      for (auto& event : news_.look(state, driver_->controller().self().node)) {
        notify_->run(std::move(event));
      }
    };
  }
  callbacks.state = [this](const ClusterState& state, const LocalView&) {
    if (!observer_->look(state, local_view())) return;
    keep_history(state);
    if (web_) web_->changed();
  };
  return callbacks;
}

Result<Loaded> Daemon::load_state(const std::string& run_dir) {
  auto stored = read_store(*store_);
  if (!stored) return stored.error();
  // Around the replay alone: a disk that is slow, and an operator who loses patience, are no crash.
  const ReplayGuard guard(run_dir + "/replaying");
  const auto crashed = guard.begin();
  if (!crashed) return crashed.error();
  if (crashed.value() >= ReplayGuard::kMost) {
    log(LogLevel::error,
        "this daemon died twice while it read its state: it goes on without it; the state is "
        "kept as *.diverged for a report of this bug");
    if (const Status aside = store_->set_aside(""); !aside) return aside.error();
    store_ = std::make_unique<FileStore>(state_folder_, *events_, store_options());
    stored = read_store(*store_);
    if (!stored) return stored.error();
  }
  Loaded loaded = start_from(stored.value(), *hypervisor_, wall_now());
  if (const Status ended = guard.end(); !ended) return ended.error();
  return loaded;
}

Status Daemon::make_watchdog(const NodeSettings& settings, const NodeIdentity& self) {
  const auto corosync = read_corosync_settings();
  if (!corosync) return corosync.error();
  KeptWatchdogOptions options;
  options.device = settings.watchdog_device;
  options.boot = self.boot.str();
  if (is_virtual_machine()) options.unsafe = kVirtualWatchdog;
  options.ring = corosync.value().ring_change;
  watchdog_ = std::make_unique<KeptWatchdog>(loop_, *events_, std::move(options));
  return ok_status();
}

Status Daemon::make_driver(const NodeIdentity& self, const std::string& run_dir) {
  auto loaded = load_state(run_dir);
  if (!loaded) return loaded.error();
  if (!loaded.value().problem.empty()) {
    log(LogLevel::error, "the stored state is not used: " + loaded.value().problem);
  }
  driver_ = std::make_unique<Driver>(
      self, std::move(loaded).value(),
      DriverPorts{group_, *store_, *hypervisor_, *fencer_, *control_, *prober_, recorder_.get(),
                  watchdog_.get(), heartbeat_.get()},
      callbacks(), boottime());
  host_queries_ =
      std::make_unique<HostQueries>(loop_, *hypervisor_, driver_->controller(), *control_);
  doorbell_ = std::make_unique<Doorbell>(*driver_, [this] { ring(); });
  CorosyncGroup::Options options;
  options.ring_read = [this](RingSnapshot ring) {
    detection_ = Duration(std::lround(ring.ring_change * 1000));
    watchdog_->set_ring(detection_);
    metrics_->publish(std::move(ring));
  };
  corosync_ = std::make_unique<CorosyncGroup>(loop_, *doorbell_, options);
  group_.set(corosync_.get());
  return ok_status();
}

void Daemon::make_web(const NodeSettings& settings, const std::string& name) {
  if (settings.web_listen == "none") return;
  mirror_ = make_mirror(Mirror::kPatience);
  site_ = std::make_unique<web::Site>(name, [this] { return mirror_->look(); });
  HttpServerOptions options = http_options(settings.web_listen, settings, "web");
  options.names.insert(lower_ascii(name));
  for (const std::string& other : settings.web_names) options.names.insert(lower_ascii(other));
  web_ = listen(*site_, std::move(options), "web_listen");
}

IdentityFiles identity_files(const NodeSettings& settings) {
  return {settings.machine_id_file, settings.boot_id_file, settings.run_dir + "/renewed-boot"};
}

Result<int> Daemon::run(const NodeSettings& settings, const NodeIdentity& self,
                        const std::string& name) {
  identity_files_ = identity_files(settings);
  make_metrics(settings);
  make_ports(settings);
  if (const Status made = make_watchdog(settings, self); !made) return made.error();
  if (const Status made = make_driver(self, settings.run_dir); !made) return made.error();
  if (const Status started = control_->start(); !started) return started.error();
  make_web(settings, name);
  for (const int signal : {SIGTERM, SIGINT}) {
    const Status set = loop_.on_signal(signal, [this] { consume(StopRequested{}); });
    if (!set) return set.error();
  }
  watch_sleep();
  ::sd_notify(0, "READY=1");  // its watchdog counts from here: reading the state takes its time
  tell_alive();
  ring();
  loop_.run();
  if (mirror_) mirror_->close();
  group_.set(nullptr);
  return exit_code_;
}

}  // namespace

Result<int> run_daemon(const NodeSettings& settings) {
  if (const Status safe = secure_directory(settings.run_dir, 0755); !safe) return safe.error();
  if (const Status safe = secure_directory(settings.state_dir, 0700); !safe) return safe.error();
  const auto lock = HostLock::take(settings.run_dir);
  if (!lock) return lock.error();
  const auto nodelist = read_nodelist();
  if (!nodelist) return nodelist.error().in("corosync must run before clusterd");
  if (const Status sound = check_corosync(); !sound) return sound.error();
  const auto self = read_identity(nodelist.value().self, identity_files(settings));
  if (!self) return self.error();
  auto loop = MainLoop::create();
  if (!loop) return loop.error();
  Log log(LogOptions{});
  Daemon daemon(*loop.value(), log);
  const NodeId here = nodelist.value().self;
  return daemon.run(settings, self.value(), nodelist.value().nodes.at(here).name);
}

}  // namespace clusterd
