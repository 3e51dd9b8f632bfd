// NodeAdapters: creates and owns the adapters that post events to the driver, and connects them to
// the log and the metrics. Main loop only.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "clusterd/adapters/metrics/metrics_exporter.h"
#include "clusterd/adapters/qb/log.h"
#include "clusterd/adapters/store/file_store.h"
#include "clusterd/backup/backup_adapter.h"
#include "clusterd/backup/restore_destination.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/runtime/event_queue.h"
#include "clusterd/runtime/load.h"
#include "clusterd/site/link/link_adapter.h"
#include "clusterd/site/replication_adapter.h"
#include "fencing/agent/agent_fencer.h"
#include "fencing/storage/heartbeat_client.h"
#include "fencing/watchdog/watchdog_client.h"
#include "resource-agents/block/handover/bitmap_carrier.h"
#include "resource-agents/disks/disk_watcher.h"
#include "resource-agents/drbd/drbd_mirrors.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"
#include "resource-agents/load/libvirt_load_sampler.h"
#include "resource-agents/ocf/ocf_agents.h"
#include "resource-agents/probes/guest_prober.h"
#include "resource-agents/readiness/checker_process.h"
#include "resource-agents/volumes/volume_adapter.h"

namespace clusterd::node_daemon {

class NodeAdapters {
 public:
  // All are called on the main loop.
  struct Hooks {
    std::function<void(Event)> consume;
    std::function<void(qb::LogLevel, const std::string&)> log;
    std::function<void(const std::string& line)> on_listener_change;
  };

  // `loop`, `metrics` and `settings` outlive the adapters, and the loop does not run after their
  // destruction. `may_sleep` (this host can be suspended) is reported to the other nodes.
  NodeAdapters(Loop& loop, metrics::MetricsExporter& metrics, const config::NodeSettings& settings,
               bool may_sleep, Hooks hooks);

  // Creates watchdog(). Fails if a voter cannot read Corosync's settings.
  [[nodiscard]] Status open_watchdog(const BootId& boot, NodeKind kind);
  // Reads and replays the stored state. A state that repeatedly crashes the daemon is moved aside
  // (R29), which invalidates references to store(). Fails if the state directory cannot be
  // read.
  [[nodiscard]] Result<Loaded> load_state();

  [[nodiscard]] EventQueue& events() { return events_; }
  [[nodiscard]] store::FileStore& store() { return *store_; }
  [[nodiscard]] libvirt::LibvirtHypervisor& hypervisor() { return hypervisor_; }
  [[nodiscard]] Fencer& fencer() { return fencer_; }
  [[nodiscard]] Prober& prober() { return prober_; }
  [[nodiscard]] watchdog::WatchdogClient& watchdog() { return *watchdog_; }
  [[nodiscard]] Heartbeat& heartbeat() { return heartbeat_; }
  [[nodiscard]] ResourceChecker& checker() { return checker_; }
  [[nodiscard]] Disks& disks() { return disks_; }
  [[nodiscard]] load_sampler::LibvirtLoadSampler& load_sampler() { return load_sampler_; }
  [[nodiscard]] ResourceAgents& resources() { return resources_; }
  [[nodiscard]] Mirrors& mirrors() { return mirrors_; }
  [[nodiscard]] backup::BackupAdapter& backups() { return backups_; }
  [[nodiscard]] Volumes& volumes() { return volumes_; }
  [[nodiscard]] site::ReplicationAdapter& replication() { return replication_; }
  [[nodiscard]] site::LinkAdapter& site_link() { return site_link_; }

 private:
  [[nodiscard]] std::unique_ptr<store::FileStore> make_store();
  [[nodiscard]] libvirt::LibvirtOptions libvirt_options(bool may_sleep);
  [[nodiscard]] block::JobOptions job_options();
  [[nodiscard]] site::LinkOptions link_options();
  [[nodiscard]] drbd::DrbdOptions drbd_options();

  Loop& loop_;
  metrics::MetricsExporter& metrics_;
  const config::NodeSettings& settings_;
  const Hooks hooks_;
  // Each of these may use the earlier ones until it is destroyed.
  EventQueue events_;
  disks::DiskWatcher disks_;
  const std::shared_ptr<block::BitmapCarrier> bitmaps_ = std::make_shared<block::BitmapCarrier>();
  libvirt::LibvirtHypervisor hypervisor_;
  std::unique_ptr<store::FileStore> store_;
  agent::AgentFencer fencer_;
  probes::GuestProber prober_;
  std::unique_ptr<watchdog::WatchdogClient> watchdog_;
  storage::HeartbeatClient heartbeat_;
  ocf::OcfAgents resources_{ocf::default_ocf_options(settings_.run_dir), events_};
  drbd::DrbdMirrors mirrors_{drbd_options(), events_};
  readiness::CheckerProcess checker_{
      loop_, events_, settings_.libvirt_uri, settings_.min_free_space,
      [this](const std::string& line) { hooks_.log(qb::LogLevel::warning, line); }};
  const std::shared_ptr<block::JobRunner> jobs_ =
      std::make_shared<block::JobRunner>(job_options(), hypervisor_);
  backup::BackupAdapter backups_{jobs_, events_};
  volumes::VolumeAdapter volumes_{jobs_, events_};
  site::ReplicationAdapter replication_{jobs_, backup::seed_disks, events_};
  site::LinkAdapter site_link_{loop_, link_options(), events_};
  load_sampler::LibvirtLoadSampler load_sampler_{
      settings_.libvirt_uri, [this](const char* call) { metrics_.count_libvirt_call(call); },
      events_};
};

}  // namespace clusterd::node_daemon
