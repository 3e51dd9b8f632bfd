#include "resource-agents/colo/primary.h"

#include <fmt/core.h>

#include <algorithm>
#include <thread>

#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/os/migration_ports.h"
#include "resource-agents/colo/pair_parts.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"

namespace clusterd::colo {
namespace {

using enum Failure::Kind;

constexpr const char* kRemoteDisk = "pair-remote";
constexpr const char* kBothDisks = "pair-both";
constexpr const char* kMirrorJob = "pair-mirror";
// The name of the placeholder continues with that of the guest's own node. While it exists, the
// guest is paused by this module, and a later daemon can put that node back.
constexpr std::string_view kPlaceholder = "pair-for-";

constexpr Duration kProgressInterval{5000};
// The guest's writes wait for the secondary even during the first copy.
constexpr Duration kCopyStall{10000};
constexpr Duration kCheckpointStall{5000};
// From the beginning of one checkpoint to that of the next. A client waits about this long.
constexpr Duration kMinCheckpointDelay{100};
constexpr Duration kMaxCheckpointDelay{2000};
// Of one flow. QEMU drops the rest. Its default of 1024 is 500 a second at the longest delay.
constexpr int kHeldPackets = 8192;
constexpr std::uint64_t kUnlimitedBandwidth = std::uint64_t{1} << 40;  // bytes per second

// Reports the progress of the first copy, and throws if there is none.
class CopyWatch {
 public:
  CopyWatch(std::uint64_t total, const OnMeasured& report) : total_(total), report_(report) {}

  // `activity` changes whenever something was sent, even if `copied` does not.
  void update(std::uint64_t copied, std::uint64_t activity) {
    const auto now = Clock::now();
    if (std::exchange(activity_, activity) != activity) changed_at_ = now;
    if (now - changed_at_ > kCopyStall) throw Failure{rejected, "the secondary accepts no data"};
    // A guest that changes its memory too fast must not count as progress.
    copied_ = std::clamp(copied, copied_, total_);
    if (now - reported_at_ < kProgressInterval) return;
    reported_at_ = now;
    report_({copied_, total_});
  }

 private:
  const std::uint64_t total_;
  const OnMeasured& report_;
  std::uint64_t copied_ = 0;
  std::uint64_t activity_ = 0;
  Clock::time_point changed_at_ = Clock::now();
  Clock::time_point reported_at_ = Clock::now();
};

constexpr Duration kNoLimit = std::chrono::hours(24 * 365);  // CopyWatch and the engine end a copy

// A device cannot change to a node that contains its present one, or the reverse, so it gets an
// empty node in between. blkdebug lets it have the alignment of any disk.
std::string add_placeholder(PairQemu& qemu, const GuestDisk& disk, const std::string& own) {
  const std::string name = std::string(kPlaceholder) + own;
  qemu.run("blockdev-add", {{"driver", "blkdebug"},
                            {"node-name", name},
                            {"image", {{"driver", "null-co"}, {"size", disk.size}}},
                            {"inject-error", Json::array({{{"event", "none"}}})}});
  return name;
}

void mirror_disk(PairQemu& qemu, const GuestDisk& disk, std::uint64_t bandwidth, CopyWatch& watch) {
  qemu.run("blockdev-mirror", {{"job-id", kMirrorJob},
                               {"device", disk.node},
                               {"target", kRemoteDisk},
                               {"sync", "full"},
                               {"copy-mode", "write-blocking"},
                               {"target-is-zero", true},
                               {"speed", bandwidth},
                               {"auto-dismiss", false}});
  qemu.await("the copy of the disk", kNoLimit, [&] {
    for (const Json& job : qemu.run("query-jobs")) {
      if (job.at("id") != kMirrorJob) continue;
      if (job.contains("error")) {
        throw Failure{rejected, "cannot copy the disk: " + job.at("error").get<std::string>()};
      }
      const std::uint64_t done = job.at("current-progress");
      watch.update(std::min(done, disk.size), done);
      return job.at("status") == "ready";
    }
    throw Failure{rejected, "another program has ended the copy of the disk"};
  });
}

// From now on, a write succeeds only if both copies have it. QEMU's own recipe accepts one, and
// loses writes silently. Reads use only the first child.
void write_both_disks(PairQemu& qemu, const GuestDisk& disk) {
  const libvirt::BriefPause pause(qemu.domain().vm);
  if (!qemu.run("query-status").at("running")) throw Failure{rejected, "the guest is paused"};
  const std::string placeholder = add_placeholder(qemu, disk, disk.node);
  qemu.run("stop");
  qemu.run("block-job-cancel", {{"device", kMirrorJob}});  // a ready mirror leaves an exact copy
  if (const auto error = finish_job(qemu, kMirrorJob)) {
    throw Failure{rejected, "cannot copy the disk: " + *error};
  }
  attach_node(qemu, disk, placeholder);
  qemu.run("blockdev-add", {{"driver", "quorum"},
                            {"node-name", kBothDisks},
                            {"children", {disk.node, kRemoteDisk}},
                            {"vote-threshold", 2},
                            {"read-pattern", "fifo"}});
  attach_node(qemu, disk, kBothDisks);
  qemu.run("cont");
  qemu.run("blockdev-del", {{"node-name", placeholder}});
}

void copy_memory(PairQemu& qemu, const std::string& uri, std::uint64_t bandwidth,
                 std::uint64_t copied_before, CopyWatch& watch) {
  qemu.run("migrate-set-parameters",
           {{"max-bandwidth", bandwidth}, {"x-checkpoint-delay", 2 * kMinCheckpointDelay.count()}});
  qemu.run("migrate", {{"uri", uri}});
  qemu.await("the copy of the memory", kNoLimit, [&] {
    const Json migration = qemu.run("query-migrate");
    const std::string status = migration.at("status");
    if (status == "failed" || status == "cancelled") {
      throw Failure{rejected, "cannot copy the memory: " + migration.value("error-desc", status)};
    }
    const Json ram = migration.value("ram", Json::object());
    const auto bytes = [&](const char* key) { return ram.value(key, std::uint64_t{0}); };
    watch.update(copied_before + bytes("total") - std::min(bytes("total"), bytes("remaining")),
                 bytes("transferred"));
    return status == "colo";
  });
  qemu.run("migrate-set-parameters", {{"max-bandwidth", kUnlimitedBandwidth}});
}

// colo-compare holds each packet of the guest until the secondary has sent the same one, or a
// checkpoint has completed. Nothing is connected to its second input, so only the latter happens.
void hold_output(PairQemu& qemu, const std::string& netdev) {
  const auto add_socket = [&](const std::string& id, const std::string& file, bool listens) {
    Json data = {{"addr", {{"type", "unix"}, {"data", {{"path", qemu.path_of(file)}}}}},
                 {"server", listens}};
    if (listens) data["wait"] = false;
    qemu.run("chardev-add", {{"id", id}, {"backend", {{"type", "socket"}, {"data", data}}}});
  };
  for (const std::string name : {"pair-held", "pair-released", "pair-unused"}) {
    add_socket(name, name, true);
    if (name != "pair-unused") add_socket(name + "-end", name, false);
    qemu.remove_file(name);
  }
  qemu.run("object-add", {{"qom-type", "iothread"}, {"id", "pair-thread"}});
  qemu.run("object-add", {{"qom-type", "colo-compare"},
                          {"id", "pair-compare"},
                          {"primary_in", "pair-held-end"},
                          {"secondary_in", "pair-unused"},
                          {"outdev", "pair-released-end"},
                          {"iothread", "pair-thread"},
                          {"max_queue_size", kHeldPackets},
                          {"vnet_hdr_support", true}});
  const auto redirect = [&](const char* id, const char* direction, const char* device) {
    qemu.run("object-add", {{"qom-type", "filter-redirector"},
                            {"id", id},
                            {"netdev", netdev},
                            {"queue", "rx"},
                            {direction, device},
                            {"vnet_hdr_support", true}});
  };
  redirect("pair-release", "indev", "pair-released");
  redirect("pair-hold", "outdev", "pair-held");
}

// Returns the next event, and throws if it shows that the pair has failed. A QEMU that is ending
// or does not run at all is not reported, because its secondary may have to take over.
MonitorEvent next_pair_event(PairQemu& qemu, Clock::time_point last_checkpoint) {
  auto until = last_checkpoint + kCheckpointStall + kMaxCheckpointDelay;
  std::optional<MonitorEvent> event;
  while (!(event = qemu.next_event(until))) {
    const bool was_stopped = !qemu.responds();
    if (!was_stopped && (event = qemu.next_event(Clock::now()))) break;
    if (!was_stopped) throw Failure{rejected, "the secondary confirms no checkpoint"};
    until = Clock::now() + kCheckpointStall;
  }
  if (event->name == "SHUTDOWN") throw Failure{closed, "QEMU is ending"};
  if (event->name == "COLO_EXIT") throw Failure{rejected, "a checkpoint has failed"};
  if (event->name != "BLOCK_IO_ERROR") return *event;
  // QEMU 11.1 aborts if it takes a checkpoint of a guest that an I/O error has paused.
  qemu.sever_peer();
  throw Failure{rejected, "a copy of the disk has failed"};
}

// The checkpoints since a moment. Each one pauses the guest from a STOP event to a RESUME event.
struct CheckpointTotals {
  std::uint32_t count = 0;
  Duration paused{0};
  Duration elapsed{0};

  [[nodiscard]] PairMeasurement measurement() const {
    const auto time = std::max<Duration::rep>(elapsed.count(), 1);
    return {.checkpoints_per_minute = static_cast<std::uint32_t>(count * 60000LL / time),
            .paused_permille = static_cast<std::uint32_t>(paused.count() * 1000 / time)};
  }
};

// Lets the guest run for about half of the time. A fixed interval that is shorter than a checkpoint
// would starve it.
void adapt_delay(PairQemu& qemu, const CheckpointTotals& recent, Duration& delay) {
  const Duration wanted =
      std::clamp(2 * recent.paused / recent.count, kMinCheckpointDelay, kMaxCheckpointDelay);
  if (4 * std::chrono::abs(wanted - delay) < delay) return;
  delay = wanted;
  // QEMU's main loop waits for a secondary that has failed just now.
  qemu.post("migrate-set-parameters", {{"x-checkpoint-delay", delay.count()}});
}

// Ends the migration in any of its phases. `migrate_cancel` would leave a thread behind if COLO
// began at that moment, so it only ends the attempt to connect.
void end_checkpoints(PairQemu& qemu) {
  qemu.await("the end of the checkpoints", Duration(30000), [&] {
    if (!qemu.sever_peer()) return true;
    const std::string status = qemu.run("query-migrate").value("status", "");
    if (status == "colo") qemu.attempt("x-colo-lost-heartbeat");  // rejected if it has begun
    if (status == "setup") qemu.run("migrate_cancel");
    return false;
  });
}

void write_own_disk(PairQemu& qemu) {
  for (const Json& job : qemu.run("query-jobs")) {
    if (job.at("id") != kMirrorJob) continue;
    qemu.attempt("job-cancel", {{"id", kMirrorJob}});  // rejected if it has concluded
    (void)finish_job(qemu, kMirrorJob);
  }
  const GuestDisk disk = guest_disk(qemu);
  const auto graph = block_graph(qemu);
  const auto left = graph.lower_bound(std::string(kPlaceholder));
  std::string placeholder =
      left != graph.end() && left->first.starts_with(kPlaceholder) ? left->first : "";
  if (graph.contains(kBothDisks) || !placeholder.empty()) {
    const std::string status = qemu.run("query-status").at("status");
    const bool resumes = status != "guest-panicked" && status != "shutdown" &&
                         status != "watchdog" && (status != "paused" || !placeholder.empty());
    if (placeholder.empty()) {
      const auto& children = graph.at(kBothDisks);
      placeholder = add_placeholder(qemu, disk, children.at(children.at(0) == kRemoteDisk ? 1 : 0));
    }
    qemu.run("stop");
    if (disk.node == kBothDisks) attach_node(qemu, disk, placeholder);
    if (graph.contains(kBothDisks)) qemu.run("blockdev-del", {{"node-name", kBothDisks}});
    const std::string own = placeholder.substr(kPlaceholder.size());
    if (disk.node != own) attach_node(qemu, disk, own);
    if (resumes) qemu.run("cont");
    qemu.run("blockdev-del", {{"node-name", placeholder}});
  }
  if (graph.contains(kRemoteDisk)) qemu.run("blockdev-del", {{"node-name", kRemoteDisk}});
}

}  // namespace

void connect_primary(PairQemu& qemu, const ControlPrimary& request, const std::string& key,
                     const OnMeasured& on_progress) {
  // QEMU's main loop, and with it the guest, may wait for a secondary that has failed.
  qemu.set_timeout(kCopyStall);
  const GuestDisk disk = guest_disk(qemu);
  if (!disk.is_self_contained) {
    throw Failure{rejected,
                  "its disk has a backing file or an internal snapshot, which a "
                  "takeover would lose"};
  }
  const std::optional<std::string> netdev = guest_netdev(qemu);
  require(probe_migration_ports(request.address));
  enable_colo(qemu, "client", key);
  std::string host = request.address;
  std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
  const std::string port = std::to_string(request.endpoint.disk_port);
  qemu.run("blockdev-add", {{"driver", "nbd"},
                            {"node-name", kRemoteDisk},
                            {"server", {{"type", "inet"}, {"host", host}, {"port", port}}},
                            {"export", kDiskExport},
                            {"tls-creds", kCredentials},
                            {"open-timeout", 5}});
  const std::uint64_t memory = qemu.run("query-memory-size-summary").at("base-memory");
  const std::uint64_t bandwidth =
      request.bandwidth ? std::uint64_t{*request.bandwidth} << 20 : kUnlimitedBandwidth;
  CopyWatch watch(disk.size + memory, on_progress);
  mirror_disk(qemu, disk, bandwidth, watch);
  write_both_disks(qemu, disk);
  copy_memory(qemu, fmt::format("tcp:{}:{}", uri_host(host), request.endpoint.memory_port),
              bandwidth, disk.size, watch);
  if (netdev) hold_output(qemu, *netdev);
}

void require_connected(PairQemu& qemu) {
  const bool holds_output =
      !guest_netdev(qemu) || qemu.attempt("qom-list", {{"path", "/objects/pair-hold"}});
  if (holds_output && qemu.run("query-migrate").value("status", "") == "colo") return;
  throw Failure{rejected, "the primary has no secondary"};
}

void watch_primary(PairQemu& qemu, const OnMeasured& on_measured,
                   const std::function<void()>& on_panic) {
  // The first checkpoint to end may have begun before the output was held.
  constexpr std::uint32_t kFirstReport = 3;
  constexpr std::uint32_t kAdaptEvery = 8;
  CheckpointTotals totals;
  CheckpointTotals recent;
  Duration delay{0};
  std::optional<Duration> stopped;
  std::optional<Duration> resumed;
  std::optional<Clock::time_point> report_at;
  for (auto last = Clock::now();;) {
    const MonitorEvent event = next_pair_event(qemu, last);
    if (event.name == "GUEST_PANICKED") {
      on_panic();
      throw Failure{rejected, "the guest has panicked"};
    }
    if (event.name == "STOP") stopped = event.at;
    if (event.name != "RESUME" || !stopped) continue;
    last = Clock::now();
    // QEMU's clock is the wall clock, which may be set.
    const auto span = [&](Duration since) {
      return std::clamp(event.at - since, Duration(0), kCheckpointStall + kMaxCheckpointDelay);
    };
    for (CheckpointTotals* each : {&totals, &recent}) {
      if (!resumed) continue;
      *each = {each->count + 1, each->paused + span(*stopped), each->elapsed + span(*resumed)};
    }
    resumed = event.at;
    if (recent.count == kAdaptEvery) adapt_delay(qemu, std::exchange(recent, {}), delay);
    if (report_at ? last < *report_at : totals.count < kFirstReport) continue;
    report_at = last + kCheckpointReportInterval;
    on_measured(std::exchange(totals, {}).measurement());
  }
}

void await_checkpoint(PairQemu& qemu) {
  qemu.forget_events();
  require_connected(qemu);
  for (const auto begun = Clock::now(); next_pair_event(qemu, begun).name != "RESUME";) {
  }
}

void disconnect_primary(PairQemu& qemu) {
  const libvirt::BriefPause pause(qemu.domain().vm);
  end_checkpoints(qemu);
  write_own_disk(qemu);
  // The packets that colo-compare still holds are lost.
  delete_objects(qemu, {"pair-hold", "pair-compare", "pair-release", "pair-thread"});
}

}  // namespace clusterd::colo
