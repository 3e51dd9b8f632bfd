#include "clusterd/daemon/daemon.h"

#include <syslog.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <csignal>
#include <map>
#include <memory>
#include <optional>
#include <thread>

#include "clusterd/adapters/console/viewer_socket.h"
#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/corosync_group.h"
#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/host/pacemaker.h"
#include "clusterd/adapters/host/secure_directory.h"
#include "clusterd/adapters/host/sleep.h"
#include "clusterd/adapters/metrics/metrics_exporter.h"
#include "clusterd/adapters/qb/log.h"
#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/adapters/store/file_recording.h"
#include "clusterd/audit/config_archive.h"
#include "clusterd/base/text.h"
#include "clusterd/daemon/group_links.h"
#include "clusterd/daemon/heap.h"
#include "clusterd/daemon/identity.h"
#include "clusterd/daemon/monitors/bridge_watch.h"
#include "clusterd/daemon/monitors/calendar_watch.h"
#include "clusterd/daemon/monitors/libvirt_watch.h"
#include "clusterd/daemon/monitors/link_guard.h"
#include "clusterd/daemon/monitors/mirror_guard.h"
#include "clusterd/daemon/monitors/network_watch.h"
#include "clusterd/daemon/monitors/port_watch.h"
#include "clusterd/daemon/monitors/secret_watch.h"
#include "clusterd/daemon/monitors/sensor_watch.h"
#include "clusterd/daemon/monitors/space_watch.h"
#include "clusterd/daemon/monitors/split_rank.h"
#include "clusterd/daemon/monitors/volume_group_watch.h"
#include "clusterd/daemon/node_adapters.h"
#include "clusterd/daemon/services/console_service.h"
#include "clusterd/daemon/services/control_service.h"
#include "clusterd/daemon/services/history_writer.h"
#include "clusterd/daemon/services/host_queries.h"
#include "clusterd/daemon/services/http_listener.h"
#include "clusterd/daemon/services/load_api.h"
#include "clusterd/daemon/services/metrics_frontend.h"
#include "clusterd/daemon/services/notify_service.h"
#include "clusterd/daemon/services/satellite_service.h"
#include "clusterd/daemon/services/vm_data_workers.h"
#include "clusterd/daemon/services/web_frontend.h"
#include "clusterd/daemon/stopwatch.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/lifecycle/fence_exit.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/web.h"
#include "clusterd/os/file.h"
#include "clusterd/os/space_reserve.h"
#include "clusterd/os/worker.h"
#include "clusterd/runtime/driver.h"
#include "clusterd/runtime/log_limiter.h"
#include "clusterd/runtime/metrics_collector.h"
#include "clusterd/web/action_api.h"
#include "clusterd/web/alert_webhook.h"
#include "clusterd/web/api.h"
#include "fencing/census/census_exchange.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

const char* level_name(qb::LogLevel level) {
  static constexpr const char* kNames[] = {"error", "warning", "notice", "info", "debug"};
  return kNames[static_cast<std::size_t>(level)];
}

IdentityFiles identity_files(const config::NodeSettings& settings) {
  return {settings.machine_id_file, settings.boot_id_file, settings.run_dir + "/renewed-boot"};
}

class Daemon {
 public:
  Daemon(qb::MainLoop& loop, qb::Log& log, const config::NodeSettings& settings)
      : loop_(loop), log_(log), settings_(settings) {
    readers_->after_long_read = trim_heap;
  }

  // `name` is this node's name in corosync.conf.
  [[nodiscard]] Result<int> run(const NodeIdentity& self, const std::string& name);
  // Precondition: run() has returned.
  [[nodiscard]] const ClusterState& state() const { return driver_->controller().state(); }

 private:
  using LogFunction = std::function<void(const std::string&)>;

  void consume(Event event);
  void seal_and_post(ClientRequest request);
  void log(qb::LogLevel level, const std::string& line);
  [[nodiscard]] LogFunction warn_from_any_thread();
  [[nodiscard]] LogFunction on_listener_change();
  [[nodiscard]] LocalView with_daemon_facts(LocalView local) const;
  [[nodiscard]] std::unique_ptr<StateCache> make_cache(Duration timeout) const;
  [[nodiscard]] console::ReadLoad load_reader() const;
  void wake();
  void run_driver();
  void watch_sleep();
  void watch_pacemaker();
  void watch_space();
  void notify_alive();
  void stop(int code, const std::string& reason);
  [[nodiscard]] http::HttpServerOptions http_options(const std::string& listen, const char* source);
  void make_metrics();
  void make_audit(const std::string& name);
  void keep_configuration(const ClusterState& state);
  void publish_split_rank(const ClusterState& state);
  void make_ports();
  void make_recorder();
  void make_control();
  [[nodiscard]] DriverCallbacks callbacks();
  [[nodiscard]] Status make_driver(const NodeIdentity& self);
  void join_group(NodeId self);
  void make_web(const std::string& name);

  qb::MainLoop& loop_;
  qb::Log& log_;
  const config::NodeSettings& settings_;
  LogLimiter http_log_;
  int exit_code_ = 0;
  // Such a daemon learns of no `disarm` or changed setting, so it must not act on its host. Its
  // link probes would also make other nodes count on it for a majority (R37).
  bool unwritable_ = false;
  Duration detection_{0};  // the time that Corosync needs to detect a dead node; 0 if unknown
  std::vector<Notice> link_alarms_;
  SplitRank split_rank_{settings_.run_dir};
  struct WatchedHost {
    const bool can_sleep = host::may_sleep();  // as reported to the other nodes
    bool runs_pacemaker = false;
  };
  WatchedHost host_;
  struct NextRun {
    bool posted = false;
    Loop::TimerId timer = Loop::kNoTimer;
  };
  NextRun next_run_;    // of the driver
  Instant trimmed_at_;  // the heap
  const std::shared_ptr<StateReaders> readers_ = std::make_shared<StateReaders>();

  // These are destroyed in reverse order, so each one's threads may use the earlier ones.
  LateGroup group_;
  AccessGate gate_{settings_};
  std::unique_ptr<metrics::MetricsExporter> metrics_;
  std::unique_ptr<MetricsFrontend> metrics_server_;
  std::unique_ptr<HostQueries> host_queries_;  // outlives the hypervisor's threads
  std::unique_ptr<NodeAdapters> adapters_;
  std::unique_ptr<HistoryWriter> history_;
  std::unique_ptr<audit::AuditTrail> audit_;
  std::unique_ptr<audit::ConfigArchive> versions_;
  std::unique_ptr<ControlService> control_;
  std::unique_ptr<MetricsCollector> collector_;
  std::unique_ptr<NotifyService> notify_;            // null if no `notify` program is configured
  std::unique_ptr<store::FileRecording> recording_;  // null if recording is disabled
  std::unique_ptr<Recorder> recorder_;
  std::unique_ptr<SatelliteService> satellites_;
  census::CensusClient censuses_{
      loop_,
      {[this](ReportCensus census) { consume(std::move(census)); },
       [this](const std::string& line) { log(qb::LogLevel::warning, line); }}};
  VolumeGroupWatch volume_groups_{loop_, settings_.run_dir, warn_from_any_thread()};
  std::unique_ptr<NetworkWatch> networks_;
  std::unique_ptr<Driver> driver_;
  Worker background_{loop_};  // encodes and decodes snapshots
  std::unique_ptr<SensorWatch> sensors_;
  std::unique_ptr<MirrorGuard> mirror_guard_;
  std::unique_ptr<SecretWatch> secrets_;
  std::unique_ptr<SpaceWatch> space_;
  std::unique_ptr<CorosyncLink> corosync_;  // null on a satellite
  std::unique_ptr<LinkGuard> link_guard_;   // also null if link_probe_port is 0, or if unwritable_
  web::AlertWebhook alerts_{
      loop_, ControlService::kFirstWebhookClient,
      [this]() -> const ClusterState& { return driver_->controller().state(); },
      [this](Event event) { control_->relay_alert(std::move(event)); }};
  std::unique_ptr<VmDataWorkers> vm_data_;   // null unless web_actions is set
  std::unique_ptr<web::ActionApi> actions_;  // null if web_listen is `none`
  std::unique_ptr<LoadApi> load_api_;        // likewise
  std::unique_ptr<WebFrontend> web_;         // likewise
  std::unique_ptr<ConsoleService> consoles_;
};

void Daemon::consume(Event event) {
  if (!driver_) return;
  if (const auto* request = std::get_if<ClientRequest>(&event)) {
    const RequestKind kind = classify(request->request).kind;
    if (kind == RequestKind::host_query) {
      const auto done = std::bind_front(&ControlService::reply, control_.get(), request->client);
      if (const auto* wanted = std::get_if<GetAudit>(&request->request)) {
        return audit_->query(request->client, *wanted, done);
      }
      if (const auto* wanted = std::get_if<GetConfigurationHistory>(&request->request)) {
        return versions_->query(*wanted, done);
      }
      return host_queries_->start(request->client, request->request);
    }
    // The command would time out, and might take effect much later.
    if (kind == RequestKind::change && corosync_ &&
        corosync_->ring().is_stalled(watchdog::boottime())) {
      return control_->reply(request->client,
                             {ReplyCode::unavailable, {notice::ring_not_delivering()}});
    }
    // The daemon exits if its queue of unsent group messages overflows, so operator commands may
    // use only a quarter of it.
    const bool is_sent = kind == RequestKind::change || kind == RequestKind::inquiry;
    if (is_sent && driver_->unsent() > Outbox::kMaxWaiting / 4) {
      metrics_->count_rejected("local_client", "too_many_requests");
      return control_->reply(request->client,
                             {ReplyCode::unavailable, {notice::control_outbox_full()}});
    }
    const auto* pairing = std::get_if<PairSite>(&request->request);
    if (pairing != nullptr && pairing->credentials) return seal_and_post(*request);
  }
  driver_->post(std::move(event));
  wake();
}

// Encrypts the key of a pairing before the driver records the request.
void Daemon::seal_and_post(ClientRequest request) {
  const auto post = [this, request](Result<SiteCredentials> sealed) {
    const std::string& site = std::get<PairSite>(request.request).site;
    if (!sealed) {
      const Notice cause = notice::pair_credentials_unusable(site, sealed.error().message);
      return control_->reply(request.client, {ReplyCode::rejected, {cause}});
    }
    driver_->post(ClientRequest{request.client, PairSite{site, sealed.value()}, request.user});
    wake();
  };
  adapters_->site_link().seal(*std::get<PairSite>(request.request).credentials,
                              driver_->controller().state().name, post);
}

void Daemon::log(qb::LogLevel level, const std::string& line) {
  log_.log(level, line);
  if (metrics_) metrics_->count_log_message(level_name(level));
}

Daemon::LogFunction Daemon::warn_from_any_thread() {
  return [this](const std::string& line) {
    loop_.post([this, line] { log(qb::LogLevel::warning, line); });
  };
}

Daemon::LogFunction Daemon::on_listener_change() {
  return [this](const std::string& line) {
    log(qb::LogLevel::warning, line);
    wake();  // the next run of the driver publishes the alarm
  };
}

LocalView Daemon::with_daemon_facts(LocalView local) const {
  local.detection = detection_;
  if (corosync_) corosync_->ring().report(local, watchdog::boottime());
  if (host_.runs_pacemaker) local.alarms.push_back(notice::alarm_pacemaker_running());
  if (audit_->alarm()) local.alarms.push_back(*audit_->alarm());
  if (versions_->alarm()) local.alarms.push_back(*versions_->alarm());
  if (sensors_->alarm()) local.alarms.push_back(*sensors_->alarm());
  if (mirror_guard_->alarm()) local.alarms.push_back(*mirror_guard_->alarm());
  local.alarms.insert(local.alarms.end(), secrets_->alarms().begin(), secrets_->alarms().end());
  if (space_ && space_->alarm()) local.alarms.push_back(*space_->alarm());
  if (adapters_->hypervisor().stuck_threads() > 0) {
    const std::string name = node_name(driver_->controller().state(), local.node);
    local.alarms.push_back(notice::alarm_libvirt_unresponsive(name));
  }
  local.alarms.insert(local.alarms.end(), link_alarms_.begin(), link_alarms_.end());
  if (link_guard_) link_guard_->add_alarms(local.alarms);
  satellites_->add_alarms(local.alarms);
  for (const HttpListener* listener :
       {&metrics_server_->listener(), web_ ? &web_->listener() : nullptr}) {
    if (listener != nullptr && listener->problem()) local.alarms.push_back(*listener->problem());
  }
  if (const auto& problem = adapters_->site_link().problem()) local.alarms.push_back(*problem);
  if (consoles_ && consoles_->problem()) local.alarms.push_back(*consoles_->problem());
  return local;
}

// All state queries, from clusterctl and over HTTP, and the metrics are served from such a cache.
std::unique_ptr<StateCache> Daemon::make_cache(Duration timeout) const {
  const auto source = [this] {
    const Controller& controller = driver_->controller();
    return StateCache::Source{controller.state(), with_daemon_facts(controller.local_view()),
                              controller.cluster_time(watchdog::boottime())};
  };
  return std::make_unique<StateCache>(loop_, source, timeout,
                                      history_ ? history_->archive() : nullptr, readers_);
}

console::ReadLoad Daemon::load_reader() const {
  return [this](const LoadQuery& query) { return adapters_->load_sampler().history(query); };
}

// Runs the driver after the current callback has returned.
void Daemon::wake() {
  if (next_run_.posted) return;
  next_run_.posted = true;
  loop_.post([this] { run_driver(); });
}

void Daemon::run_driver() {
  next_run_.posted = false;
  const Stopwatch work;
  driver_->run_pending(watchdog::boottime());
  gate_.update(driver_->controller().state());
  adapters_->replication().set_feature_level(state().feature_level);
  metrics_->observe(metrics::Timed::event_loop, "", work.seconds());
  constexpr double kLongTurn = 0.1;
  constexpr Duration kTrimInterval{20000};  // a scratch state is freed without a long turn
  const Instant ended = watchdog::boottime();
  if (work.seconds() > kLongTurn || ended - trimmed_at_ > kTrimInterval) {
    trimmed_at_ = ended;
    background_.submit([] {
      trim_heap();
      return [] {};
    });
  }
  const libvirt::LibvirtHypervisor& hypervisor = adapters_->hypervisor();
  metrics_->publish(
      std::map<std::string, std::size_t>{{"events", adapters_->events().waiting()},
                                         {"group_messages", driver_->unsent()},
                                         {"libvirt_calls", hypervisor.waiting()},
                                         {"stuck_libvirt_calls", hypervisor.stuck_threads()},
                                         {"clients", control_->clients()}});
  metrics_->publish(
      metrics::LoopSnapshot{driver_->controller().state().position.index.value,
                            std::chrono::duration<double>(loop_.longest_turn()).count()});
  metrics_server_->set_recording(recording_ && recording_->state() != Recording::State::stopped);
  if (driver_->exited()) return;
  if (next_run_.timer != Loop::kNoTimer) loop_.cancel_timer(next_run_.timer);
  const Duration left = driver_->next_deadline() - watchdog::boottime();
  next_run_.timer = loop_.add_timer(std::max(left, Duration(1)), [this] {
    next_run_.timer = Loop::kNoTimer;
    run_driver();
  });
}

// A fence device also reports a suspended host as "off", although its VMs may resume. The other
// nodes must therefore know whether this host can be suspended before they trust "off" (R17, R18).
void Daemon::watch_sleep() {
  static constexpr Duration kInterval{60'000};
  if (host::may_sleep() != host_.can_sleep) {
    return stop(1, "Suspend was enabled or disabled on this host. Restarting to report the change");
  }
  loop_.add_timer(kInterval, [this] { watch_sleep(); });
}

// Only raises an alarm. Stopping Pacemaker would stop the VMs that it manages.
void Daemon::watch_pacemaker() {
  static constexpr Duration kInterval{10'000};
  background_.submit([this] {
    return [this, running = host::is_pacemaker_running()] {
      loop_.add_timer(kInterval, [this] { watch_pacemaker(); });
      if (running == host_.runs_pacemaker) return;
      host_.runs_pacemaker = running;
      if (running) log(qb::LogLevel::error, render(notice::alarm_pacemaker_running()));
      wake();  // the next run of the driver publishes the change
    };
  });
}

// The recording and the history archive give way to the files that a recovery needs.
void Daemon::watch_space() {
  SpaceWatch::Hooks hooks;
  hooks.post = [this](Event event) { consume(std::move(event)); };
  hooks.snapshot_bytes = [this] { return adapters_->store().snapshot_bytes(); };
  hooks.warn = [this](const std::string& line) { log(qb::LogLevel::warning, line); };
  hooks.on_measured = [this, was_full = false]() mutable {
    const bool full = space_->alarm().has_value();
    if (full) {
      history_->pause();
      if (recording_) recording_->pause("its file system is full");
    } else {
      history_->resume();
      if (recording_) recording_->resume();
    }
    if (std::exchange(was_full, full) != full) wake();  // the driver publishes the change
  };
  space_ = std::make_unique<SpaceWatch>(loop_, settings_, std::move(hooks));
}

// systemd restarts the daemon if its main loop hangs (WatchdogSec). Otherwise it would remain a
// group member that never responds.
void Daemon::notify_alive() {
  std::uint64_t timeout = 0;  // microseconds
  if (::sd_watchdog_enabled(0, &timeout) <= 0) return;
  ::sd_notify(0, "WATCHDOG=1");
  loop_.add_timer(Duration(timeout / 3000), [this] { notify_alive(); });
}

void Daemon::stop(int code, const std::string& reason) {
  exit_code_ = code;
  log(code == 0 ? qb::LogLevel::notice : qb::LogLevel::error, reason);
  loop_.stop();
}

// Returns the options that both HTTP servers share. `source` labels rejections in the metrics.
http::HttpServerOptions Daemon::http_options(const std::string& listen, const char* source) {
  http::HttpServerOptions options;
  options.listen = listen;
  options.access = settings_.web_access;
  options.on_rejected = [this, source](const char* kind) {
    metrics_->count_rejected(source, kind);
  };
  options.log = [this](const std::string& text) {
    const auto line = http_log_.admit(watchdog::boottime(), text);
    if (line) loop_.post([this, line] { log(qb::LogLevel::warning, *line); });
  };
  return options;
}

void Daemon::make_metrics() {
  metrics_ = std::make_unique<metrics::MetricsExporter>(CLUSTERD_VERSION);
  http::HttpServerOptions options = http_options(settings_.metrics_listen, "metrics");
  options.cache_lifetime = Duration(0);  // metrics change without a call of changed()
  options.needs_login = [this] { return gate_.needs_login(ReadInterface::metrics); };
  options.identify = [this](const std::string& token, const std::string&) {
    return gate_.unlimited_reader(token);
  };
  options.wrong_token.body = "a valid token that is not limited by labels is required\n";
  options.any_name = true;  // Prometheus uses the host name of its own configuration
  metrics_server_ =
      std::make_unique<MetricsFrontend>(loop_, *metrics_, make_cache(StateCache::kDefaultTimeout),
                                        std::move(options), on_listener_change());
  collector_ = std::make_unique<MetricsCollector>(*metrics_);
}

void Daemon::make_audit(const std::string& name) {
  const auto publish = [this](const std::optional<Notice>& alarm) {
    if (alarm) log(qb::LogLevel::error, render(alarm));
    wake();  // the next run of the driver publishes the change
  };
  audit::TrailOptions options{settings_.state_dir + "/audit.sqlite", name};
  options.system_log = [](const std::string& record) {
    ::syslog(LOG_AUTHPRIV | LOG_INFO, "audit: %s", record.c_str());
  };
  options.on_alarm = [this, publish] { publish(audit_->alarm()); };
  // Any user can cause records, so half of the reserve is left for the replicated state.
  options.make_room = [reserve = SpaceReserve(settings_.state_dir),
                       keep = settings_.state_reserve / 2] {
    return reserve.make_room(SpaceReserve::kSlice, keep) > 0;
  };
  options.unsaved_marks = {settings_.state_dir + "/audit.unsaved",
                           settings_.run_dir + "/audit.unsaved"};
  audit_ = std::make_unique<audit::AuditTrail>(loop_, std::move(options));
  versions_ = std::make_unique<audit::ConfigArchive>(
      loop_, settings_.state_dir + "/configurations.sqlite", name,
      [this, publish] { publish(versions_->alarm()); });
}

void Daemon::keep_configuration(const ClusterState& state) {
  if (versions_->update(state)) audit_->set_configuration(state.config);
}

void Daemon::publish_split_rank(const ClusterState& state) {
  const Status done = split_rank_.publish(state, driver_->controller().self().node,
                                          link_guard_ && link_guard_->has_left());
  if (done) return;
  log(qb::LogLevel::warning,
      "A quorum device may favor the stale copy of a mirror: " + done.error().message);
}

void Daemon::make_ports() {
  NodeAdapters::Hooks hooks;
  hooks.consume = [this](Event event) { consume(std::move(event)); };
  hooks.log = [this](qb::LogLevel level, const std::string& line) { log(level, line); };
  hooks.on_listener_change = on_listener_change();
  adapters_ = std::make_unique<NodeAdapters>(loop_, *metrics_, settings_, host_.can_sleep, hooks);
  make_recorder();
  history_ = std::make_unique<HistoryWriter>(
      loop_, settings_.state_dir + "/history.sqlite",
      [this](const std::string& line) { log(qb::LogLevel::warning, line); });
  make_control();
}

void Daemon::make_recorder() {
  if (settings_.recording_size == 0) return;
  recording_ = std::make_unique<store::FileRecording>(
      settings_.state_dir + "/recording",
      store::FileRecordingOptions{.limit = settings_.recording_size,
                                  .log = warn_from_any_thread()});
  recording_->flush_on_crash();
  recorder_ = std::make_unique<Recorder>(*recording_, CLUSTERD_VERSION);
}

void Daemon::make_control() {
  // systemd replaces a daemon whose loop hangs for this long (WatchdogSec).
  static constexpr Duration kLoopTimeout{8000};
  ControlService::Hooks hooks;
  hooks.make_cache = [this] { return make_cache(kLoopTimeout); };
  hooks.consume = [this](Event event) { consume(std::move(event)); };
  hooks.warn = [this](const std::string& line) { log(qb::LogLevel::warning, line); };
  hooks.state = [this]() -> const ClusterState& { return driver_->controller().state(); };
  hooks.outdated = [this] {
    const Controller& controller = driver_->controller();
    return outdated_notice(controller.state(), with_daemon_facts(controller.local_view()));
  };
  hooks.reply_to_webhook = std::bind_front(&web::AlertWebhook::reply, &alerts_);
  hooks.open_console = [this](const auto&... arguments) { consoles_->open(arguments...); };
  control_ = std::make_unique<ControlService>(loop_, *metrics_, *audit_, gate_, settings_.run_dir,
                                              std::move(hooks));
}

DriverCallbacks Daemon::callbacks() {
  DriverCallbacks callbacks;
  callbacks.poll = [this] {
    satellites_->links().deliver();
    return !corosync_ || corosync_->group().poll();
  };
  // Keeps systemd from restarting the daemon during one long step: saving a received snapshot
  // on a slow disk can take a large part of WatchdogSec.
  callbacks.alive = [] { ::sd_notify(0, "WATCHDOG=1"); };
  callbacks.log = [this](const std::string& line) { log(qb::LogLevel::info, line); };
  callbacks.renew_boot = [this] { return renew_boot(identity_files(settings_)); };
  callbacks.exit = [this](int code, const std::string& reason) { stop(code, reason); };
  callbacks.rejected = [this](NodeId sender, std::string_view reason) {
    metrics_->count_rejected(node_name(driver_->controller().state(), sender), std::string(reason));
  };
  callbacks.background = [this](BackgroundJob job) {
    background_.submit([this, job = std::move(job)] {
      auto ended = job();
      trim_heap();
      return [this, finish = std::move(ended)] {
        finish();
        wake();
      };
    });
  };
  callbacks.stepped = [this](const ClusterState& state) {
    volume_groups_.update(state);
    if (driver_ && !unwritable_) networks_->update(state, driver_->controller().self().node);
  };
  callbacks.applied = [this](const ClusterState& state) {
    keep_configuration(state);
    publish_split_rank(state);
    if (notify_) notify_->on_applied(state, driver_->controller().self().node);
  };
  callbacks.state = [this](const ClusterState& state, const LocalView& local) {
    keep_configuration(state);
    if (!collector_->update(state, with_daemon_facts(local))) return;
    history_->update(state);
    if (web_) web_->listener().changed();
  };
  return callbacks;
}

Status Daemon::make_driver(const NodeIdentity& self) {
  auto loaded = adapters_->load_state();
  if (!loaded) return loaded.error();
  if (loaded.value().problem) {
    log(qb::LogLevel::error, "The stored state cannot be used: " + render(loaded.value().problem));
  }
  if (const std::string& problem = loaded.value().start.write_problem; !problem.empty()) {
    log(qb::LogLevel::error, "The cluster state cannot be written: " + problem);
    unwritable_ = true;
  }
  NodeAdapters& node = *adapters_;
  DriverPorts ports{
      group_,        node.store(),    node.hypervisor(), node.fencer(),     *control_,
      node.prober(), recorder_.get(), &node.watchdog(),  &node.heartbeat(), &node.resources()};
  ports.disks = &node.disks();
  networks_ = std::make_unique<NetworkWatch>(loop_, node.checker(), node.events(),
                                             settings_.libvirt_uri, warn_from_any_thread());
  ports.checker = networks_.get();
  ports.site_link = &node.site_link();
  ports.replication = &node.replication();
  ports.mirrors = &node.mirrors();
  ports.volumes = &node.volumes();
  ports.censuses = &censuses_;
  if (settings_.libvirt_uri != kNoLibvirt) {
    ports.load = &node.load_sampler();
    ports.backups = &node.backups();
    if (Status started = node.backups().start(); !started) return started;
  }
  satellites_ = std::make_unique<SatelliteService>(
      loop_, self,
      SatelliteService::Hooks{[this](Event event) { consume(std::move(event)); },
                              warn_from_any_thread(), [this] { wake(); }});
  ports.links = &satellites_->links();
  driver_ = std::make_unique<Driver>(self, std::move(loaded).value(), ports, callbacks(),
                                     watchdog::boottime());
  if (Status started = satellites_->start(*driver_, driver_->controller()); !started)
    return started;
  host_queries_ =
      std::make_unique<HostQueries>(loop_, node.hypervisor(), driver_->controller(), *control_);
  sensors_ = std::make_unique<SensorWatch>(
      loop_, driver_->controller(), [this](Event event) { consume(std::move(event)); },
      [this] {
        if (sensors_->alarm()) log(qb::LogLevel::warning, render(sensors_->alarm()));
        wake();  // the next run of the driver publishes the change
      });
  mirror_guard_ = std::make_unique<MirrorGuard>(
      loop_, driver_->controller(), settings_.run_dir + "/mirrors", [this] {
        if (mirror_guard_->alarm()) log(qb::LogLevel::warning, render(mirror_guard_->alarm()));
        wake();
      });
  secrets_ = std::make_unique<SecretWatch>(loop_, driver_->controller(), [this] {
    for (const Notice& alarm : secrets_->alarms()) log(qb::LogLevel::warning, render(alarm));
    wake();
  });
  if (self.kind == NodeKind::voter) join_group(self.node);
  return ok_status();
}

void Daemon::join_group(NodeId self) {
  corosync::CorosyncGroup::Options options;
  options.on_statistics = [this](RingSnapshot ring) {
    detection_ = Duration(std::lround(ring.ring_change * 1000));
    adapters_->watchdog().set_ring(detection_);
    if (link_guard_) link_guard_->complete(ring);
    link_alarms_ = link_alarms(ring);
    metrics_->publish(std::move(ring));
  };
  corosync_ = std::make_unique<CorosyncLink>(loop_, self, *driver_, [this] { wake(); }, options);
  group_.set(&corosync_->group());
  if (settings_.link_probe_port == 0 || unwritable_) return;
  // A stalled ring applies no entry, so a node that leaves it must publish that by itself.
  const auto on_alarm = [this, warn = on_listener_change()](const std::string& text) {
    publish_split_rank(driver_->controller().state());
    warn(text);
  };
  link_guard_ = std::make_unique<LinkGuard>(
      loop_, driver_->controller(), corosync_->ring(), settings_.link_probe_port,
      LinkGuard::Hooks{[this](Event event) { consume(std::move(event)); }, on_alarm});
}

void Daemon::make_web(const std::string& name) {
  if (settings_.web_listen == "none") return;
  http::HttpServerOptions options = http_options(settings_.web_listen, "web");
  options.names.insert(lower_ascii(name));
  for (const std::string& other : settings_.web_names) options.names.insert(lower_ascii(other));
  options.wrong_token = web::api_error(401, notice::api_token_invalid());
  options.on_wrong_secret = [this](const std::string& address) {
    audit_->deny({"", "", "http", address}, AuditAction{"authenticate"},
                 notice::api_wrong_secret());
  };
  options.proxy = settings_.web_proxy;
  options.on_proxy_denial = [this](const std::string& address, const http::ProxyDenial& denial) {
    audit_->deny({denial.user, "", "http", address}, AuditAction{"authenticate"}, denial.cause);
  };
  if (!settings_.alert_token.empty()) {
    options.handlers.push_back(alerts_.handler(settings_.alert_token));
  }
  options.needs_login = [this] { return gate_.needs_login(ReadInterface::web); };
  if (settings_.web_actions) vm_data_ = std::make_unique<VmDataWorkers>(loop_);
  actions_ = std::make_unique<web::ActionApi>(web::ActionApi::Ports{
      loop_, gate_.directory(), *control_, *audit_, vm_data_.get(),
      [this]() -> const ClusterState& { return driver_->controller().state(); }, watchdog::boottime,
      http::random_secret, options.needs_login});
  options.handlers.push_back(actions_->handler());
  options.identify = std::bind_front(&web::ActionApi::identify, actions_.get());
  if (settings_.web_actions) {
    options.web_socket_path = web::kConsoleSocketPath;
    options.redeem = std::bind_front(console::redeem_ticket, settings_.run_dir);
  }
  load_api_ = std::make_unique<LoadApi>(loop_, driver_->controller(), settings_.console_port,
                                        load_reader());
  options.get_later = std::bind_front(&LoadApi::get, load_api_.get());
  web_ = std::make_unique<WebFrontend>(
      loop_, [this] { return make_cache(StateCache::kDefaultTimeout); }, name,
      settings_.web_actions, std::move(options), on_listener_change());
}

Result<int> Daemon::run(const NodeIdentity& self, const std::string& name) {
  make_metrics();
  make_audit(name);
  make_ports();
  if (Status opened = adapters_->open_watchdog(self.boot, self.kind); !opened)
    return opened.error();
  if (const Status made = make_driver(self); !made) return made.error();
  gate_.update(driver_->controller().state());
  if (const Status started = control_->start(); !started) return started.error();
  make_web(name);
  if (!settings_.notify.empty()) {
    notify_ = std::make_unique<NotifyService>(loop_, settings_, self.kind,
                                              make_cache(StateCache::kDefaultTimeout),
                                              warn_from_any_thread());
  }
  consoles_ = std::make_unique<ConsoleService>(loop_, driver_->controller(), *control_, settings_,
                                               load_reader(), on_listener_change());
  for (const int signal : {SIGTERM, SIGINT}) {
    const Status set = loop_.on_signal(signal, [this] { consume(StopRequested{}); });
    if (!set) return set.error();
  }
  watch_sleep();
  std::optional<LibvirtWatch> libvirt_watch;
  if (!unwritable_) {
    libvirt_watch.emplace(
        loop_,
        LibvirtWatch::Hooks{
            [this]() -> const ClusterState& { return driver_->controller().state(); },
            [this] { return adapters_->hypervisor().kill_hung_daemon(watchdog::boottime()); },
            [this](const std::string& line) { log(qb::LogLevel::warning, line); }});
  }
  watch_pacemaker();
  watch_space();
  BridgeWatch bridges(loop_, driver_->controller(),
                      {[this] { return with_daemon_facts(driver_->controller().local_view()); },
                       [this](Event event) { consume(std::move(event)); }, warn_from_any_thread(),
                       [this] { return networks_->faults(); }});
  CalendarWatch calendar(loop_, driver_->controller(), settings_.web_access.tls,
                         [this](Event event) { consume(std::move(event)); });
  PortWatch ports(loop_, driver_->controller(), settings_,
                  [this](const std::string& line) { log(qb::LogLevel::warning, line); });
  // WatchdogSec applies from here on, so loading a large state is not limited by it.
  ::sd_notify(0, "READY=1");
  notify_alive();
  wake();
  loop_.run();
  group_.set(nullptr);
  return exit_code_;
}

struct OwnEntry {
  NodeId id;
  std::string name;
  NodeKind kind;
};

// Returns this host's entry in corosync.conf. Fails if the host cannot be such a node.
Result<OwnEntry> find_own_entry(const config::NodeSettings& settings) {
  const auto satellite = corosync::read_satellite_id();
  if (!satellite) return satellite.error();
  if (const std::optional<NodeId> id = satellite.value()) {
    const auto section = corosync::read_satellite_section();
    if (!section) return section.error();
    if (!section.value().satellites.contains(*id)) return corosync::unlisted_satellite(*id);
    if (settings.libvirt_uri == kNoLibvirt) {
      return Error{"a satellite cannot be a quorum node. Remove `libvirt_uri` from clusterd.yaml"};
    }
    return OwnEntry{*id, section.value().satellites.at(*id).name, NodeKind::satellite};
  }
  const auto nodelist = corosync::read_nodelist();
  if (!nodelist) return nodelist.error().in("Corosync must be running before clusterd starts");
  if (const Status valid = corosync::check_corosync(); !valid) return valid.error();
  const NodeId id = nodelist.value().self;
  return OwnEntry{id, nodelist.value().nodes.at(id).name, NodeKind::voter};
}

// Sets `pause` if the daemon must stay out of the group after its exit.
Result<int> run_until_exit(config::NodeSettings settings, Duration& pause) {
  configure_heap();
  if (auto safe = host::secure_directory(settings.run_dir, 0755); !safe) return safe.error();
  if (auto safe = host::secure_directory(settings.state_dir, 0700); !safe) return safe.error();
  const auto lock = lock_host(settings.run_dir);
  if (!lock) return lock.error();
  const auto own = find_own_entry(settings);
  if (!own) return own.error();
  const auto identity = read_identity(own.value().id, identity_files(settings));
  if (!identity) return identity.error();
  NodeIdentity self = identity.value();
  self.kind = own.value().kind;
  if (self.kind == NodeKind::satellite) settings.watchdog_device.clear();  // R40
  auto loop = qb::MainLoop::create();
  if (!loop) return loop.error();
  qb::Log log(qb::LogOptions{});
  Daemon daemon(*loop.value(), log, settings);
  Result<int> ended = daemon.run(self, own.value().name);
  if (ended && ended.value() == kExitForFence)
    pause = pause_for_fence(daemon.state().nodes.at(self.node));
  return ended;
}

}  // namespace

Result<int> run_daemon(const config::NodeSettings& settings) {
  Duration pause{0};
  const Result<int> ended = run_until_exit(settings, pause);
  if (pause == Duration(0)) return ended;
  // systemd would start a new daemon within a second, and its return would cancel the fence.
  for (const int signal : {SIGTERM, SIGINT}) std::signal(signal, SIG_DFL);
  constexpr Duration kStep{1000};
  for (Duration left = pause; left > Duration(0); left -= kStep) {
    ::sd_notify(0, "WATCHDOG=1");
    std::this_thread::sleep_for(kStep);
  }
  return ended;
}

}  // namespace clusterd::node_daemon
