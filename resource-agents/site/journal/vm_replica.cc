#include "resource-agents/site/journal/vm_replica.h"

#include <fmt/core.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/wall_clock.h"
#include "resource-agents/site/journal/retention.h"

namespace clusterd::site {
namespace {

constexpr Duration kReplicaPoll{20};
constexpr Duration kLongestServeWait{400};
constexpr Duration kDiskCheckInterval{60'000};
// The points of one VM, which each need memory. The second limit applies while the minimum age
// keeps them, and lasts for 15 days at the default RPO.
constexpr std::size_t kMaxJournalPoints = 16'384;
constexpr std::size_t kMaxYoungPoints = 262'144;
constexpr std::uint64_t kRecordReserve = 2U << 20;  // bytes that stay free for records and trailers
constexpr std::uint64_t kLargestFirstCopyDelta = 256U << 20;

std::uint64_t journal_limit(const KeptPlan& plan) {
  return (std::uint64_t{plan.site.journal_size} << 20) / std::max(plan.sharing, 1U);
}

std::set<ClusterTime> reported_instants(const JournalContent& content, const KeptPlan& plan) {
  return content.instants(plan.declaration.instant_every > Duration(0) ? kMaxReportedInstants : 0);
}

// The other site must not be able to fill the journal with instants.
bool is_new_instant(const JournalContent& content, const KeptPlan& plan,
                    std::optional<ClusterTime> instant, ClusterTime now) {
  const Duration every = plan.declaration.instant_every;
  if (every == Duration(0) || !instant || instant <= content.newest().time || *instant > now) {
    return false;
  }
  const std::set<ClusterTime> last = content.instants(1);
  return last.empty() || *instant - *last.begin() >= every / 2;
}

bool is_idle(const PutPart& part, const PointRecord& newest) {
  return part.part.extents.empty() && part.firmware.empty() && part.manifest.disks == newest.disks;
}

}  // namespace

bool is_journal_of(const ReplicaRecord& record, const KeptVm& vm) {
  return record.term == vm.term.value && record.since == vm.since;
}

bool has_journal_point(const KeptVm& vm) {
  return vm.has_point && vm.origin != ReplicaOrigin::handed_over;
}

bool is_journal_missing(const DeltaLog& log, const KeptVm& vm) {
  return has_journal_point(vm) && (log.is_new() || !is_journal_of(log.content().record, vm));
}

bool await_end(const std::weak_ptr<void>& object, const block::JobRunner& runner) {
  while (!object.expired() && !runner.stopping()) std::this_thread::sleep_for(kReplicaPoll);
  return object.expired();
}

DataReply unknown_replica() {
  return {DataCode::refused, "the plan has no replica of this VM here"};
}

VmReplica::Orders VmReplica::orders() {
  const std::lock_guard lock(control_);
  return orders_;
}

bool VmReplica::continues_in(const ReceivedPlan& plan) {
  const auto current = orders().plan;
  return current->name == plan.name &&
         current->kept.declaration.site == plan.kept.declaration.site &&
         current->kept.site.journal_dir == plan.kept.site.journal_dir &&
         current->kept.vms.at(vm_).term == plan.kept.vms.at(vm_).term &&
         current->kept.vms.at(vm_).since == plan.kept.vms.at(vm_).since;
}

void VmReplica::update(std::shared_ptr<const ReceivedPlan> plan) {
  {
    const std::lock_guard lock(control_);
    const auto before = std::exchange(orders_.plan, plan);
    const ReplicatedVm& vm = plan->kept.vms.at(vm_).vm;
    if (!before || before->kept.vms.at(vm_).vm.xml != vm.xml ||
        before->kept.vms.at(vm_).vm.changes != vm.changes ||
        before->kept.site.allow_paths != plan->kept.site.allow_paths ||
        before->kept.declaration.seed_from != plan->kept.declaration.seed_from) {
      ++orders_.definition;
    } else if (before->kept.generation == plan->kept.generation) {
      return;
    }
  }
  wake();
}

void VmReplica::activate(const RunReplicationTask& task) {
  {
    const std::lock_guard lock(control_);
    orders_.tasks.push_back(task);
  }
  wake();
}

void VmReplica::retire(std::shared_ptr<void> hold) {
  {
    const std::lock_guard lock(control_);
    hold_ = std::move(hold);
    retired_ = true;
  }
  if (!services_.runner->stopping()) wake();  // the thread closes the files, which can block
}

void VmReplica::wake() {
  {
    const std::lock_guard lock(control_);
    if (std::exchange(thread_, Thread::woken) != Thread::none) return;
  }
  const Status started = services_.runner->start(
      [self = shared_from_this()](libvirt::Session& session) { self->work(session); });
  if (started) return;
  services_.runner->options().log(started.error().message);
  while (!orders().tasks.empty()) end_task(started.error());
  const std::lock_guard lock(control_);
  thread_ = Thread::none;  // the next request tries again
}

void VmReplica::end_task(const Result<ReplicationTaskEnded>& result) {
  std::unique_lock lock(control_);
  const std::uint64_t task = orders_.tasks.front().task;
  orders_.tasks.erase(orders_.tasks.begin());
  if (!orders_.tasks.empty()) thread_ = Thread::woken;
  lock.unlock();
  if (result) return services_.post(result.value());
  services_.post(ReplicationTaskEnded{
      task, sanitize_line(result.error().message, kBackupDetailLimit), std::nullopt});
}

DataReply VmReplica::serve(const DataRequest& request, std::size_t size) {
  if (request.plan != orders().plan->name) return unknown_replica();
  const auto deadline = Clock::now() + kLongestServeWait;
  std::unique_lock lock(mutex_);
  DataReply reply = handle(request);
  while (reply.code == DataCode::busy && Clock::now() < deadline) {
    changed_.wait_until(lock, deadline);
    reply = handle(request);
  }
  if (std::holds_alternative<PutPart>(request.action)) report_.bytes += size;
  if (prepared_ != 0) {
    reply.status = {log_->content().newest().name, log_->content().newest().disks, "", 0, ""};
    reply.status.check = log_->content().newest().check;
    reply.status.instants = reported_instants(log_->content(), orders().plan->kept);
    if (upload_) {
      reply.status.base = upload_->manifest.base;
      reply.status.disks = upload_->base_disks;
      reply.status.upload = upload_->manifest.point;
      reply.status.next_part = upload_->next_part;
      reply.status.resume = upload_->resume;
    }
  }
  publish();
  reply.clock = wall_now();
  return reply;
}

DataReply VmReplica::handle(const DataRequest& request) {
  const Orders now = orders();
  if (ended()) return {DataCode::not_receiving, "this node no longer receives the VM"};
  if (request.generation != now.plan->kept.generation.value) {
    return {DataCode::refused, fmt::format("the plan has the generation {} at the other site",
                                           now.plan->kept.generation.value)};
  }
  const bool is_usable = prepared_ == now.definition;
  if (!now.plan->kept.vms.at(vm_).receives || !now.tasks.empty() ||
      (is_usable && log_->content().record.activated)) {
    return {DataCode::refused, "the other site is taking the VM over"};
  }
  if (!is_usable) return await_jobs();
  if (const auto* query = std::get_if<QueryHashes>(&request.action)) return read_hashes(*query);
  if (const auto* part = std::get_if<PutPart>(&request.action)) return put(*now.plan, *part);
  auto refusal = refused_ ? make_room(*now.plan, Demand(*refused_)) : std::nullopt;
  return std::move(refusal).value_or(DataReply());
}

DataReply VmReplica::await_jobs() {
  if (Clock::now() < retry_at_.load()) return {DataCode::failed, failure_};
  wake();
  return {DataCode::busy};
}

DataReply VmReplica::reject(DataCode code, std::string message) {
  rejection_ = message;
  return {code, std::move(message)};
}

Status VmReplica::stored(Status result) {
  if (!result) prepared_ = 0;
  return result;
}

DataReply VmReplica::read_hashes(const QueryHashes& query) {
  if (!log_->content().newest().disks.contains(query.target)) {
    return {.page = {query.range.first, query.range.end}};
  }
  if (!disks_.contains(query.target)) {
    return {DataCode::refused, "the standby VM has no disk " + query.target};
  }
  // An upload asks only for blocks that it has not sent, so its own parts outdate no hash.
  const std::string& base = upload_ ? upload_->manifest.base : log_->content().newest().name;
  if (std::exchange(needs_.hashed_base, base) != base) needs_.hashed.reset();
  if (std::exchange(needs_.hashes, query) != query) needs_.hashed.reset();
  return needs_.hashed ? DataReply{.page = *needs_.hashed} : await_jobs();
}

DataReply VmReplica::put(const ReceivedPlan& plan, const PutPart& part) {
  const DeltaManifest& manifest = part.manifest;
  // Two captures can end the same delta of several parts, and only one of them is the point.
  if (part.last && part.index == 0 && manifest.point != manifest.base &&
      manifest.point == log_->content().newest().name) {
    return {};  // the confirmation was lost
  }
  if (part.index == 0) {
    if (auto refusal = begin_upload(manifest)) return std::move(*refusal);
  } else if (!upload_ || upload_->manifest.point != manifest.point ||
             upload_->manifest.base != manifest.base || upload_->manifest.disks != manifest.disks ||
             upload_->next_part != part.index) {
    return {DataCode::wrong_part, "the part does not continue the unfinished delta"};
  }
  // The point of an instant is not replaced by the next one, so it needs room.
  if (part.instant || !is_idle(part, log_->content().newest())) {
    Demand demand{part.part.packed.size() + part.part.extents.size() * sizeof(DeltaExtent)};
    // The passes after the first one send again what the guest has written meanwhile.
    for (const auto& disk : manifest.disks) demand.largest_delta += 2 * disk.second;
    if (auto refusal = make_room(plan, demand)) return std::move(*refusal);
  }
  Status done = log_->append(part.part);
  upload_ = Upload{manifest, part.index + 1, part.resume,
                   upload_ ? upload_->base_disks : log_->content().newest().disks};
  // A first copy may be larger than the journal. It has no point to protect, so it goes on to the
  // disks while it arrives.
  const std::uint64_t share = journal_limit(plan.kept) / (2 * plan.replicas.size());
  if (done && part.last) {
    done = commit(part);
  } else if (done && !log_->content().newest().time &&
             log_->upload_space() >= std::min(share, kLargestFirstCopyDelta)) {
    done = commit_unfinished();
  } else if (done) {
    done = log_->keep_upload(*upload_);
  }
  if (!stored(done)) {
    must_shrink_ = true;  // the file system may be full
    wake();
    return reject(DataCode::failed, done.error().message);
  }
  const bool has_work =
      due_work(plan) || !failure_.empty() || Clock::now() >= report_.checked + kDiskCheckInterval;
  if (has_work && Clock::now() >= retry_at_.load()) wake();
  return {};
}

std::optional<DataReply> VmReplica::begin_upload(const DeltaManifest& manifest) {
  const PointRecord& newest = log_->content().newest();
  // This comes first, because an upload hides the base to which its committed parts have led.
  if (upload_ && upload_->manifest.base == manifest.base) {
    upload_.reset();
    const Status discarded = stored(log_->discard_upload());
    if (!discarded) return reject(DataCode::failed, discarded.error().message);
  }
  if (upload_ || manifest.base != newest.name) {
    return DataReply{DataCode::wrong_base, "the delta does not fit on the replica"};
  }
  for (const auto& disk : manifest.disks) {
    if (disks_.contains(disk.first)) continue;
    return reject(DataCode::refused, "the standby VM has no disk " + disk.first +
                                         ". Declare the disk at the VM's home site");
  }
  if (manifest.disks != newest.disks && manifest.disks != needs_.admitted) {
    needs_.disks = manifest.disks;
    return await_jobs();
  }
  return std::nullopt;
}

std::uint64_t VmReplica::own_share(const ReceivedPlan& plan) const {
  const std::uint64_t limit = journal_limit(plan.kept);
  std::uint64_t others = 0;
  for (const auto& member : plan.replicas) {
    if (const auto replica = member.lock(); replica && replica.get() != this) {
      others += replica->space_;
    }
  }
  return std::max<std::uint64_t>(limit / plan.replicas.size(), limit - std::min(limit, others));
}

// Returns whether a journal is giving up history. Only those that exceed an equal part of the share
// do that, so one VM cannot displace the history of the others.
bool VmReplica::shrink_journals(const ReceivedPlan& plan, std::uint64_t needed, bool is_full) {
  const std::uint64_t limit = journal_limit(plan.kept);
  std::vector<std::shared_ptr<VmReplica>> replicas;
  std::uint64_t total = needed;
  for (const auto& member : plan.replicas) {
    if (auto replica = member.lock()) total += replicas.emplace_back(std::move(replica))->space_;
  }
  const bool is_too_long = log_->content().last() - log_->content().first() >= kMaxJournalPoints;
  bool shrinks = false;
  for (const auto& replica : replicas) {
    const bool is_own = replica.get() == this;
    const bool is_large = replica->space_ + (is_own ? needed : 0) > limit / plan.replicas.size();
    if (!is_full && !(total > limit && is_large) && !(is_own && is_too_long)) continue;
    if (!replica->can_shrink_ || replica->is_pinned() || Clock::now() < replica->retry_at_.load()) {
      continue;
    }
    replica->must_shrink_ = shrinks = true;
    replica->wake();
  }
  return shrinks;
}

DataReply VmReplica::discard_delta(std::string cause) {
  upload_.reset();
  const Status discarded = stored(log_->discard_upload());
  if (!discarded) return reject(DataCode::failed, discarded.error().message);
  return reject(DataCode::journal_full, std::move(cause));
}

// The history gives way to new points, but the newest point and those within the minimum age never
// do. One delta may then exceed the share, if the file system has room.
std::optional<DataReply> VmReplica::make_room(const ReceivedPlan& plan, const Demand& demand) {
  const JournalContent& content = log_->content();
  const auto space = log_->free_space();
  if (!space) return reject(DataCode::failed, space.error().message);
  const auto [available, total] = space.value();
  const bool is_full = available < demand.bytes + kRecordReserve;
  update_usage(plan);
  if (shrink_journals(plan, demand.bytes, is_full)) return DataReply{DataCode::busy};
  refused_.reset();
  const std::uint64_t share = own_share(plan);
  const std::uint64_t delta = log_->upload_space() + demand.bytes;
  const bool is_too_long = content.last() - content.first() >= kMaxYoungPoints;
  if (!is_full && !is_too_long && log_->delta_space() + delta <= share) return std::nullopt;
  if (upload_ && !content.newest().time && content.deltas.empty() && log_->upload_space() != 0) {
    const Status committed = stored(commit_unfinished());
    return committed ? await_jobs() : reject(DataCode::failed, committed.error().message);
  }
  if (delta > share + demand.largest_delta) {
    return discard_delta(
        "the delta has grown to twice the size of the VM's disks, and was discarded. The guest "
        "writes faster than the link transfers");
  }
  // The other plans and the other users of the file system need room too.
  const std::uint64_t reserve =
      std::min(std::uint64_t{plan.kept.site.journal_size} << 20, total / 10);
  // While the newest point has a disk that was removed, only another delta lets it expire.
  const bool has_removed_disk = std::ranges::any_of(
      content.newest().disks, [&](const auto& disk) { return !disks_.contains(disk.first); });
  const bool is_within_share = has_removed_disk || (!is_too_long && log_->delta_space() <= share);
  if (is_within_share && !is_full && available >= demand.bytes + reserve) return std::nullopt;
  // Points expire before their deltas are applied, but only the end of that frees their space.
  if (!is_within_share && applying_) return DataReply{DataCode::busy};
  // A smaller delta helps only if the file system is the limit. A first copy is kept.
  if (is_within_share && content.newest().time &&
      discard_backoff_.is_due(content.newest().name, log_->upload_space(),
                              plan.kept.declaration.rpo, Clock::now())) {
    return discard_delta(fmt::format(
        "the file system of {} has no room for the delta, which was discarded because a new one "
        "may be smaller",
        plan.kept.site.journal_dir));
  }
  refused_ = demand;
  std::string cause = fmt::format("the file system of {} has only {} free",
                                  plan.kept.site.journal_dir, format_size(available));
  if (!is_within_share) {
    cause = !failure_.empty() ? failure_
            : is_pinned()     ? "a test prevents the removal of older points"
                              : "its points are younger than the site's min_point_age. Find out "
                                "why the VM has changed so much before you increase journal_size";
  }
  return reject(DataCode::journal_full,
                fmt::format("the plan's journal of {} has no room for the delta: {}",
                            format_size(journal_limit(plan.kept)), cause));
}

Status VmReplica::commit(const PutPart& part) {
  // A clock at the other site that runs ahead must not make the replica seem fresh.
  const ClusterTime now = wall_now();
  const PointRecord& newest = log_->content().newest();
  // A change with the time of the previous point would make that one impossible to choose (V8).
  const Duration step(log_->upload_space() == 0 && is_idle(part, newest) ? 0 : 1);
  const ClusterTime before = std::min(now, newest.time.value_or(ClusterTime{}) + step);
  const bool is_shared = is_new_instant(log_->content(), orders().plan->kept, part.instant, now);
  const ClusterTime time =
      is_shared ? *part.instant : std::max(before, std::min(part.manifest.time, now + -part.age));
  upload_.reset();
  rejection_.clear();
  forget_content();
  PointRecord point{part.manifest.point, time, part.manifest.disks, part.manifest.is_final};
  point.check = part.manifest.check.not_after(time);
  point.received = now;
  point.is_shared = is_shared;
  return log_->commit(std::move(point), part.firmware);
}

Status VmReplica::commit_unfinished() {
  const Status committed =
      log_->commit({new_base_name(), std::nullopt, upload_->manifest.disks}, {});
  return committed ? log_->keep_upload(*upload_) : committed;
}

void VmReplica::forget_content() {
  needs_ = {};
}

std::string VmReplica::new_base_name() const {
  return fmt::format("replica-{}-{}", wall_now().ms, log_->content().last());
}

// An undo delta replaces its redo delta, but can be far larger, as after a guest has discarded a
// range. Half of the free part of the share remains for new deltas.
std::uint64_t VmReplica::undo_limit(const ReceivedPlan& plan, std::uint64_t last) const {
  const JournalContent& content = log_->content();
  std::uint64_t redo = 0;
  for (std::uint64_t number = content.record.applied + 1; number <= last; ++number) {
    redo += content.at(number).length;
  }
  const std::uint64_t share = own_share(plan);
  return redo + redo / 4 + (share - std::min(share, log_->delta_space())) / 2;
}

VmReplica::DueWork VmReplica::due_work(const ReceivedPlan& plan) const {
  const JournalContent& content = log_->content();
  const std::uint64_t applied = content.record.applied;
  // A failover may have chosen any of the points.
  if (content.record.activated || is_pinned() || !plan.kept.vms.at(vm_).receives) return {};
  if (content.record.touched > applied) return {.applied = content.record.touched};
  const bool shrinks = must_shrink_ || log_->delta_space() > own_share(plan);
  const std::uint64_t oldest = oldest_to_keep(content, plan.kept, disks_, wall_now(), shrinks);
  if (oldest > content.first()) return {.oldest = oldest};
  const std::uint64_t last = end_of_batch(content, disks_);
  // Such a batch waits until the points before it have expired, or until there is far more room.
  const bool is_oversized =
      applied < oversized_.last && undo_limit(plan, last) <= 2 * oversized_.limit;
  return last > applied && !is_oversized ? DueWork{.applied = last} : DueWork();
}

void VmReplica::update_usage(const ReceivedPlan& plan) {
  const JournalContent& content = log_->content();
  space_ = log_->delta_space() + log_->upload_space();
  can_shrink_ = prepared_ != 0 && !content.record.activated &&
                oldest_to_keep(content, plan.kept, disks_, wall_now(), true) > content.first();
}

void VmReplica::publish() {
  if (ended() || (!log_ && failure_.empty())) return;
  const auto plan = orders().plan;
  // A report without a point and without an error would remove the point from the cluster state.
  if (failure_.empty() && is_journal_missing(*log_, plan->kept.vms.at(vm_))) return;
  VmReplication report{plan->kept.generation, std::nullopt, std::nullopt, report_.bytes};
  report.error =
      DisplayText(sanitize_line(failure_.empty() ? rejection_ : failure_, kBackupDetailLimit));
  if (log_) {
    const JournalContent& content = log_->content();
    update_usage(*plan);
    if (is_journal_of(content.record, plan->kept.vms.at(vm_)) && !report_.lacks_disk) {
      report.newest = content.newest().time;
      report.oldest = content.oldest_time();
      report.check = content.newest().check;
      report.instants = reported_instants(content, plan->kept);
    }
    report.transfer.done = log_->upload_space();
  }
  if (std::exchange(report_.posted, report) != report) {
    services_.post(ReplicationObserved{vm_, report});
  }
}

Result<PinnedPoint> VmReplica::pin(std::optional<ClusterTime> time,
                                   const std::function<bool()>& cancelled) {
  std::unique_lock lock(mutex_);
  PinnedPoint point{.pin = pins_};
  while (applying_ || prepared_ != orders().definition) {
    if (!applying_ && !failure_.empty()) return Error{failure_};
    if (cancelled() || ended()) return Error{"the test was cancelled"};
    changed_.wait_for(lock, kReplicaPoll);
  }
  const JournalContent& content = log_->content();
  const auto number = content.select(time);
  if (!number || content.record.activated) return Error{"the VM has no such recovery point"};
  const auto firmware = log_->firmware_at(*number);
  if (!firmware) return firmware.error();
  point.firmware = firmware.value();
  point.time = *content.at(*number).time;
  for (const auto& [target, size] : content.at(*number).disks) {
    if (!disks_.contains(target)) continue;
    point.images[target] = disks_.at(target).image;
    point.sizes[target] = size;
  }
  point.deltas = DeltaRange(*log_, *number);
  return point;
}

}  // namespace clusterd::site
