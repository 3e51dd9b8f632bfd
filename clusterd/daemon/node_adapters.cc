#include "clusterd/daemon/node_adapters.h"

#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <random>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/adapters/host/virtual_machine.h"
#include "clusterd/adapters/store/replay_guard.h"
#include "clusterd/daemon/monitors/calendar_watch.h"
#include "clusterd/daemon/stopwatch.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/settings_file.h"
#include "clusterd/os/wall_clock.h"
#include "resource-agents/colo/colo_driver.h"
#include "resource-agents/disks/rbd_tool.h"
#include "resource-agents/firmware_copies/copy_finder.h"
#include "resource-agents/libvirt/files/hook_probe.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"

namespace clusterd::node_daemon {
namespace {

probes::GuestProberOptions prober_options(metrics::MetricsExporter& metrics) {
  probes::GuestProberOptions options;
  options.seed = std::random_device{}();
  options.read_links = corosync::read_link_addresses;
  options.read_interfaces =
      [](VmId vm, const std::string& name) -> Result<std::vector<libvirt::GuestInterface>> {
    const auto domain = libvirt::find_recorded_domain(vm, name);
    if (!domain) return domain.error();
    if (!domain.value()) return Error{"libvirt has no status file for the VM"};
    return domain.value()->interfaces;
  };
  options.counted = [&metrics](const char* outcome) { metrics.count_guest_check(outcome); };
  options.timed = [&metrics](const char* check, double seconds) {
    metrics.observe(metrics::Timed::guest_check, check, seconds);
  };
  return options;
}

disks::DiskWatcherOptions disk_options(const config::NodeSettings& settings,
                                       metrics::MetricsExporter& metrics,
                                       std::function<void(const std::string&)> warn) {
  disks::DiskWatcherOptions options;
  options.uri = settings.libvirt_uri;
  options.nfs.files.boot_id = settings.boot_id_file;
  options.nfs.warn = std::move(warn);
  options.detect_hung_io = settings.detect_hung_io;
  options.exports_local_files = read_keys("/etc/libvirt/qemu.conf").contains("shared_filesystems");
  options.called = [&metrics](const char* function) { metrics.count_libvirt_call(function); };
  return options;
}

storage::HeartbeatClientOptions heartbeat_options(const config::NodeSettings& settings,
                                                  metrics::MetricsExporter& metrics) {
  storage::HeartbeatClientOptions options;
  options.read_ceph_key = [uri = settings.libvirt_uri](const Need& disk) {
    libvirt::CallCounter uncounted;
    libvirt::Session session(uri, uncounted);
    const disks::DiskWatcherOptions installed;
    return disks::RbdTool(installed.rbd_program, installed.secrets).key_of(session, disk);
  };
  options.port = config::lease_port(settings);
  options.on_poll = [&metrics](const std::string& storage, double seconds) {
    metrics.observe(metrics::Timed::heartbeat, storage, seconds);
  };
  return options;
}

libvirt::FirmwareOptions firmware_options() {
  libvirt::FirmwareOptions options;
  // A satellite has no Corosync, and uses the default. A voter does not start without it.
  const auto corosync = corosync::read_corosync_settings();
  if (corosync && !corosync.value().key_file.empty()) options.key_file = corosync.value().key_file;
  return options;
}

libvirt::FirmwareOptions firmware_options_with_copies(const config::NodeSettings& settings) {
  libvirt::FirmwareOptions options = firmware_options();
  const auto finder =
      std::make_shared<firmware_copies::CopyFinder>(settings.state_dir, storage::kHeartbeatSocket);
  options.find_copies = [finder](VmId vm, FirmwareLocation location) {
    return finder->find(vm, location);
  };
  return options;
}

WatchdogFacts watchdog_facts(const config::NodeSettings& settings) {
  const auto corosync = corosync::read_corosync_settings();  // see firmware_options() for a failure
  return {.has_device = !settings.watchdog_device.empty(),
          .chosen = settings.arm_watchdog == config::ArmWatchdog::yes,
          .single_link = corosync && corosync.value().links < 2,
          .automatic = settings.arm_watchdog == config::ArmWatchdog::automatic};
}

}  // namespace

NodeAdapters::NodeAdapters(Loop& loop, metrics::MetricsExporter& metrics,
                           const config::NodeSettings& settings, bool may_sleep, Hooks hooks)
    : loop_(loop),
      metrics_(metrics),
      settings_(settings),
      hooks_(std::move(hooks)),
      events_(loop, hooks_.consume),
      disks_(disk_options(settings, metrics,
                          [this](const std::string& line) {
                            loop_.post([this, line] { hooks_.log(qb::LogLevel::warning, line); });
                          }),
             events_),
      hypervisor_(libvirt_options(may_sleep), events_),
      store_(make_store()),
      fencer_(events_),
      prober_(prober_options(metrics), hypervisor_, events_),
      heartbeat_(loop, events_, heartbeat_options(settings, metrics)) {
  bitmaps_->use(jobs_);
}

std::unique_ptr<store::FileStore> NodeAdapters::make_store() {
  store::FileStoreOptions options;
  options.sync_data = [this](int fd) {
    const Stopwatch sync;
    const int result = ::fdatasync(fd);
    metrics_.observe(metrics::Timed::store_sync, "", sync.seconds());
    return result;
  };
  // No entry is durable, and therefore no VM can start, before its hook file is durable (R23).
  options.before_write = [this] { return hypervisor_.write_protection(); };
  options.reserve = SpaceReserve(settings_.state_dir);
  return std::make_unique<store::FileStore>(settings_.state_dir + "/state", events_,
                                            std::move(options));
}

libvirt::LibvirtOptions NodeAdapters::libvirt_options(bool may_sleep) {
  libvirt::LibvirtOptions options;
  options.uri = settings_.libvirt_uri;
  options.virt_type = settings_.virt_type;
  options.may_sleep = may_sleep;
  options.watchdog = watchdog_facts(settings_);
  options.version = CLUSTERD_VERSION;
  options.run_dir = settings_.run_dir;
  options.state_dir = settings_.state_dir;
  options.diagnostics_size = settings_.diagnostics_size;
  options.firmware = firmware_options_with_copies(settings_);
  options.hook = libvirt::kHookPath;
  options.log = [this](const std::string& line) {
    loop_.post([this, line] { hooks_.log(qb::LogLevel::info, line); });
  };
  options.domain_started = [this](VmId vm) { disks_.on_domain_started(vm); };
  options.domain_changed = [this](VmId vm) { disks_.on_domain_changed(vm); };
  options.io_error = [this](VmId vm, const std::string& alias) {
    if (!alias.empty()) disks_.on_io_error(vm, alias);
    bitmaps_->on_io_error(vm);
  };
  options.change_carrier = bitmaps_;
  options.pairs = colo::make_driver({options.uri, options.run_dir, options.log});
  options.called = [this](const char* function) { metrics_.count_libvirt_call(function); };
  options.returned = [this](const char* function, double seconds, bool failed) {
    metrics_.observe(metrics::Timed::libvirt_call, function, seconds);
    if (failed) metrics_.count_libvirt_error(function);
  };
  return options;
}

block::JobOptions NodeAdapters::job_options() {
  block::JobOptions options;
  options.uri = settings_.libvirt_uri;
  options.scratch_dir = settings_.scratch_dir;
  options.scratch_reserve = settings_.scratch_reserve;
  options.min_free_space = settings_.min_free_space;
  options.state_dir = settings_.state_dir;
  options.run_dir = settings_.run_dir;
  options.virt_type = settings_.virt_type;
  options.firmware = firmware_options_with_copies(settings_);
  options.log = [this](const std::string& line) {
    loop_.post([this, line] { hooks_.log(qb::LogLevel::warning, line); });
  };
  return options;
}

site::LinkOptions NodeAdapters::link_options() {
  site::LinkOptions options;
  options.receiver.program = sibling_program("clusterd-receiver");
  options.receiver.listen = settings_.site_listen;
  options.receiver.keys = {firmware_options().key_file, settings_.state_dir};
  options.receiver.on_data = [this](const std::string& peer, std::string_view body) {
    return replication_.serve(peer, body);
  };
  options.on_change = hooks_.on_listener_change;
  return options;
}

drbd::DrbdOptions NodeAdapters::drbd_options() {
  drbd::DrbdOptions options;
  options.directory = settings_.run_dir + "/mirrors";
  options.stamps = settings_.state_dir + "/mirrors";
  options.key_file = firmware_options().key_file;
  options.warn = [this](const std::string& line) {
    loop_.post([this, line] { hooks_.log(qb::LogLevel::warning, line); });
  };
  return options;
}

Status NodeAdapters::open_watchdog(const BootId& boot, NodeKind kind) {
  watchdog::WatchdogClientOptions options;
  options.device = settings_.watchdog_device;
  options.boot = boot.str();
  if (host::is_virtual_machine()) options.unsafe = host::kVirtualWatchdog;
  if (kind == NodeKind::voter) {
    const auto corosync = corosync::read_corosync_settings();
    if (!corosync) return corosync.error();
    options.ring = corosync.value().ring_change;
  }
  watchdog_ = std::make_unique<watchdog::WatchdogClient>(loop_, events_, std::move(options));
  return ok_status();
}

Result<Loaded> NodeAdapters::load_state() {
  auto stored = read_store(*store_);
  if (!stored) return stored.error();
  // The guard covers only the replay. A daemon that is killed while it waits for a slow disk must
  // not count as a crash.
  const store::ReplayGuard guard(settings_.run_dir + "/replaying");
  SpaceReserve(settings_.run_dir).make_room(0);  // also for the control sockets
  const auto crashes = guard.begin();
  // A daemon that did not start would leave its host to the watchdog.
  if (!crashes) {
    hooks_.log(qb::LogLevel::warning,
               "A crash during the replay of the stored state would not be detected: " +
                   crashes.error().message);
  } else if (crashes.value() >= store::ReplayGuard::kMaxCrashes) {
    hooks_.log(qb::LogLevel::error,
               "clusterd crashed twice while replaying its stored state, and is starting without "
               "it. Please report this bug with the *.diverged files in the state directory");
    if (const Status moved = store_->move_aside(""); !moved) return moved.error();
    store_ = make_store();
    stored = read_store(*store_);
    if (!stored) return stored.error();
  }
  Loaded loaded = start_from(stored.value(), hypervisor_, wall_now());
  if (const Status ended = guard.end(); !ended) return ended.error();
  return loaded;
}

}  // namespace clusterd::node_daemon
