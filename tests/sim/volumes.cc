#include "tests/sim/volumes.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/volumes/volumes.h"
#include "clusterd/model/vm/stale_files.h"
#include "tests/sim/cluster.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kVolumeStepTime{std::chrono::milliseconds(250)};
constexpr std::uint64_t kVolumeImageSize = 1ULL << 30;
constexpr std::uint64_t kVolumeStorageSize = 1ULL << 40;
constexpr const char* kVolumeStorageLost = "the directory is not mounted";

// Returns the data that a clone reads now, or nullptr if its snapshot does not exist.
const SimDiskData* cloned_data(SimBackupWorld& images, const CloneSource& source) {
  const auto& stored = images.image(volume_path(source.volume.name)).snapshots;
  return stored.contains(source.tag) ? &stored.at(source.tag).data : nullptr;
}

}  // namespace

// ---- Checkers ----------------------------------------------------------------------------------

SimVolumeWorld::SimVolumeWorld(SimCluster& cluster)
    : prng(cluster.options().seed ^ 0x66696c6573), cluster_(cluster) {}

void SimVolumeWorld::on_applied(const ClusterState& state) {
  has_forgotten_ = has_forgotten_ || state.untrusted_since != ClusterTime{};
  for (const auto& [name, volume] : all) {
    const Task* task = volume.spoiled_by ? find_task(state, {*volume.spoiled_by}) : nullptr;
    if (task == nullptr || !task->result || has_forgotten_) continue;
    if (task->result->outcome != TaskOutcome::succeeded) continue;
    cluster_.checkers().fail("V14", "the clone " + name + " lacks the data of its snapshot");
  }
}

// A copy does not notice that its snapshot has been overwritten since it began.
void SimVolumeWorld::examine_clone(NodeId host, const RunVolumeJob& request) {
  SimBackupWorld& images = cluster_.env().world.backups;
  const ClonedDisk& wanted = *request.order.content.clone;
  const SimGuestDisks& instant = images.instants.at(DiskSnapshot{wanted.id}.tag());
  const SimDiskData* copied = cloned_data(images, *request.source);
  if (copied != nullptr && copied->content == instant.at(wanted.target).content) return;
  const VolumeName& volume = request.order.volume;
  all.at(volume.name).spoiled_by = job_on(cluster_.node(host).state(), volume);
}

void SimVolumeWorld::check_attempt(NodeId host, const RunVolumeJob& request) {
  const ClusterState& state = cluster_.node(host).state();
  const VolumeName& volume = request.order.volume;
  const bool creates = request.order.action == VolumeAction::create;
  const std::string subject = name_of(host) + (creates ? " creates " : " deletes ") + volume.str();
  for (const auto& [serial, other] : attempts) {
    if (other.request.order.volume != volume || has_forgotten_) continue;
    cluster_.checkers().fail("V13", subject + " while " + name_of(other.host) + " works on it");
  }
  if (!creates) return check_unused(state, subject, volume_path(volume.name));
  if (request.may_create && state.volumes.records.contains(volume)) {
    cluster_.checkers().fail("V13", subject + " again, although it is recorded");
  }
}

// A start by hand or a revert may bring a disk back before any node has reported it. Only the lock
// of QEMU then protects the volume.
void SimVolumeWorld::check_unused(const ClusterState& state, const std::string& subject,
                                  const std::string& path) {
  for (const auto& [name, vm] : state.config.vms) {
    for (const auto& [key, device] : vm.domain.signatures) {
      if (device.source != path) continue;
      cluster_.checkers().fail("V13", subject + ", which " + name + " declares");
    }
  }
  if (has_forgotten_) return;
  const SimWorld& world = cluster_.env().world;
  for (const auto& [id, host] : world.hosts()) {
    for (const auto& [vm, guest] : host.domains) {
      if (guest.started_by == OpId{} || world.snapshots.contains(vm)) continue;
      if (!state.vms.contains(vm) || !has_disk(guest.devices, path)) continue;
      cluster_.checkers().fail("V13", subject + ", with which " + name_of(vm) + " runs");
    }
  }
}

std::string SimVolumeWorld::overlay_on(const std::string& name) const {
  for (const auto& [other, volume] : all) {
    if (volume.content && volume.base == name) return other;
  }
  return "";
}

void SimVolumeWorld::check_deletion(NodeId host, const std::string& name) {
  const std::string subject = name_of(host) + " deletes " + name + ", which is needed by ";
  if (const std::string overlay = overlay_on(name); !overlay.empty()) {
    cluster_.checkers().fail("V15", subject + overlay);
  }
  if (local_overlays.contains(name)) {
    cluster_.checkers().fail("V15", subject + "an image on " + name_of(local_overlays.at(name)));
  }
  const ClusterState& state = cluster_.node(host).state();
  for (const auto& [vm, snapshots] : state.backups.snapshots) {
    for (const DiskSnapshot& snapshot : snapshots) {
      const auto is_it = [&](const auto& disk) { return disk.second.source == volume_path(name); };
      if (snapshot.complete && snapshot.lineage == state.vms.at(vm).disks.lineage &&
          !has_forgotten_ && std::ranges::any_of(snapshot.disks, is_it)) {
        cluster_.checkers().fail("V15", subject + "the snapshot " + snapshot.name);
      }
    }
  }
}

void SimVolumeWorld::check_stale_files() {
  for (const auto& [name, volume] : all) {
    if (!volume.partial || volume.abandoned || has_forgotten_) continue;
    cluster_.checkers().fail("V13", "the temporary file of " + name + " remains");
  }
}

std::string SimVolumeWorld::unsettled(const ClusterState& state) const {
  if (!state.volumes.jobs.empty()) {
    return state.volumes.jobs.begin()->second.order.volume.str() + " has an open job";
  }
  if (attempts.empty()) return "";
  const SimVolumeAttempt& attempt = attempts.begin()->second;
  return name_of(attempt.host) + " still works on " + attempt.request.order.volume.str();
}

// ---- The port ----------------------------------------------------------------------------------

Volumes* SimVolumes::connect(Post post) {
  post_ = std::move(post);
  return this;
}

void SimVolumes::disconnect() {
  post_ = {};
  ++session_;
  std::erase_if(env_.volumes->attempts,
                [this](const auto& attempt) { return attempt.second.host == host_.id; });
}

void SimVolumes::after_io(std::function<void()> action) {
  env_.on_host(host_, kVolumeStepTime, [this, session = session_, next = std::move(action)] {
    if (session != session_) return;
    if (host_.storage_hung) return after_io(next);
    next();
  });
}

void SimVolumes::run(const RunVolumeJob& request) {
  SimVolumeWorld& world = *env_.volumes;
  env_.trace.log([&] {
    return fmt::format("{}      begins to {} {}", name_of(host_.id),
                       yaml_value(request.order.action), request.order.volume.str());
  });
  world.check_attempt(host_.id, request);
  const SimTime drawn = between(world.prng, SimTime(0), std::chrono::seconds(30));
  const bool fails = world.prng.chance(world.failing_jobs);
  const std::uint64_t serial = ++world.last_attempt;
  world.attempts[serial] = {host_.id, request, world.job_time.value_or(drawn), fails};
  after_io([this, serial] { step(serial); });
}

void SimVolumes::cancel(const CancelVolumeJob& request) {
  for (auto& [serial, attempt] : env_.volumes->attempts) {
    if (attempt.host == host_.id && attempt.request.op == request.op) attempt.cancelled = true;
  }
}

void SimVolumes::check(const CheckPool& request) {
  after_io([this, storage = request.storage] {
    post_(PoolChecked{storage, host_.storage_lost
                                   ? PoolAccess{kVolumeStorageLost}
                                   : PoolAccess{"", kVolumeStorageSize, kVolumeStorageSize / 2}});
  });
}

// The simulated hosts have no domains besides those of the cluster.
void SimVolumes::inspect(const Inspect& request) {
  after_io([this, request] {
    const SimVolumeWorld& world = *env_.volumes;
    Answers answers{.has_all_domains = !request.questions.domains.empty()};
    for (const auto& [key, image] : request.questions.images) {
      const bool lacks = world.without_image.contains(host_.id);
      answers.images[key] = {lacks ? CheckCause::missing : CheckCause::none};
    }
    for (const auto& [name, storage] : request.questions.storages) {
      StorageAnswer& answer = answers.storages[name];
      if (host_.storage_lost) answer.problem = kVolumeStorageLost;
      for (const auto& [volume, found] : world.all) {
        if (found.content && !host_.storage_lost) answer.volumes.insert(volume);
      }
    }
    post_(Inspected{request.id, std::move(answers)});
  });
}

// A simulated host activates nothing inside a disk.
void SimVolumes::guard(const GuardDevices& request) {
  after_io([this, has_rules = !request.devices.empty()] {
    post_(DevicesGuarded{has_rules ? std::optional(DeviceGuard{}) : std::nullopt});
  });
}

void SimVolumes::survey(const SurveyVolumes& request) {
  after_io([this, request] { post_(scan(request)); });
}

VolumesSurveyed SimVolumes::scan(const SurveyVolumes& request) const {
  const SimVolumeWorld& world = *env_.volumes;
  VolumesSurveyed result{{request.revision}};
  for (const auto& [name, host] : world.local_overlays) {
    if (host != host_.id || !request.volumes.contains({kVolumeStorage, name})) continue;
    result.survey.dependents[{kVolumeStorage, name}] = "/local/overlay";
  }
  if (host_.storage_lost) {
    result.survey.unreached[kVolumeStorage] = kVolumeStorageLost;
    return result;
  }
  for (const auto& [name, volume] : world.all) {
    const VolumeName full_name{kVolumeStorage, name};
    if (volume.partial) result.survey.stale_files[{kVolumeStorage, "." + name + ".partial"}] = 4096;
    if (!volume.content) continue;
    if (request.unmeasured.contains(full_name)) result.sizes[full_name] = volume.size;
    const std::string overlay = world.overlay_on(name);
    if (overlay.empty() || !request.volumes.contains(full_name)) continue;
    result.survey.dependents[full_name] = volume_path(overlay);
  }
  return result;
}

void SimVolumes::step(std::uint64_t serial) {
  SimVolumeWorld& world = *env_.volumes;
  SimVolumeAttempt& attempt = world.attempts.at(serial);
  const RunVolumeJob& request = attempt.request;
  SimVolume& volume = world.all[request.order.volume.name];
  const bool is_first = attempt.worked == SimTime(0);
  attempt.worked += kVolumeStepTime;
  Ended ended;
  if (host_.storage_lost) {
    volume.abandoned = true;
    const auto outcome = is_first ? VolumeOutcome::unable : VolumeOutcome::failed;
    ended = VolumeJobEnded{request.op, outcome, 0, kVolumeStorageLost};
  } else if (request.order.action == VolumeAction::remove) {
    ended = remove(attempt, volume);
  } else {
    ended = is_first ? examine(request, volume) : fill(attempt, volume);
  }
  if (!ended) return after_io([this, serial] { step(serial); });
  env_.trace.log([&] {
    return fmt::format("{}      ends its work on {}: {}", name_of(host_.id),
                       request.order.volume.str(), yaml_value(ended->outcome));
  });
  world.attempts.erase(serial);
  post_(*ended);
}

SimVolumes::Ended SimVolumes::examine(const RunVolumeJob& request, SimVolume& volume) const {
  using enum VolumeOutcome;
  volume.partial = false;
  if (volume.content) {
    return request.may_exist ? VolumeJobEnded{request.op, found, volume.size}
                             : VolumeJobEnded{request.op, unexpected};
  }
  if (request.only_clean_up) return VolumeJobEnded{request.op, failed, 0, "the job was cancelled"};
  if (!request.may_create) return VolumeJobEnded{request.op, missing};
  if (!request.order.content.image.empty() && env_.volumes->without_image.contains(host_.id)) {
    return VolumeJobEnded{request.op, unable, 0, "the image does not exist"};
  }
  if (request.order.content.clone &&
      cloned_data(env_.world.backups, request.source.value()) == nullptr) {
    return VolumeJobEnded{request.op, failed, 0, "the snapshot does not exist"};
  }
  volume.partial = true;
  volume.abandoned = false;
  return std::nullopt;
}

SimVolumes::Ended SimVolumes::fill(SimVolumeAttempt& attempt, SimVolume& volume) const {
  const RunVolumeJob& request = attempt.request;
  if (attempt.worked < attempt.duration && !attempt.cancelled) {
    const auto percent = static_cast<std::uint32_t>(attempt.worked * 4 / attempt.duration) * 25;
    if (std::exchange(attempt.percent, percent) != percent) {
      post_(VolumeJobProgressed{request.op, percent});
    }
    return std::nullopt;
  }
  volume.partial = false;
  // The temporary file never replaces a volume.
  if (attempt.worked < attempt.duration || attempt.fails || volume.content) {
    return VolumeJobEnded{request.op, VolumeOutcome::failed, 0, "qemu-img has failed"};
  }
  volume.content = ++volume.creations;
  if (request.source) env_.volumes->examine_clone(host_.id, request);
  volume.size = request.order.size != 0 ? request.order.size : kVolumeImageSize;
  return VolumeJobEnded{request.op, VolumeOutcome::created, volume.size};
}

SimVolumes::Ended SimVolumes::remove(const SimVolumeAttempt& attempt, SimVolume& volume) const {
  if (attempt.worked < attempt.duration) return std::nullopt;
  const RunVolumeJob& request = attempt.request;
  const std::string path = volume_path(request.order.volume.name);
  const bool is_locked = std::ranges::any_of(env_.world.hosts(), [&](const auto& host) {
    return std::ranges::any_of(host.second.domains, [&](const auto& guest) {
      return has_disk(guest.second.devices, path);
    });
  });
  if (volume.content && (is_locked || attempt.fails)) {
    return VolumeJobEnded{request.op, VolumeOutcome::failed, 0, "the file is locked"};
  }
  const std::string& name = request.order.volume.name;
  if (!scan(request.survey).survey.dependents.empty()) {
    return VolumeJobEnded{request.op, VolumeOutcome::failed, 0, "an image depends on it"};
  }
  if (volume.content) env_.volumes->check_deletion(host_.id, name);
  if (const auto subject = subject_of_stale_file(name)) env_.volumes->all[*subject].partial = false;
  volume.content.reset();
  volume.base.clear();
  const auto image = env_.world.backups.disks.find(path);
  if (image != env_.world.backups.disks.end()) image->second.snapshots.clear();
  return VolumeJobEnded{request.op, VolumeOutcome::deleted};
}

}  // namespace clusterd::sim
