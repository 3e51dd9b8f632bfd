#include "resource-agents/disks/disk_watcher.h"

#include <algorithm>
#include <fstream>
#include <iterator>
#include <map>
#include <mutex>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "clusterd/base/digest.h"
#include "resource-agents/disks/disk_sample.h"
#include "resource-agents/disks/live_disks.h"
#include "resource-agents/disks/nfs_locks.h"
#include "resource-agents/disks/rbd_tool.h"
#include "resource-agents/disks/xml_schedule.h"
#include "resource-agents/libvirt/connection/worker_pool.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"

namespace clusterd::disks {
namespace {

using libvirt::Clock;
using libvirt::Session;
using libvirt::Ticket;
using libvirt::WorkKind;

constexpr Duration kSampleInterval{10000};
constexpr Duration kSuspectInterval{5000};  // also after a failed sample
constexpr Duration kMonitorTimeout{9000};   // QEMU normally replies within milliseconds
static_assert(kSampleInterval + kMonitorTimeout + kSuspectInterval < kQemuHangDetection);
// One run of clusterd-rbd takes 0.15 s of processor time.
constexpr Duration kInspectionInterval{15 * 60 * 1000};
// An inspection that finds a problem is repeated after 2 s, 4 s and so on. The problem is reported
// from this attempt on, after 62 s, when Ceph has forgotten the client of an earlier QEMU.
constexpr unsigned kReportedAttempt = 6;
constexpr unsigned kMaxDoublings = 9;
constexpr Duration kWorkTimeout{120000};

// The pool is not shared, so its kinds serve only as thread limits.
constexpr WorkKind kRelease = WorkKind::start;
constexpr WorkKind kInspection = WorkKind::dump;
constexpr WorkKind kSample = WorkKind::faulty_guest;
constexpr WorkKind kMonitorCheck = WorkKind::query;

// Returns the next multiple of `interval`, so that the work for all VMs is done together.
Clock::time_point next_multiple(Duration interval) {
  const auto now = Clock::now();
  return now - now.time_since_epoch() % interval + interval;
}

Instant sample_instant() {
  return Instant(std::chrono::duration_cast<Duration>(Clock::now().time_since_epoch()));
}

FileLock file_lock_of(const std::string& path) {
  std::ifstream file("/proc/self/mountstats");
  const std::string mounts(std::istreambuf_iterator<char>(file), {});
  const std::string resolved = resolve_local_links(mounts, path);
  FileLock lock = nfs_lock_of(mounts, resolved);
  if (lock.lock != DiskLock::leased) return lock;
  // Without a server, the forecast expects the whole lease.
  if (const auto table = nfs::read_mounts(nfs::HostFiles().mounts)) {
    lock.server = nfs::server_of(table.value(), resolved);
  }
  return lock;
}

}  // namespace

struct WatchedDisk {
  LiveDisk live;
  IoTracker io;
  DiskStatus status;  // without its member `io`
  Clock::time_point inspect_at = Clock::time_point::max();
  unsigned failed_inspections = 0;
  std::string queue_problem{};  // why hung I/O cannot be detected
};

struct WatchedVm {
  Generation generation;
  DiskStatuses known;     // applies to the disks of the first sample
  std::uint64_t run = 0;  // identifies the chain of samples; an older chain ends
  std::optional<unsigned> domain_id;
  Digest xml;  // of the domain, when `disks` were read from it
  XmlSchedule xml_schedule;
  std::map<std::string, WatchedDisk> disks;
  std::set<std::string> unmatched_errors;  // aliases of disks that were not known yet
  bool sampling = false;                   // a sample is queued or running
  bool checking_monitor = false;           // a check of this `run` is scheduled or running
  bool qemu_hung = false;
  bool qemu_in_io = false;
  std::optional<std::tuple<DiskStatuses, bool, bool>> posted;  // with those two
};

// One disk of one QEMU process.
struct Inspected {
  VmId vm;
  unsigned domain_id = 0;
  LiveDisk live;
};

// Shared with the threads, because a blocked thread can outlive the watcher.
class DiskWatcher::Core : public std::enable_shared_from_this<Core> {
 public:
  Core(DiskWatcherOptions options, Sink<DisksEvent>& sink)
      : options_(std::move(options)),
        calls_(options_.called),
        tool_(options_.rbd_program, options_.secrets),
        sink_(&sink),
        pool_([this] { return std::make_unique<Session>(options_.uri, calls_); }, {}) {}

  void close() {
    {
      const std::lock_guard lock(mutex_);
      sink_ = nullptr;
      vms_.clear();
    }
    calls_.close();
    pool_.shut_down();
  }

  void watch(const WatchDisks& request) {
    const std::lock_guard lock(mutex_);
    WatchedVm& watched = vms_[request.vm] = {};
    watched.generation = request.generation;
    watched.known = request.known;
    watched.qemu_hung = request.qemu_hung;
    watched.qemu_in_io = request.qemu_hung;  // until the first check
    sample_now(request.vm, watched);
  }

  void unwatch(VmId vm) {
    const std::lock_guard lock(mutex_);
    vms_.erase(vm);
  }

  void on_domain_started(VmId vm) {
    const std::lock_guard lock(mutex_);
    if (const auto watched = vms_.find(vm); watched != vms_.end()) sample_now(vm, watched->second);
  }

  void on_domain_changed(VmId vm) {
    const std::lock_guard lock(mutex_);
    const auto watched = vms_.find(vm);
    if (watched != vms_.end()) watched->second.xml_schedule.invalidate();
  }

  void on_io_error(VmId vm, const std::string& alias) {
    const std::lock_guard lock(mutex_);
    const auto watched = vms_.find(vm);
    if (watched == vms_.end()) return;
    for (auto& [target, disk] : watched->second.disks) {
      if (disk.live.alias != alias) continue;
      disk.io.record_error();
      return post_changes(vm, watched->second);
    }
    watched->second.unmatched_errors.insert(alias);
    watched->second.xml_schedule.invalidate();
  }

  // The disks are released in parallel, because each takes about two seconds.
  void release(const ReleaseLocks& request) {
    const auto reply = std::make_shared<LocksReleased>(LocksReleased{request.vm, request.op});
    const auto remaining = std::make_shared<std::size_t>(request.clients.size());
    const auto core = shared_from_this();
    for (const RbdClient& client : request.clients) {
      const auto finish = [core, reply, remaining, client](const Result<bool>& released) {
        const std::lock_guard lock(core->mutex_);
        if (!released) reply->problem = released.error().message;
        if (released && released.value()) reply->blocklisted.push_back(client.address);
        if (--*remaining == 0) core->post(*reply);
      };
      pool_.submit({kRelease, std::nullopt, Clock::now() + kWorkTimeout,
                    [core, client, finish](Session& session, Ticket& ticket) {
                      const auto released = core->tool_.release(session, client);
                      if (ticket.claim()) finish(released);
                    },
                    [finish] { finish(Error{"libvirt did not respond in time"}); }});
    }
  }

 private:
  // ---- These require the mutex. ----

  void post(DisksEvent event) {
    if (sink_ != nullptr) sink_->post(std::move(event));
  }

  void post_changes(VmId vm, WatchedVm& watched) {
    DiskStatuses statuses = watched.known;  // empty once the disks have been read
    for (const auto& [target, disk] : watched.disks) {
      DiskStatus status = disk.status;
      status.io = disk.io.status();
      if (status.lock != DiskLock::unidentified) status.problem = disk.queue_problem;
      if (status != DiskStatus{}) statuses[target] = std::move(status);
    }
    const std::tuple current(statuses, watched.qemu_hung, watched.qemu_in_io);
    if (std::exchange(watched.posted, current) == current) return;
    post(ReportDisks{vm, watched.generation, std::move(statuses), watched.qemu_hung,
                     watched.qemu_in_io});
  }

  WatchedVm* find(VmId vm, std::uint64_t run) {
    const auto watched = vms_.find(vm);
    return watched != vms_.end() && watched->second.run == run ? &watched->second : nullptr;
  }

  WatchedDisk* find(const Inspected& inspected) {
    const auto watched = vms_.find(inspected.vm);
    if (watched == vms_.end() || watched->second.domain_id != inspected.domain_id) return nullptr;
    const auto disk = watched->second.disks.find(inspected.live.target);
    const bool same = disk != watched->second.disks.end() && disk->second.live == inspected.live;
    return same ? &disk->second : nullptr;
  }

  void sample_now(VmId vm, WatchedVm& watched) {
    watched.run = ++last_run_;
    watched.checking_monitor = false;
    watched.xml_schedule.invalidate();
    submit_sample(vm, watched);
  }

  void submit_sample(VmId vm, WatchedVm& watched) {
    const auto core = shared_from_this();
    const std::uint64_t run = watched.run;
    const auto again = [core, vm, run](Duration interval) {
      core->pool_.call_at(next_multiple(interval), [core, vm, run] {
        const std::lock_guard lock(core->mutex_);
        if (WatchedVm* current = core->find(vm, run)) core->submit_sample(vm, *current);
      });
    };
    watched.sampling = true;
    if (!std::exchange(watched.checking_monitor, true)) schedule_monitor_check(vm, run);
    pool_.submit({kSample, vm, Clock::now() + kSampleInterval,
                  [core, vm, run, again](Session& session, Ticket& ticket) {
                    const Duration interval = core->sample(session, vm, run);
                    if (!ticket.claim()) return;
                    core->end_sample(vm, run);
                    again(interval);
                  },
                  [again] { again(kSampleInterval); }});
  }

  // A late sample does not show that this VM's QEMU hangs: it may wait for a thread or for libvirt.
  // So libvirt is queried for the state of the monitor until the sample ends and QEMU replies.
  void schedule_monitor_check(VmId vm, std::uint64_t run) {
    pool_.call_at(Clock::now() + kSuspectInterval, [core = shared_from_this(), vm, run] {
      const std::lock_guard lock(core->mutex_);
      WatchedVm* watched = core->find(vm, run);
      if (watched == nullptr) return;
      watched->checking_monitor = watched->sampling || watched->qemu_hung;
      if (!watched->checking_monitor) return;
      core->pool_.submit({kMonitorCheck, vm, Clock::now() + kSuspectInterval,
                          [core, vm, run](Session& session, Ticket& ticket) {
                            core->check_monitor(session, vm, run);
                            (void)ticket.claim();
                          },
                          [] {}});  // the next check takes over
      core->schedule_monitor_check(vm, run);
    });
  }

  // Keeps what is known about the disks that QEMU has not opened again.
  void set_disks(WatchedVm& watched, unsigned domain_id, const std::vector<LiveDisk>& live,
                 const std::map<std::string, FileLock>& file_locks) {
    if (watched.domain_id != domain_id) watched.disks.clear();
    watched.domain_id = domain_id;
    auto before = std::exchange(watched.disks, {});
    for (const LiveDisk& one : live) {
      WatchedDisk& disk = watched.disks[one.target] = before[one.target];
      if (disk.live == one) continue;
      const DiskStatus& known = watched.known[one.target];
      disk = {one, IoTracker(known.io)};
      if (const auto file = file_locks.find(one.target); file != file_locks.end()) {
        disk.status = {DiskIo::ok, file->second.lock, file->second.lease};
        disk.status.local = file->second.local && !options_.exports_local_files;
        disk.status.nfs_server = file->second.server;
      } else if (one.rbd) {
        const DiskStatus unidentified{DiskIo::ok, DiskLock::unidentified, kRbdLockTimeout};
        disk.status = known.client && known.client->disk == *one.rbd ? known : unidentified;
        schedule_inspection(disk, Clock::now());
      }
    }
    watched.known.clear();
  }

  void schedule_inspection(WatchedDisk& disk, Clock::time_point due) {
    disk.inspect_at = due;
    pool_.call_at(due, [core = shared_from_this()] {
      core->pool_.submit({kInspection, std::nullopt, Clock::now() + kInspectionInterval,
                          [core](Session& session, Ticket& ticket) {
                            while (core->inspect_due(session)) {
                            }
                            (void)ticket.claim();
                          },
                          [] {}});  // the next inspection takes over the disks that are due
    });
  }

  void store_inspection(WatchedDisk& disk, const Result<RbdInspection>& found) {
    // A failure keeps the last result, because the client stays the same while QEMU runs.
    if (found) {
      disk.status = identify_client(*disk.live.rbd, found.value(), disk.status);
    } else if (disk.status.lock == DiskLock::unidentified) {
      disk.status.problem = found.error().message;
    }
    if (found && disk.status.lease == Duration(0)) {
      disk.failed_inspections = 0;
      return schedule_inspection(disk, next_multiple(kInspectionInterval));
    }
    const unsigned failures = ++disk.failed_inspections;
    if (failures < kReportedAttempt) disk.status.problem.clear();
    schedule_inspection(disk, failures < kMaxDoublings
                                  ? Clock::now() + std::chrono::seconds(1U << failures)
                                  : next_multiple(kInspectionInterval));
  }

  // ---- These take the mutex, but never during a call to libvirt or to a storage. ----

  void end_sample(VmId vm, std::uint64_t run) {
    const std::lock_guard lock(mutex_);
    if (WatchedVm* watched = find(vm, run)) watched->sampling = false;
  }

  void check_monitor(Session& session, VmId vm, std::uint64_t run) {
    if (!session.ensure(Clock::now() + kSuspectInterval)) return;
    const libvirt::Domain domain = libvirt::find_domain(session, vm);
    if (!domain) return;
    const auto hung = is_monitor_hung(session, domain.get(), kMonitorTimeout);
    const bool in_io =
        hung == true && libvirt::may_qemu_wait_for_storage(virDomainGetName(domain.get()));
    const std::lock_guard lock(mutex_);
    WatchedVm* watched = find(vm, run);
    if (watched == nullptr || !hung) return;
    if (*hung == watched->qemu_hung && in_io == watched->qemu_in_io) return;
    watched->qemu_hung = *hung;
    watched->qemu_in_io = in_io;
    post_changes(vm, *watched);
  }

  // Returns the current disks, or nullopt if libvirt fails or the watch has ended.
  std::optional<std::map<std::string, WatchedDisk>> refresh(Session& session, virDomainPtr domain,
                                                            VmId vm, std::uint64_t run) {
    std::unique_lock lock(mutex_);
    WatchedVm* watched = find(vm, run);
    if (watched == nullptr) return std::nullopt;
    if (watched->domain_id != virDomainGetID(domain)) watched->xml_schedule.invalidate();
    if (!watched->xml_schedule.take_due(sample_instant())) return watched->disks;
    lock.unlock();
    const libvirt::Text xml(
        session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain, 0); }));
    if (!xml) {
      on_domain_changed(vm);
      return std::nullopt;
    }
    const Digest digest = digest_of(std::string_view(xml.get()));
    lock.lock();
    watched = find(vm, run);
    if (watched == nullptr) return std::nullopt;
    if (watched->xml == digest) return watched->disks;  // the XML includes the domain id
    lock.unlock();
    const std::vector<LiveDisk> live = read_live_disks(xml.get());
    std::map<std::string, FileLock> file_locks;
    for (const LiveDisk& disk : live) {
      if (!disk.file.empty()) file_locks[disk.target] = file_lock_of(disk.file);
    }
    lock.lock();
    watched = find(vm, run);
    if (watched == nullptr) return std::nullopt;
    watched->xml = digest;
    set_disks(*watched, virDomainGetID(domain), live, file_locks);
    for (auto& [target, disk] : watched->disks) {
      if (watched->unmatched_errors.contains(disk.live.alias)) disk.io.record_error();
    }
    watched->unmatched_errors.clear();
    post_changes(vm, *watched);
    return watched->disks;
  }

  // Returns the interval until the next sample.
  Duration sample(Session& session, VmId vm, std::uint64_t run) {
    if (!session.ensure(Clock::now() + kSuspectInterval)) return kSuspectInterval;
    const libvirt::Domain domain = libvirt::find_domain(session, vm);
    const auto current = domain ? refresh(session, domain.get(), vm, run) : std::nullopt;
    if (!current) return kSuspectInterval;
    // Only a command shows whether QEMU hangs, so a VM without a writable disk receives one too.
    if (current->empty()) (void)read_writes(session, domain.get(), "");
    Duration interval = kSampleInterval;
    std::map<std::string, std::vector<VirtioQueue>> queues;  // a controller has many disks
    std::string queue_problem;
    for (const auto& [target, disk] : *current) {
      const auto writes = read_writes(session, domain.get(), target);
      if (!writes) {
        on_domain_changed(vm);  // the disk may have been detached
        continue;
      }
      const std::string& device = disk.live.virtio;
      const bool quiet =
          options_.detect_hung_io && !device.empty() && disk.io.needs_queues(*writes);
      if (quiet && !queues.contains(device)) {
        const auto read = read_queues(session, domain.get(), device);
        queues[device] = read ? read.value() : std::vector<VirtioQueue>();
        if (!read) queue_problem = read.error().message;
      }
      const std::lock_guard lock(mutex_);
      WatchedVm* watched = find(vm, run);
      // After a timeout, a later sample may have found that the disk was detached.
      if (watched == nullptr || !watched->disks.contains(target)) break;
      if (quiet) watched->disks.at(target).queue_problem = queue_problem;
      IoTracker& io = watched->disks.at(target).io;
      io.record_sample(sample_instant(), *writes,
                       quiet ? queues[device] : std::vector<VirtioQueue>());
      if (io.is_suspect()) interval = kSuspectInterval;
      post_changes(vm, *watched);
    }
    return interval;
  }

  // Returns the disks that are due and have the same credentials as the first of them.
  std::vector<Inspected> due_disks() {
    const std::lock_guard lock(mutex_);
    std::vector<Inspected> due;
    const auto now = Clock::now();
    for (const auto& [vm, watched] : vms_) {
      for (const auto& [target, disk] : watched.disks) {
        if (disk.inspect_at > now || due.size() == kMaxWatchedDisks) continue;
        if (due.empty() || has_same_credentials(*due.front().live.rbd, *disk.live.rbd)) {
          due.push_back({vm, *watched.domain_id, disk.live});
        }
      }
    }
    return due;
  }

  // Returns false if no disk was due.
  bool inspect_due(Session& session) {
    const std::vector<Inspected> due = due_disks();
    if (due.empty()) return false;
    std::vector<Need> needs;
    for (const Inspected& one : due) needs.push_back(*one.live.rbd);
    auto results = tool_.inspect(session, needs);
    const bool connected = session.ensure(Clock::now() + kSuspectInterval).ok();
    for (std::size_t i = 0; i < due.size(); ++i) {
      // If QEMU has closed the image, the only client is another program.
      const auto domain = connected ? libvirt::find_domain(session, due[i].vm) : nullptr;
      const libvirt::Text xml(domain ? virDomainGetXMLDesc(domain.get(), 0) : nullptr);
      const bool still_open = xml && virDomainGetID(domain.get()) == due[i].domain_id &&
                              std::ranges::count(read_live_disks(xml.get()), due[i].live) > 0;
      if (!still_open) results[i] = Error{"libvirt does not report the disk"};
      const std::lock_guard lock(mutex_);
      WatchedDisk* disk = find(due[i]);
      if (disk == nullptr) continue;
      store_inspection(*disk, results[i]);
      post_changes(due[i].vm, vms_.at(due[i].vm));
    }
    return true;
  }

  const DiskWatcherOptions options_;
  libvirt::CallCounter calls_;
  const RbdTool tool_;
  std::mutex mutex_;
  Sink<DisksEvent>* sink_;  // null after close()
  std::map<VmId, WatchedVm> vms_;
  std::uint64_t last_run_ = 0;
  libvirt::WorkerPool pool_;
};

DiskWatcher::DiskWatcher(DiskWatcherOptions options, Sink<DisksEvent>& sink)
    : nfs_(options.nfs, sink), core_(std::make_shared<Core>(std::move(options), sink)) {}

DiskWatcher::~DiskWatcher() {
  core_->close();
}

void DiskWatcher::watch(const WatchDisks& request) {
  core_->watch(request);
}

void DiskWatcher::unwatch(const UnwatchDisks& request) {
  core_->unwatch(request.vm);
}

void DiskWatcher::release(const ReleaseLocks& request) {
  core_->release(request);
}

void DiskWatcher::on_io_error(VmId vm, const std::string& alias) {
  core_->on_io_error(vm, alias);
}

void DiskWatcher::on_domain_started(VmId vm) {
  core_->on_domain_started(vm);
}

void DiskWatcher::on_domain_changed(VmId vm) {
  core_->on_domain_changed(vm);
}

}  // namespace clusterd::disks
