#include "clusterd/site/journal/vm_replica.h"

#include <fmt/core.h>

#include <algorithm>
#include <thread>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/recovered_domain.h"
#include "clusterd/domain/standby.h"
#include "clusterd/os/wall_clock.h"
#include "clusterd/site/journal/activation_check.h"
#include "clusterd/site/journal/disk_claims.h"
#include "clusterd/site/journal/journal_key.h"
#include "clusterd/site/journal/replica_activation.h"
#include "clusterd/site/journal/replica_places.h"
#include "clusterd/site/journal/replica_preparation.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "resource-agents/block/image/temporary_encryption.h"

namespace clusterd::site {
namespace {

constexpr Duration kReplicaPoll{20};
constexpr Duration kReplicaRetryPause{3000};
constexpr Duration kLongestPinWait{2000};
constexpr Duration kLongestServeWait{400};
constexpr Duration kLongestWaitForPart{2000};
// A check takes at most this fraction of the time, because opening an encrypted disk is expensive.
constexpr int kCheckDutyDivisor = 20;
constexpr Duration kCheckPausePerVm{250};  // spreads the checks of a large plan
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

bool is_idle(const PutPart& part, const PointFiles& files, const DeltaLog& log) {
  return part.part.extents.empty() && files == log.newest_files() &&
         part.manifest.layout == log.content().newest().layout;
}

// The declaration counts too, because only the first and the last part of a delta have its domain.
JournalSecrets secrets_of(const KeptVm& vm, const PointFiles& files) {
  if (block::has_encrypted_disk(files.domain) || block::has_encrypted_disk(vm.vm.xml)) {
    return JournalSecrets::firmware_and_disks;
  }
  return files.firmware.empty() ? JournalSecrets::none : JournalSecrets::firmware;
}

// Returns whether the places of the disks, or the result of the filter for domains, may differ.
bool is_redefined(const KeptPlan& before, const KeptPlan& after, const VmId& id) {
  const auto inputs = [&](const KeptPlan& plan) {
    const ReplicatedVm& vm = plan.vms.at(id).vm;
    const RecoveryPlan& declared = plan.declaration;
    return std::tie(vm.xml, vm.changes, vm.disks, plan.vms.at(id).receives, plan.site.allow_paths,
                    plan.site.allow_bridges, plan.foreign_disks, declared.seed_from, declared.disks,
                    declared.bridges, declared.files);
  };
  return inputs(before) != inputs(after);
}

// A test is admitted with the memory of the declaration (D7), but the other site chooses that of a
// point. The disks of a larger point therefore boot in the declared domain.
Result<PointFiles> within_declared_memory(const KeptVm& vm, PointFiles files) {
  const auto declared = declared_vm(vm);
  if (!declared) return declared.error();
  const auto memory_of = [](const std::string& xml) { return domain::read(xml).facts.size.memory; };
  if (!files.standby.empty() && memory_of(files.standby) > memory_of(declared.value().xml)) {
    files.standby.clear();
  }
  return files;
}

// A logical volume is active only while a job uses it (V21).
ReplicaDisks without_activation(ReplicaDisks disks) {
  for (auto& [id, disk] : disks) disk.image.use.reset();
  return disks;
}

}  // namespace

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
    if (!before || is_redefined(before->kept, plan->kept, vm_)) {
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

void VmReplica::check_if_due() {
  if (Clock::now() >= check_at_.load()) wake();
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

void VmReplica::work(libvirt::Session& session) {
  const auto has_tasks = [this] {
    const std::lock_guard lock(control_);
    return !orders_.tasks.empty();
  };
  const auto next_orders = [this]() -> std::optional<Orders> {
    const std::lock_guard lock(control_);
    thread_ = thread_ == Thread::woken ? Thread::running : Thread::none;
    return thread_ == Thread::running ? std::optional(orders_) : std::nullopt;
  };
  if (!await_end(predecessor_, *services_.runner)) return;
  while (const auto now = next_orders()) {
    // An activation interrupts all other work.
    const auto cancelled = [&] { return ended() || (now->tasks.empty() && has_tasks()); };
    std::optional<Result<ReplicationTaskEnded>> activated;
    Status done = Error{"this node no longer has the replica"};
    bool is_prepared = false;
    const auto run = [&](block::JobContext& context) {
      const KeptPlan& plan = now->plan->kept;
      const ReplicaJob job{context, now->plan->name,  plan,
                           vm_,     plan.vms.at(vm_), {mutex_, journal_}};
      auto disks = prepare(job, *now);
      done = disks ? ok_status() : disks.error();
      // An activation needs less preparation, so this failure may not concern it.
      if (!done && now->tasks.empty() && job.vm.has_point) {
        disks = prepare_replica(job, {now->definition, true, {}, services_.seed});
      }
      if (!disks) return;
      ReplicaWriter writer(job, std::move(disks).value());
      is_prepared = true;
      if (now->tasks.empty()) {
        if (done) done = maintain(job, *now->plan, writer);
        const Status checked = rehearse(job, *now->plan, writer, !done);
        if (done) done = checked;
        return;
      }
      const RunReplicationTask& task = now->tasks.front();
      const Status possible = check(job, *now->plan, writer, &task);
      activated = possible ? activate_replica(job, writer, task) : possible.error();
    };
    if (!ended()) {
      if (const Status ran = services_.runner->run_job(session, cancelled, run); !ran) done = ran;
    }
    const bool has_failed = !done && !cancelled();
    std::unique_lock lock(mutex_);
    applying_ = false;
    failure_ = has_failed ? done.error().message : "";
    retry_at_ = has_failed ? Clock::now() + kReplicaRetryPause : Clock::time_point();
    if (has_failed && !is_prepared) {
      record_check(done);  // an activation begins in the same way
      check_at_ = retry_at_.load();
    }
    if (activated) {
      oversized_ = {};  // it may have given up that batch
      check_at_ = Clock::time_point();
    }
    if (ended()) journal_.close();
    const bool must_repeat = journal_.prepared != now->definition && !ended();
    publish();
    changed_.notify_all();
    lock.unlock();
    if (!now->tasks.empty()) end_task(activated ? *activated : done.error());
    if (!must_repeat) continue;
    while (Clock::now() < retry_at_.load() && !ended() && !has_tasks() &&
           orders().definition == now->definition) {
      std::this_thread::sleep_for(5 * kReplicaPoll);
    }
    wake();
  }
}

Result<ReplicaDisks> VmReplica::prepare(const ReplicaJob& job, const Orders& now) {
  auto disks = prepare_replica(
      job, {now.definition, !now.tasks.empty(), [this] { return is_pinned(); }, services_.seed});
  if (!disks) return disks;
  const std::lock_guard lock(mutex_);
  if (journal_.prepared != now.definition) check_at_ = Clock::time_point();
  disks_ = without_activation(disks.value());
  if (journal_.prepared != now.definition && journal_.log) {
    const std::string& xml = journal_.log->newest_files().standby;
    report_.size = xml.empty() ? std::nullopt : std::optional(domain::read(xml).facts.size);
  }
  if (journal_.has_failed) return Error{"the journal has failed"};
  journal_.prepared = now.definition;
  return disks;
}

Status VmReplica::maintain(const ReplicaJob& job, const ReceivedPlan& plan, ReplicaWriter& writer) {
  std::unique_lock lock(mutex_);
  const auto admission = journal_.needs.disks;
  const auto due = due_work(plan);
  applying_ = due.has_value();
  lock.unlock();
  const Result<GoalOutcome> outcome = due ? pursue(*due, writer) : GoalOutcome::reached;
  if (!due || due->kind != DiskGoal::Kind::advance) must_shrink_ = false;
  if (!outcome) return outcome.error().in("cannot apply the journal");
  if (outcome.value() == GoalOutcome::damaged) return ok_status();
  lock.lock();
  if (Status removed = journal_.stored(journal_.log->remove_expired()); !removed) return removed;
  if (due && due_work(plan)) wake();
  std::set<std::string> awaited;
  for (const auto& disk : journal_.needs.admitted) awaited.insert(disk.first);
  if (journal_.upload) {
    for (const auto& disk : journal_.upload->manifest.disks) awaited.insert(disk.first);
  }
  const bool releases = job.vm.receives && !journal_.log->content().record.activated;
  lock.unlock();
  const Status released = releases ? DiskClaims(job).release_unused(awaited) : ok_status();
  return released ? provide_needs(writer, admission) : released;
}

Status VmReplica::provide_needs(ReplicaWriter& writer, const std::optional<Admission>& delta) {
  const Status admitted = delta ? writer.admit(*delta) : ok_status();
  std::unique_lock lock(mutex_);
  if (delta) {
    disks_ = without_activation(writer.disks());
    // An admission that has failed halfway may have taken the place of an earlier one.
    journal_.needs.admitted = admitted ? delta->sizes : DiskSizes();
    if (!admitted) return admitted;
    if (journal_.needs.disks && journal_.needs.disks->sizes == delta->sizes) {
      journal_.needs.disks.reset();
    }
  }
  applying_ = false;
  if (!journal_.needs.hashes || journal_.needs.hashed) return ok_status();
  const std::uint64_t last = journal_.log->content().last();
  const QueryHashes query = *journal_.needs.hashes;
  lock.unlock();
  auto page = writer.hash(last, query);
  if (!page) return page.error();
  lock.lock();
  if (journal_.log->content().last() == last && journal_.needs.hashes == query) {
    journal_.needs.hashed = std::move(page).value();
  }
  return ok_status();
}

Result<GoalOutcome> VmReplica::pursue(const DiskGoal& goal, ReplicaWriter& writer) {
  auto outcome = writer.reach(goal);
  const std::lock_guard lock(mutex_);
  if (outcome && outcome.value() == GoalOutcome::oversized) {
    oversized_ = {goal.number, goal.undo_limit};
  }
  return outcome;
}

Status VmReplica::check(const ReplicaJob& job, const ReceivedPlan& plan, ReplicaWriter& writer,
                        const RunReplicationTask* task) {
  const auto deadline = Clock::now() + (task != nullptr ? kLongestPinWait : Duration(0));
  std::unique_lock lock(mutex_);
  applying_ = true;  // no test begins meanwhile
  while (is_pinned() && Clock::now() < deadline) changed_.wait_for(lock, kReplicaPoll);
  RunReplicationTask failover;
  for (const ClusterTime instant : reported_instants(journal_.log->content(), plan.kept)) {
    failover.point = instant;
  }
  ActivationMeans means{task == nullptr, is_pinned(), plan.replicas.size(), {}, &opened_};
  lock.unlock();
  means.apply_batch = [&](std::uint64_t number) -> Result<bool> {
    lock.lock();
    const JournalContent& content = journal_.log->content();
    const auto batch = batch_up_to(plan, std::min(number, end_of_batch(content, true)));
    lock.unlock();
    if (!batch || means.is_pinned) return false;
    const auto outcome = pursue(*batch, writer);
    if (!outcome) return outcome.error().in("cannot apply the journal");
    return outcome.value() != GoalOutcome::oversized;
  };
  return check_activation(job, writer, task != nullptr ? *task : failover, means);
}

Status VmReplica::rehearse(const ReplicaJob& job, const ReceivedPlan& plan, ReplicaWriter& writer,
                           bool has_failed) {
  const auto begun = Clock::now();
  std::unique_lock lock(mutex_);
  if (begun < check_at_.load() && (!has_failed || report_.obstacle)) return ok_status();
  check_at_ = begun + kActivationCheckInterval;
  if (!job.vm.receives || (!job.vm.has_point && !journal_.log->content().newest().time)) {
    report_.checks = 0;
    report_.obstacle.reset();
    return ok_status();
  }
  const PointDisks layout = journal_.log->content().newest().layout;
  lock.unlock();
  const Status result = check(job, plan, writer, nullptr);
  auto enlarged = enlarged_disks(layout, writer.disks());
  lock.lock();
  report_.enlarged = std::move(enlarged);
  if (job.context.cancelled()) return result;
  record_check(result);
  const Duration pause =
      std::max(std::chrono::ceil<Duration>(kCheckDutyDivisor * (Clock::now() - begun)),
               kCheckPausePerVm * std::ssize(plan.replicas));
  check_at_ = begun + std::clamp(pause, result ? kActivationCheckInterval : kReplicaRetryPause,
                                 3 * kActivationCheckInterval);
  return journal_.has_failed ? result : ok_status();
}

void VmReplica::record_check(const Status& result) {
  ++report_.checks;
  report_.obstacle.reset();
  if (!result) report_.obstacle = sanitize_line(result.error().message, kBackupDetailLimit);
}

DataReply VmReplica::serve(const DataRequest& request, std::size_t size) {
  if (request.plan != orders().plan->name) return unknown_replica();
  std::unique_lock lock(mutex_);
  // The parts of a delta arrive on several connections, so one can overtake another.
  if (const auto* part = std::get_if<PutPart>(&request.action)) {
    changed_.wait_for(lock, kLongestWaitForPart, [&] {
      return !journal_.upload || journal_.upload->manifest.point != part->manifest.point ||
             journal_.upload->next_part >= part->index;
    });
  }
  const auto deadline = Clock::now() + kLongestServeWait;
  DataReply reply = handle(request);
  while (reply.code == DataCode::busy && Clock::now() < deadline) {
    changed_.wait_until(lock, deadline);
    reply = handle(request);
  }
  if (std::holds_alternative<PutPart>(request.action)) {
    report_.bytes += size;
    changed_.notify_all();
  }
  if (journal_.prepared != 0) {
    reply.status = {journal_.log->content().newest().name, journal_.log->content().newest().disks,
                    "", 0, ""};
    reply.status.check = journal_.log->content().newest().check;
    reply.status.instants = reported_instants(journal_.log->content(), orders().plan->kept);
    reply.status.enlarged = report_.enlarged;
    if (journal_.upload) {
      reply.status.base = journal_.upload->manifest.base;
      reply.status.disks = journal_.upload->base_disks;
      reply.status.upload = journal_.upload->manifest.point;
      reply.status.next_part = journal_.upload->next_part;
      reply.status.resume = journal_.upload->resume;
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
  const bool is_usable = journal_.prepared == now.definition;
  if (!now.plan->kept.vms.at(vm_).receives || !now.tasks.empty() ||
      (is_usable && journal_.log->content().record.activated)) {
    return {DataCode::refused, "the other site is taking the VM over"};
  }
  if (!is_usable) return await_jobs();
  if (const auto* query = std::get_if<QueryHashes>(&request.action)) return read_hashes(*query);
  if (const auto* part = std::get_if<PutPart>(&request.action)) return put(now, *part);
  auto refusal = refused_ ? make_room(*now.plan, Demand(*refused_)) : std::nullopt;
  return std::move(refusal).value_or(DataReply());
}

DataReply VmReplica::await_jobs() {
  if (Clock::now() < retry_at_.load()) return {DataCode::failed, failure_};
  wake();
  return {DataCode::busy};
}

DataReply VmReplica::reject(DataCode code, std::string message) {
  journal_.rejection = message;
  return {code, std::move(message)};
}

DataReply VmReplica::read_hashes(const QueryHashes& query) {
  if (!journal_.log->content().newest().disks.contains(query.disk)) {
    return {.page = {query.range.first, query.range.end}};
  }
  // An upload asks only for blocks that it has not sent, so its own parts outdate no hash.
  const std::string& base =
      journal_.upload ? journal_.upload->manifest.base : journal_.log->content().newest().name;
  if (std::exchange(journal_.needs.hashed_base, base) != base) journal_.needs.hashed.reset();
  if (std::exchange(journal_.needs.hashes, query) != query) journal_.needs.hashed.reset();
  return journal_.needs.hashed ? DataReply{.page = *journal_.needs.hashed} : await_jobs();
}

Result<PointFiles> VmReplica::files_of(const Orders& now, const PutPart& part) const {
  const PointFiles& before = journal_.log->newest_files();
  PointFiles files = before;
  if (part.index != 0 && !part.last) return files;
  for (const auto& [kind, file] : part.firmware) files.firmware[kind] = file;
  if (!part.domain.empty() || before.is_local) files.domain = part.domain;
  files.is_local = false;
  const bool is_new = before.is_local || files.domain != before.domain;
  if (is_new || files.domain.empty() ||
      part.manifest.layout != journal_.log->content().newest().layout) {
    const Status valid = domain::check_point_domain(
        files.domain, targets_of(part.manifest.layout, PointDiskState::stored));
    if (!valid) return valid.error().in("the domain of the point is invalid");
  }
  if (part.last && now.plan->kept.declaration.received &&
      (is_new || filtered_for_ != now.definition)) {
    files.standby = domain::standby_point_domain(now.plan->kept, vm_, files.domain);
  }
  return files;
}

DataReply VmReplica::put(const Orders& now, const PutPart& part) {
  const ReceivedPlan& plan = *now.plan;
  const DeltaManifest& manifest = part.manifest;
  // Two captures can end the same delta of several parts, and only one of them is the point.
  if (part.last && part.index == 0 && manifest.point != manifest.base &&
      manifest.point == journal_.log->content().newest().name) {
    return {};  // the confirmation was lost
  }
  auto files = files_of(now, part);
  if (!files) return reject(DataCode::corrupt, files.error().message);
  if (part.index == 0) {
    if (auto refusal = begin_upload(manifest, files.value())) return std::move(*refusal);
  } else if (!journal_.upload || journal_.upload->manifest.point != manifest.point ||
             journal_.upload->manifest.base != manifest.base ||
             journal_.upload->manifest.disks != manifest.disks ||
             journal_.upload->next_part != part.index) {
    return {DataCode::wrong_part, "the part does not continue the unfinished delta"};
  }
  // The point of an instant is not replaced by the next one, so it needs room.
  if (part.instant || !is_idle(part, files.value(), *journal_.log)) {
    Demand demand{part.part.packed.size() + part.part.extents.size() * sizeof(DeltaExtent)};
    // The passes after the first one send again what the guest has written meanwhile.
    for (const auto& disk : manifest.disks) demand.largest_delta += 2 * disk.second;
    if (auto refusal = make_room(plan, demand)) return std::move(*refusal);
  }
  if (*services_.feature_level >= kEncryptedJournalLevel) {
    const Status encrypted =
        journal_.stored(encrypt_journal(services_.runner->options(), vm_, *journal_.log,
                                        secrets_of(plan.kept.vms.at(vm_), files.value())));
    if (!encrypted) return reject(DataCode::failed, encrypted.error().message);
  }
  Status done = journal_.log->append(part.part);
  journal_.upload = Upload{
      manifest, part.index + 1, part.resume,
      journal_.upload ? journal_.upload->base_disks : journal_.log->content().newest().disks};
  // A first copy may be larger than the journal. It has no point to protect, so it goes on to the
  // disks while it arrives.
  const std::uint64_t share = journal_limit(plan.kept) / (2 * plan.replicas.size());
  if (done && part.last) {
    done = commit(part, std::move(files).value());
    if (done) filtered_for_ = now.definition;
  } else if (done && !journal_.log->content().newest().time &&
             journal_.log->upload_space() >= std::min(share, kLargestFirstCopyDelta)) {
    done = commit_unfinished();
  } else if (done && journal_.log->is_upload_due()) {
    done = journal_.log->keep_upload(*journal_.upload);
  }
  if (!journal_.stored(done)) {
    must_shrink_ = true;  // the file system may be full
    wake();
    return reject(DataCode::failed, done.error().message);
  }
  if (part.last && report_.checks == 0) check_at_ = Clock::time_point();  // the first point
  const bool has_work = due_work(plan) || !failure_.empty() || Clock::now() >= check_at_.load();
  if (has_work && Clock::now() >= retry_at_.load()) wake();
  return {};
}

std::optional<DataReply> VmReplica::begin_upload(const DeltaManifest& manifest,
                                                 const PointFiles& files) {
  const PointRecord& newest = journal_.log->content().newest();
  // This comes first, because an upload hides the base to which its committed parts have led.
  if (journal_.upload && journal_.upload->manifest.base == manifest.base) {
    const Status discarded = journal_.discard_upload();
    if (!discarded) return reject(DataCode::failed, discarded.error().message);
  }
  if (journal_.upload || manifest.base != newest.name) {
    return DataReply{DataCode::wrong_base, "the delta does not fit on the replica"};
  }
  if (manifest.disks != newest.disks && manifest.disks != journal_.needs.admitted) {
    journal_.needs.disks = Admission{manifest.disks, manifest.layout, files};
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
  const bool is_too_long =
      journal_.log->content().last() - journal_.log->content().first() >= kMaxJournalPoints;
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
  const Status discarded = journal_.discard_upload();
  if (!discarded) return reject(DataCode::failed, discarded.error().message);
  return reject(DataCode::journal_full, std::move(cause));
}

// The history gives way to new points, but the newest point and those within the minimum age never
// do. One delta may then exceed the share, if the file system has room.
std::optional<DataReply> VmReplica::make_room(const ReceivedPlan& plan, const Demand& demand) {
  const JournalContent& content = journal_.log->content();
  const auto space = journal_.log->free_space();
  if (!space) return reject(DataCode::failed, space.error().message);
  const auto [available, total] = space.value();
  const bool is_full = available < demand.bytes + kRecordReserve;
  update_usage(plan);
  if (shrink_journals(plan, demand.bytes, is_full)) return DataReply{DataCode::busy};
  refused_.reset();
  const std::uint64_t share = own_share(plan);
  const std::uint64_t delta = journal_.log->upload_space() + demand.bytes;
  const bool is_too_long = content.last() - content.first() >= kMaxYoungPoints;
  if (!is_full && !is_too_long && journal_.log->delta_space() + delta <= share) return std::nullopt;
  if (journal_.upload && !content.newest().time && content.deltas.empty() &&
      journal_.log->upload_space() != 0) {
    const Status committed = journal_.stored(commit_unfinished());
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
  const bool is_within_share = !is_too_long && journal_.log->delta_space() <= share;
  if (is_within_share && !is_full && available >= demand.bytes + reserve) return std::nullopt;
  // Points expire before their deltas are applied, but only the end of that frees their space.
  if (!is_within_share && applying_) return DataReply{DataCode::busy};
  // A smaller delta helps only if the file system is the limit. A first copy is kept.
  if (is_within_share && content.newest().time &&
      discard_backoff_.is_due(content.newest().name, journal_.log->upload_space(),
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

Status VmReplica::commit(const PutPart& part, PointFiles files) {
  // A clock at the other site that runs ahead must not make the replica seem fresh.
  const ClusterTime now = wall_now();
  const PointRecord& newest = journal_.log->content().newest();
  // A change with the time of the previous point would make that one impossible to choose (V8).
  const Duration step(journal_.log->upload_space() == 0 && is_idle(part, files, *journal_.log) ? 0
                                                                                               : 1);
  const ClusterTime before = std::min(now, newest.time.value_or(ClusterTime{}) + step);
  const bool is_shared =
      is_new_instant(journal_.log->content(), orders().plan->kept, part.instant, now);
  const ClusterTime time =
      is_shared ? *part.instant : std::max(before, std::min(part.manifest.time, now + -part.age));
  journal_.upload.reset();
  journal_.rejection.clear();
  journal_.needs = {};
  PointRecord point{part.manifest.point, time, part.manifest.disks, part.manifest.is_final};
  point.check = part.manifest.check.not_after(time);
  point.received = now;
  point.is_shared = is_shared;
  point.layout = part.manifest.layout;
  const PointFiles& former = journal_.log->newest_files();
  const bool is_same_vm = point.layout == newest.layout && files.domain == former.domain &&
                          files.standby == former.standby;
  const Status committed = journal_.log->commit(std::move(point), std::move(files));
  if (!committed || is_same_vm) return committed;
  std::unique_lock lock(control_);
  ++orders_.definition;
  lock.unlock();
  wake();
  return committed;
}

Status VmReplica::commit_unfinished() {
  const Status committed = journal_.log->commit(
      {new_base_name(*journal_.log), std::nullopt, journal_.upload->manifest.disks},
      journal_.log->newest_files());
  return committed ? journal_.log->keep_upload(*journal_.upload) : committed;
}

// An undo delta replaces its redo delta, but can be far larger, as after a guest has discarded a
// range. Half of the free part of the share remains for new deltas.
std::uint64_t VmReplica::undo_limit(const ReceivedPlan& plan, std::uint64_t last) const {
  const JournalContent& content = journal_.log->content();
  std::uint64_t redo = 0;
  for (std::uint64_t number = content.record.applied + 1; number <= last; ++number) {
    redo += content.at(number).length;
  }
  const std::uint64_t share = own_share(plan);
  return redo + redo / 4 + (share - std::min(share, journal_.log->delta_space())) / 2;
}

std::optional<DiskGoal> VmReplica::due_work(const ReceivedPlan& plan) const {
  const JournalContent& content = journal_.log->content();
  // A failover may have chosen any of the points.
  if (content.record.activated || is_pinned() || !plan.kept.vms.at(vm_).receives)
    return std::nullopt;
  if (content.record.touched > content.record.applied)
    return batch_up_to(plan, content.record.touched);
  const bool shrinks = must_shrink_ || journal_.log->delta_space() > own_share(plan);
  const std::uint64_t oldest = shrinks ? oldest_without_room(content, plan.kept, wall_now())
                                       : oldest_to_keep(content, plan.kept, wall_now(), false);
  if (oldest > content.first()) return DiskGoal{DiskGoal::Kind::expire, oldest};
  return batch_up_to(plan, end_of_batch(content));
}

std::optional<DiskGoal> VmReplica::batch_up_to(const ReceivedPlan& plan, std::uint64_t last) const {
  const ReplicaRecord& record = journal_.log->content().record;
  const std::uint64_t applied = record.applied;
  if (record.touched > applied) return DiskGoal{DiskGoal::Kind::advance, record.touched};
  // Such a batch waits until the points before it have expired, or until there is far more room.
  const bool is_oversized =
      applied < oversized_.last && undo_limit(plan, last) <= 2 * oversized_.limit;
  if (last <= applied || is_oversized) return std::nullopt;
  return DiskGoal{DiskGoal::Kind::advance, last, undo_limit(plan, last)};
}

void VmReplica::update_usage(const ReceivedPlan& plan) {
  const JournalContent& content = journal_.log->content();
  space_ = journal_.log->delta_space() + journal_.log->upload_space();
  can_shrink_ = journal_.prepared != 0 && !content.record.activated &&
                oldest_without_room(content, plan.kept, wall_now()) > content.first();
}

void VmReplica::publish() {
  if (ended() || (!journal_.log && failure_.empty())) return;
  const auto plan = orders().plan;
  // A report without a point and without an error would remove the point from the cluster state.
  if (failure_.empty() && is_journal_missing(*journal_.log, plan->kept.vms.at(vm_))) return;
  VmReplication report{plan->kept.generation, std::nullopt, std::nullopt, report_.bytes};
  report.error = DisplayText(
      sanitize_line(failure_.empty() ? journal_.rejection : failure_, kBackupDetailLimit));
  report.checks = report_.checks;
  report.obstacle = report_.obstacle;
  if (journal_.log) {
    const JournalContent& content = journal_.log->content();
    update_usage(*plan);
    if (is_journal_of(content.record, plan->kept.vms.at(vm_)) && !journal_.lacks_disk) {
      report.newest = content.newest().time;
      report.oldest = content.oldest_time();
      report.check = content.newest().check;
      report.instants = reported_instants(content, plan->kept);
      report.disks = content.newest().layout;
      report.enlarged = report_.enlarged;
      report.size = report_.size;
      if (const auto number = content.newest_complete()) report.complete = content.at(*number).time;
      for (const auto& [id, claim] : content.record.claims) {
        if (report.newest && content.newest().disks.contains(id)) {
          report.sources.insert(claim.source);
        }
      }
    }
    report.transfer.done = journal_.log->upload_space();
  }
  if (std::exchange(report_.posted, report) != report) {
    services_.post(ReplicationObserved{vm_, report});
  }
}

Result<PinnedPoint> VmReplica::pin(std::optional<ClusterTime> time,
                                   const std::function<bool()>& cancelled) {
  std::unique_lock lock(mutex_);
  PinnedPoint point{.pin = pins_};
  while (applying_ || journal_.prepared != orders().definition) {
    if (!applying_ && !failure_.empty()) return Error{failure_};
    if (cancelled() || ended()) return Error{"the test was cancelled"};
    changed_.wait_for(lock, kReplicaPoll);
  }
  const JournalContent& content = journal_.log->content();
  const auto number = content.select(time);
  if (!number || content.record.activated) return Error{"the VM has no such recovery point"};
  const auto plan = orders().plan;
  const KeptVm& vm = plan->kept.vms.at(vm_);
  const auto stored = journal_.log->files_at(*number);
  const auto files = stored ? within_declared_memory(vm, stored.value()) : stored.error();
  if (!files) return files.error();
  const PointDisks& layout = content.at(*number).layout;
  const auto recovered = recovered_point(vm, layout, files.value(), disks_);
  if (!recovered) return recovered.error();
  point.xml = recovered.value().xml;
  point.firmware = files.value().firmware;
  point.time = *content.at(*number).time;
  for (const PointDisk& disk : layout) {
    if (disk.state != PointDiskState::stored) continue;
    const std::string& id = point.ids[disk.target] = to_string(disk.id);
    point.images[disk.target] = disks_.at(id).image;
    point.sizes[disk.target] = disk.size;
  }
  point.deltas = DeltaRange(*journal_.log, *number);
  return point;
}

}  // namespace clusterd::site
