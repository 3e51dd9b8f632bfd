// The work of a VmReplica on its disks. It runs on one thread, and holds the replica's mutex only
// for changes of the journal, so that deltas keep arriving meanwhile.
#include <fmt/core.h>

#include <algorithm>
#include <set>
#include <thread>
#include <utility>

#include "clusterd/base/rfc3339.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/os/mounts.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/libvirt/files/tpm_state.h"
#include "resource-agents/site/journal/disk_claims.h"
#include "resource-agents/site/journal/journal_notes.h"
#include "resource-agents/site/journal/vm_replica.h"

namespace clusterd::site {
namespace {

constexpr Duration kReplicaRetryPause{3000};
constexpr Duration kReplicaJobPoll{20};
constexpr Duration kLongestPinWait{2000};
constexpr std::uint64_t kMaxRewindDeltas = 1024;  // in one step, which the record lists
constexpr std::uint64_t kPlaceholderDiskSize = 1U << 20;

bool is_claimed_as(const ReplicaRecord& record, const std::string& target,
                   const ReplicaDisk& disk) {
  return record.claims.contains(target) && record.claims.at(target) == disk.identity;
}

}  // namespace

class VmReplica::Jobs {
 public:
  Jobs(VmReplica& replica, const Orders& orders, block::JobContext& context)
      : replica_(replica),
        orders_(orders),
        plan_(orders.plan->kept),
        vm_(plan_.vms.at(replica.vm_)),
        context_(context) {}

  // Makes the journal usable for the VM's current declaration.
  [[nodiscard]] Status prepare() {
    if (Status opened = open_journal(); !opened) return opened;
    auto found = find_replica_disks(context_.session, plan_, vm_);
    if (!found) return found.error();
    disks_ = std::move(found).value();
    if (Status lost = lacks_journal() ? check_replica_given_up() : ok_status(); !lost) return lost;
    omit_dropped_chains();
    if (Status followed = follow_declaration(); !followed) return followed;
    if (Status renewed = renew_journal(); !renewed) return renewed;
    omit_dropped_chains();  // a new term can inherit claims
    if (Status present = check_disks_exist(); !present) return present;
    if (Status rewound = finish_rewind(); !rewound) return rewound;
    provide_log_directories();
    if (record().awaits_seed && plan_.seed && orders_.tasks.empty()) {
      if (const Status seeded = seed(); !seeded)
        return seeded.error().in("cannot seed the replica");
    }
    if (record().awaits_seed) {
      Status saved = change_record([](ReplicaRecord& next) { next.awaits_seed = false; });
      if (!saved) return saved;
    }
    const std::lock_guard lock(replica_.mutex_);
    replica_.disks_ = disks_;
    if (replica_.prepared_ == 0 && !was_opened_) return Error{"the journal has failed"};
    replica_.prepared_ = orders_.definition;
    return ok_status();
  }

  // Provides what serve() waits for, and applies the deltas that are due.
  [[nodiscard]] Status maintain() {
    std::unique_lock lock(replica_.mutex_);
    const auto sizes = replica_.needs_.disks;
    const DueWork due = replica_.due_work(*orders_.plan);
    replica_.applying_ = static_cast<bool>(due);
    lock.unlock();
    Result<bool> applied = true;
    if (due.oldest) applied = expire_before(*due.oldest);
    if (due.applied) applied = apply_reversibly(*due.applied);
    if (!due.applied) replica_.must_shrink_ = false;
    if (!applied) return applied.error().in("cannot apply the journal");
    if (!applied.value()) return ok_status();
    lock.lock();
    if (Status removed = replica_.stored(replica_.log_->remove_expired()); !removed) return removed;
    if (due && replica_.due_work(*orders_.plan)) replica_.wake();
    lock.unlock();
    if (Status admitted = sizes ? admit(*sizes) : ok_status(); !admitted) return admitted;
    return hash();
  }

  [[nodiscard]] Result<ReplicationTaskEnded> activate(const RunReplicationTask& task) {
    if (!record().activated) {
      if (const Status written = write_point(task); !written) return written.error();
    }
    if (task.point && record().base.time > task.point) {
      return Error{"the disks already have a later recovery point than " +
                   format_time(*task.point)};
    }
    const auto firmware = install_firmware();
    if (!firmware) return firmware.error().in("cannot install the firmware state");
    const auto devices = adapt_devices();
    if (!devices) return devices.error();
    return ReplicationTaskEnded{task.task, std::nullopt, record().base.time, firmware.value(),
                                devices.value()};
  }

 private:
  enum class Points : std::uint8_t { stay, expire };

  template <class Read>
  auto read_content(const Read& read) {
    const std::lock_guard lock(replica_.mutex_);
    return read(replica_.log_->content());
  }
  ReplicaRecord record() {
    return read_content([](const JournalContent& content) { return content.record; });
  }
  bool is_used(const std::string& target) {
    return read_content(
        [&](const JournalContent& content) { return has_content(content, target); });
  }
  Status change_record(const std::function<void(ReplicaRecord&)>& change) {
    const std::lock_guard lock(replica_.mutex_);
    ReplicaRecord next = replica_.log_->content().record;
    change(next);
    return replica_.stored(replica_.log_->save(std::move(next)));
  }
  DiskClaims claims() {
    return {context_,
            plan_,
            {journal_path(plan_.site.journal_dir, replica_.vm_),
             [this] { return read_content([](const JournalContent& content) { return content; }); },
             [this](const auto& change) { return change_record(change); }}};
  }
  // Returns the declared disks among `sizes`.
  ReplicaDisks disks_of(const DiskSizes& sizes) const {
    ReplicaDisks disks = disks_;
    std::erase_if(disks, [&](const auto& disk) { return !sizes.contains(disk.first); });
    return disks;
  }

  Status open_journal() {
    std::unique_lock lock(replica_.mutex_);
    if (replica_.prepared_ != 0) return ok_status();
    replica_.log_.reset();
    replica_.upload_.reset();
    replica_.forget_content();
    if (plan_.site.journal_dir.empty()) {
      return Error{"the site " + plan_.declaration.site + " is declared without a journal_dir"};
    }
    const std::string path = journal_path(plan_.site.journal_dir, replica_.vm_);
    // Opening a journal without a record would delete the deltas that an operator is copying there.
    if (has_journal_point(vm_)) {
      lock.unlock();
      const auto stored = read_journal(path);
      if (!stored) return stored.error();
      if (Status lost = stored.value().content ? ok_status() : check_replica_given_up(); !lost) {
        return lost;
      }
      lock.lock();
    }
    auto opened = DeltaLog::open(path);
    if (!opened) return opened.error();
    const ReplicaRecord& found = opened.value().content().record;
    const bool is_obsolete = found.term < vm_.term.value || found.since < vm_.since;
    if (!opened.value().is_new() && !is_obsolete && !is_journal_of(found, vm_)) {
      return Error{path + " is the journal of another plan or generation. Remove it"};
    }
    // A full local disk must not prevent a failover.
    const Status noted =
        note_journal(context_.options.state_dir, replica_.vm_, plan_.site.journal_dir);
    if (!noted) context_.log(noted.error().in("The journal may remain after a restart").message);
    const JournalContent& content = replica_.log_.emplace(std::move(opened).value()).content();
    if (content.first() > content.record.oldest) report_lost_history(content.first());
    replica_.upload_ = replica_.log_->found_upload();
    was_opened_ = true;
    return ok_status();
  }

  bool lacks_journal() {
    const std::lock_guard lock(replica_.mutex_);
    return is_journal_missing(*replica_.log_, vm_);
  }

  // The journal that has the VM's recovery points may only be unmounted, or in a former
  // `journal_dir`. A second journal would overwrite the disks on which those points are based, and
  // the first one would later apply its deltas to the wrong content (V4).
  Status check_replica_given_up() {
    const std::string path = journal_path(plan_.site.journal_dir, replica_.vm_);
    if (Status mounted = check_mounted(path); !mounted) return mounted;
    const auto disks = find_replica_disks(context_.session, plan_, vm_);
    if (!disks) return disks.error();
    for (const auto& [target, disk] : disks.value()) {
      const Status unused = check_disk_unused(context_, disk);
      if (unused) continue;
      return unused.error().in(fmt::format(
          "the journal {} is missing. Mount it or move it there. Only if it is lost", path));
    }
    return ok_status();
  }

  // The VM lists the former backing chain of a recreated disk until the activation.
  void omit_dropped_chains() {
    const ReplicaRecord current = record();
    if (!is_journal_of(current, vm_)) return;
    for (auto& [target, disk] : disks_) {
      if (disk.lists_backing_chain() && is_claimed_as(current, target, disk) &&
          block::is_standalone_disk(current.claims.at(target).definition)) {
        drop_backing_chain(disk);
      }
    }
  }

  // Keeps the recovery points when the VM's disks are declared differently.
  Status follow_declaration() {
    const bool is_due = read_content([&](const JournalContent& content) {
      return replica_.prepared_ != orders_.definition && !replica_.log_->is_new() &&
             is_journal_of(content.record, vm_) && !content.record.activated;
    });
    if (!is_due) return ok_status();
    const Status moved = claims().follow(disks_);
    return moved ? skip_outdated_disks() : moved;
  }

  // A disk that is declared again after it has missed deltas invalidates the points that have it.
  // Those points expire, and the later ones stay.
  Status skip_outdated_disks() {
    const JournalContent content = read_content([](const JournalContent& all) { return all; });
    ReplicaDisks current = disks_;
    for (const std::string& target : content.record.outdated) {
      if (!has_content(content, target) || current.erase(target) == 0) continue;
      if (content.newest().disks.contains(target)) return ok_status();
    }
    if (current.size() == disks_.size()) return ok_status();
    if (replica_.is_pinned()) return Error{"a test prevents the application of the journal"};
    const auto is_outdated = [&](const auto& disk) {
      return disks_.contains(disk.first) && !current.contains(disk.first);
    };
    std::uint64_t oldest = content.last();
    while (oldest > content.first() &&
           std::ranges::none_of(content.at(oldest - 1).disks, is_outdated)) {
      --oldest;
    }
    std::swap(disks_, current);
    const auto applied = expire_before(oldest);
    std::swap(disks_, current);
    if (!applied) return applied.error().in("cannot apply the journal");
    return applied.value() ? ok_status() : Error{"the journal had a damaged delta"};
  }

  // Begins the journal again in a new term, and if the disks no longer fit its deltas.
  Status renew_journal() {
    std::unique_lock lock(replica_.mutex_);
    const JournalContent& content = replica_.log_->content();
    const bool is_new_term = replica_.log_->is_new() || !is_journal_of(content.record, vm_);
    const auto has_moved = [&](const auto& disk) {
      return (!is_claimed_as(content.record, disk.first, disk.second) ||
              content.record.outdated.contains(disk.first)) &&
             has_content(content, disk.first);
    };
    if (!is_new_term && (content.record.activated || (!content.record.base.name.empty() &&
                                                      std::ranges::none_of(disks_, has_moved)))) {
      return replica_.prepared_ == orders_.definition ? ok_status() : forget_moved_disks();
    }
    if (!is_new_term && content.oldest_time() &&
        forbids_point_loss(plan_.site, orders_.plan->name)) {
      return Error{
          "a disk is declared in another format, which would discard the recovery points before "
          "their min_point_age. If that is intended, add the plan to the site's allow_point_loss"};
    }
    const ReplicaRecord old = content.record;
    ReplicaRecord next{.term = vm_.term.value,
                       .since = vm_.since,
                       .applied = content.last(),
                       .touched = content.last()};
    next.oldest = content.last();
    next.base.name = replica_.new_base_name();
    if (!is_new_term) next.spare = old.spare;
    next.awaits_seed = replica_.log_->is_new() && vm_.origin == ReplicaOrigin::created;
    replica_.prepared_ = 0;
    was_opened_ = true;
    replica_.upload_.reset();
    replica_.forget_content();
    if (Status discarded = replica_.log_->discard_upload(); !discarded) return discarded;
    lock.unlock();
    if (Status adopted = adopt_disks(old, is_new_term, next); !adopted) return adopted;
    return change_record([&](ReplicaRecord& changed) { changed = next; });
  }

  // The journal stays if a disk is missing, because its storage may only be unmounted.
  Status check_disks_exist() {
    const auto missing = std::ranges::find_if(disks_, [&](const auto& disk) {
      return !disk.second.image.path.empty() && is_used(disk.first) &&
             !block::destination_exists(context_, disk.second.destination(true));
    });
    const std::lock_guard lock(replica_.mutex_);
    replica_.report_.checked = Clock::now();
    replica_.report_.lacks_disk = missing != disks_.end();
    if (missing == disks_.end()) return ok_status();
    return replica_.stored(missing_replica_disk(
        missing->second.image.path, journal_path(plan_.site.journal_dir, replica_.vm_)));
  }

  // The VM cannot start without them, but a failure must not stop the replication.
  void provide_log_directories() {
    const bool is_prepared = read_content(
        [this](const JournalContent&) { return replica_.prepared_ == orders_.definition; });
    if (is_prepared && orders_.tasks.empty()) return;
    for (const std::string& file : block::log_files_of(vm_.vm.xml)) {
      if (const Status made = provide_parent(context_.session, plan_, file); !made)
        context_.log(made.error().message);
    }
  }

  // A disk that no point has yet may have moved too. The caller holds the mutex.
  Status forget_moved_disks() {
    replica_.forget_content();
    if (!replica_.upload_) return ok_status();
    for (const auto& [target, disk] : disks_of(replica_.upload_->manifest.disks)) {
      if (is_claimed_as(replica_.log_->content().record, target, disk)) continue;
      replica_.upload_.reset();
      return replica_.stored(replica_.log_->discard_upload());
    }
    return ok_status();
  }

  // Takes the disks as they are, so that only their differences are transferred.
  Status adopt_disks(const ReplicaRecord& old, bool is_new_term, ReplicaRecord& next) {
    const bool were_live = is_new_term && vm_.origin != ReplicaOrigin::created;
    if (old.activated && !were_live) return ok_status();  // overwriting them needs consent (D8)
    bool is_point = is_new_term && vm_.origin == ReplicaOrigin::handed_over;
    for (const auto& [target, disk] : disks_) {
      // The other site must not acquire a disk by naming it, nor have a raw one opened as qcow2.
      // A recorded change, such as a snapshot, was made at this site.
      const bool is_own = !plan_.declaration.received || vm_.vm.changes.contains("disk/" + target);
      const DiskClaim* claim = were_live && is_own ? &disk.identity : find_claim(old, disk);
      if (claim != nullptr) {
        next.claims[target] = *claim;
        std::erase(next.spare, *claim);
      }
      if (claim == nullptr || *claim != disk.identity) {
        is_point = false;
        continue;
      }
      // A missing or damaged disk is created again when a delta has it.
      const auto image = block::inspect_image(context_, disk.image);
      if (!image && (is_point || context_.cancelled())) return image.error();
      if (Status done = is_point ? sync_image(disk.image) : ok_status(); !done) return done;
      const bool is_sound = image && (is_point || has_whole_chain(context_, disk));
      if (!is_sound && context_.cancelled()) return Error{"the job was cancelled"};
      if (is_sound && image.value().size != 0) next.base.disks[target] = image.value().size;
    }
    if (is_point) next.base.time = vm_.since;
    return ok_status();
  }

  // Creates a disk whose content is not needed. Deltas zero it before they write to it.
  Status provide_disk(const std::string& target, std::uint64_t size) {
    ReplicaDisk& disk = disks_.at(target);
    const bool has_lost_layer = disk.lists_backing_chain() && !has_whole_chain(context_, disk);
    const Status safe = block::check_stays_encrypted(disk.identity.definition);
    const Status provided = has_lost_layer && !safe ? safe : claims().provide(target, disk, size);
    if (!provided || (!has_lost_layer && !record().outdated.contains(target))) return provided;
    if (has_lost_layer) drop_backing_chain(disk);  // the new image receives all data
    return change_record([&](ReplicaRecord& next) {
      next.claims[target] = disk.identity;
      next.outdated.erase(target);
    });
  }

  // Makes sure that a delta with these disks can be applied later.
  Status admit(const DiskSizes& sizes) {
    for (const auto& [target, disk] : disks_of(sizes)) {
      if (!is_used(target)) {
        if (Status provided = provide_disk(target, sizes.at(target)); !provided) return provided;
      } else if (auto fits = block::check_destination(disk.destination(true), sizes.at(target));
                 !fits) {
        return fits.error();
      }
    }
    const std::lock_guard lock(replica_.mutex_);
    replica_.needs_.admitted = sizes;
    if (replica_.needs_.disks == sizes) replica_.needs_.disks.reset();
    return ok_status();
  }

  // Writes the VM's newest backup to the disks. It only saves traffic, and is no recovery point.
  Status seed() {
    using Provided = std::optional<block::Destination>;
    DiskSizes sizes;
    const auto provide = [&](const std::string& target, std::uint64_t size) -> Result<Provided> {
      if (!disks_.contains(target) || size == 0) return Provided();
      if (const Status provided = provide_disk(target, size); !provided) return provided.error();
      sizes[target] = size;
      return Provided(disks_.at(target).destination(true));
    };
    const auto found = replica_.services_.seed(context_, *plan_.seed, replica_.vm_, provide);
    if (!found) return found.error();
    if (!found.value()) {
      context_.log(vm_.vm.name + " has no backup to seed from, so its whole disks are transferred");
    }
    if (sizes.empty()) return ok_status();
    return change_record([&](ReplicaRecord& next) {
      next.base.disks = sizes;
      next.awaits_seed = false;
    });
  }

  DeltaRange range_up_to(std::uint64_t number) {
    const std::lock_guard lock(replica_.mutex_);
    return {*replica_.log_, number};
  }

  // Returns false if a delta is damaged, after it has removed that delta and the later ones.
  Result<bool> verify(const DeltaRange& range) {
    const auto damage = range.find_damage(context_);
    if (!damage) return damage.error();
    if (!damage.value()) return true;
    const std::lock_guard lock(replica_.mutex_);
    replica_.upload_.reset();
    replica_.forget_content();
    replica_.rejection_ = fmt::format("{}/{} was damaged, so the later recovery points are lost",
                                      replica_.log_->delta_directory(), *damage.value());
    context_.log(vm_.vm.name + ": " + replica_.rejection_);
    if (const Status cut = replica_.stored(replica_.log_->cut(*damage.value())); !cut) {
      return cut.error();
    }
    if (replica_.log_->content().record.base.name.empty()) replica_.prepared_ = 0;
    return false;
  }

  void report_lost_history(std::uint64_t undo) {
    replica_.rejection_ = fmt::format("{}/{} was damaged, so the earlier recovery points are lost",
                                      replica_.log_->delta_directory(), undo_name(undo));
    context_.log(vm_.vm.name + ": " + replica_.rejection_);
  }

  // The next five return false if they have found a damaged delta, and have removed the points that
  // need it.

  // Gives up the points before `number`.
  Result<bool> expire_before(std::uint64_t number) {
    if (number > record().touched) return apply_up_to(number, Points::expire);
    if (auto finished = apply_up_to(record().touched); !finished || !finished.value()) {
      return finished;
    }
    const Status saved = change_record([&](ReplicaRecord& next) { next.oldest = number; });
    return saved ? Result<bool>(true) : saved.error();
  }

  // Applies the deltas up to `last`, after it has stored what they overwrite. Applies none if there
  // is no room for that.
  Result<bool> apply_reversibly(std::uint64_t last) {
    const std::uint64_t applied = record().applied;
    if (record().touched == last) return apply_up_to(last);  // the undo deltas exist
    const DeltaRange range = range_up_to(last);
    std::unique_lock lock(replica_.mutex_);
    DeltaLog& log = *replica_.log_;
    const std::uint64_t limit = replica_.undo_limit(*orders_.plan, last);
    DiskSizes sizes;
    for (std::uint64_t number = applied; number <= last; ++number) {
      sizes.insert(log.content().at(number).disks.begin(), log.content().at(number).disks.end());
    }
    const auto space = log.free_space();
    const auto files = space ? log.create_undo(last) : space.error();
    if (!files) return replica_.stored(files.error()).error();
    lock.unlock();
    Result<bool> fits = true;
    const auto record_undo = [&](const DiskSockets& sockets) {
      fits = range.record_undo(context_, sockets, applied, files.value(),
                               std::min(limit, space.value().available / 2));
      return ok_status();
    };
    if (range.changes_disks()) {
      const Status served =
          with_served_disks(context_, disks_of(sizes), DiskAccess::read, record_undo);
      if (!served) fits = served.error();
    }
    lock.lock();
    if (fits && fits.value()) {
      auto reversal = log.seal_undo(files.value());
      if (!reversal) return replica_.stored(reversal.error()).error();
      ReplicaRecord next = log.content().record;
      next.touched = last;
      next.reversal = std::move(reversal).value();
      if (const Status saved = replica_.stored(log.save(next)); !saved) return saved.error();
      lock.unlock();
      return write_up_to(range, last, Points::stay);  // the recording has verified the deltas
    }
    if (fits) replica_.oversized_ = {last, limit};
    if (const Status done = replica_.stored(log.discard_undo(last)); !done) return done.error();
    lock.unlock();
    if (fits) return true;
    auto sound = verify(range);
    return sound && sound.value() ? fits : sound;
  }

  // Makes the point `number` the base. The earlier points can stay only if they have undo deltas.
  Result<bool> apply_up_to(std::uint64_t number, Points earlier = Points::stay) {
    if (number == record().applied) return true;
    const DeltaRange range = range_up_to(number);
    if (auto sound = verify(range); !sound || !sound.value()) return sound;
    return write_up_to(range, number, earlier);
  }

  // Makes the point `number` the base for a failover, which needs no undo deltas.
  Result<bool> move_to(std::uint64_t number) {
    if (const ReplicaRecord current = record(); number < current.touched && current.reversal) {
      Status done = write_deltas(range_up_to(current.applied), current.applied, Points::stay);
      if (done) {
        done = change_record([](ReplicaRecord& next) {
          next.touched = next.applied;
          next.reversal.reset();
        });
      }
      if (!done) return done.error();
    } else if (current.reversal) {
      // A batch that has failed may fail again, and must then still be reversible.
      if (auto applied = apply_up_to(current.touched); !applied || !applied.value()) return applied;
    }
    return number < record().applied ? rewind_to(number) : apply_up_to(number, Points::expire);
  }

  // Makes the earlier point `number` the base, and gives up the later ones.
  Result<bool> rewind_to(std::uint64_t number) {
    const auto damage = range_up_to(number).find_damage(context_);
    if (!damage) return damage.error();
    if (const auto undo = damage.value()) {
      const Status saved = change_record([&](ReplicaRecord& next) {
        report_lost_history(*undo);
        next.oldest = *undo;
      });
      return saved ? Result<bool>(false) : saved.error();
    }
    for (std::uint64_t step = record().applied; step > number;) {
      step -= std::min(step - number, kMaxRewindDeltas);
      std::unique_lock lock(replica_.mutex_);
      DeltaLog& log = *replica_.log_;
      replica_.oversized_ = {};
      Status done = replica_.stored(log.begin_rewind(step, DeltaRange(log, step).as_rewind()));
      lock.unlock();
      if (done) done = finish_rewind();
      if (!done) return done.error();
    }
    return true;
  }

  Status finish_rewind() {
    std::unique_lock lock(replica_.mutex_);
    const ReplicaRecord current = replica_.log_->content().record;
    if (!current.rewind) return ok_status();
    const DeltaRange range(*replica_.log_, *current.rewind);
    lock.unlock();
    Status done = write_deltas(range, current.applied, Points::stay);
    lock.lock();
    if (done) done = replica_.log_->end_rewind();
    return replica_.stored(done);  // no delta is accepted until the disks have their point
  }

  Result<bool> write_up_to(const DeltaRange& range, std::uint64_t number, Points earlier) {
    if (const Status done = write_deltas(range, number, earlier); !done) return done.error();
    const std::lock_guard lock(replica_.mutex_);
    const JournalContent& content = replica_.log_->content();
    const auto firmware = replica_.log_->firmware_at(number);
    if (!firmware) return replica_.stored(firmware.error()).error();
    ReplicaRecord next = content.record;
    next.applied = next.touched = number;
    next.reversal.reset();
    if (earlier == Points::expire) next.oldest = number;
    next.base = content.at(number);
    next.firmware = firmware.value();
    std::erase_if(next.claims, [&](const auto& claim) {
      return !disks_.contains(claim.first) && !has_content(content, claim.first);
    });
    std::erase_if(next.outdated,
                  [&](const std::string& target) { return !has_content(content, target); });
    const Status saved = replica_.stored(replica_.log_->save(std::move(next)));
    return saved ? Result<bool>(true) : saved.error();
  }

  Status write_deltas(const DeltaRange& range, std::uint64_t number, Points earlier) {
    if (!range.changes_disks()) return ok_status();
    const DiskSizes sizes =
        read_content([&](const JournalContent& content) { return content.at(number).disks; });
    const ReplicaDisks disks = disks_of(sizes);
    Status done = change_record([&](ReplicaRecord& next) {
      next.touched = std::max(next.touched, number);
      if (earlier == Points::expire) {
        next.oldest = number;
        next.reversal.reset();
      }
      for (const auto& disk : sizes) {
        if (!disks.contains(disk.first)) next.outdated.insert(disk.first);
      }
    });
    if (!done) return done;
    for (const auto& [target, disk] : disks) {
      if (!range.resizes(target)) continue;
      const auto resized = block::reuse_image(context_, disk.image, sizes.at(target));
      if (!resized) return resized.error();
    }
    return with_served_disks(context_, disks, DiskAccess::write, [&](const DiskSockets& sockets) {
      return range.apply(context_, sockets);
    });
  }

  Status hash() {
    std::unique_lock lock(replica_.mutex_);
    replica_.applying_ = false;
    if (!replica_.needs_.hashes || replica_.needs_.hashed) return ok_status();
    const JournalContent& content = replica_.log_->content();
    const std::uint64_t last = content.last();
    const QueryHashes query = *replica_.needs_.hashes;
    const ReplicaDisks disks = disks_of({{query.target, 0}});
    lock.unlock();
    const DeltaRange range = range_up_to(last);
    if (const auto sound = verify(range); !sound || !sound.value()) {
      return sound ? ok_status() : sound.error();
    }
    return with_served_disks(context_, disks, DiskAccess::read, [&](const auto& sockets) -> Status {
      auto page = range.hash(context_, sockets, query.range);
      if (!page) return page.error().in("cannot hash the replica");
      const std::lock_guard storing(replica_.mutex_);
      if (content.last() == last && replica_.needs_.hashes == query) {
        replica_.needs_.hashed = std::move(page).value();
      }
      return ok_status();
    });
  }

  static Result<std::uint64_t> select_point(const JournalContent& content,
                                            const RunReplicationTask& task) {
    const auto number = content.select(task.point);
    if (!number) {
      return Error{"the VM has no recovery point" +
                   (task.point ? " at or before " + format_time(*task.point) : "")};
    }
    if (task.planned && (content.record.damaged || !content.at(*number).is_final)) {
      return Error{"the journal lacks the final delta, so the VM would lose writes"};
    }
    return *number;
  }

  Status write_point(const RunReplicationTask& task) {
    const auto deadline = Clock::now() + kLongestPinWait;
    {
      std::unique_lock lock(replica_.mutex_);
      replica_.applying_ = true;
      while (replica_.is_pinned() && Clock::now() < deadline) {
        replica_.changed_.wait_for(lock, kReplicaJobPoll);
      }
      replica_.upload_.reset();
      replica_.forget_content();
      if (Status done = replica_.stored(replica_.log_->discard_upload()); !done) return done;
    }
    // Each round that fails has removed a damaged delta.
    for (bool is_applied = false; !is_applied;) {
      const auto number =
          read_content([&](const JournalContent& content) { return select_point(content, task); });
      const auto applied = number ? move_to(number.value()) : number.error();
      if (!applied) return applied.error();
      is_applied = applied.value();
    }
    for (const auto& disk : disks_) {
      if (record().base.disks.contains(disk.first)) continue;
      if (Status made = provide_placeholder(disk.first); !made) return made;
    }
    return change_record([](ReplicaRecord& next) { next.activated = true; });
  }

  // The VM could not start without a declared disk that the point lacks. The image may have the
  // data of an earlier point, which the guest must not see.
  Status provide_placeholder(const std::string& target) {
    if (Status made = provide_disk(target, kPlaceholderDiskSize); !made) return made;
    const block::DiskImage& image = disks_.at(target).image;
    const nlohmann::json zeros = {
        {"driver", "null-co"}, {"size", kPlaceholderDiskSize}, {"read-zeroes", true}};
    const auto erased = block::run_qemu_img(
        context_, image, "convert",
        {"-n", "-t", "writeback", "-O", image.driver(), "json:" + zeros.dump(), image.name()});
    return erased ? ok_status() : erased.error();
  }

  // Returns what the next start must do differently, because this site has lost files.
  Result<DeviceChanges> adapt_devices() {
    const auto xml = domain::apply_changes(vm_.vm.xml, vm_.vm.changes);
    if (!xml) return xml.error();
    std::set<std::string> complete;
    for (const auto& [target, disk] : disks_) {
      if (!disk.lists_backing_chain()) complete.insert(target);
    }
    DeviceChanges changes = block::eject_missing_media(context_, xml.value());
    changes.merge(block::drop_backing_chains(xml.value(), complete));
    return changes;
  }

  Result<FirmwareFiles> install_firmware() {
    const PackedFirmware packed = record().firmware;
    if (packed.empty()) return FirmwareFiles();
    const auto xml = domain::apply_changes(vm_.vm.xml, vm_.vm.changes);
    if (!xml) return xml.error();
    const block::JobOptions& options = context_.options;
    libvirt::FirmwareStore store(options.firmware, options.state_dir, context_.log);
    CaptureFirmware installed{.vm = replica_.vm_};
    block::FirmwareContents files;
    for (const auto& [kind, path] : store.paths(replica_.vm_, vm_.vm.name, xml.value())) {
      if (!packed.contains(kind)) continue;
      const auto content = unpack_firmware(packed.at(kind));
      if (!content) return content.error();
      if (plan_.declaration.received && allows_path(plan_.site, path)) {
        if (const Status made = check_allowed(context_.session, plan_.site, path, true); !made)
          return made.error();
      }
      files[kind] = content.value();
      installed.paths[kind] = path;
    }
    Status done = libvirt::restore_tpm_state(options.firmware.swtpm_dir, replica_.vm_.uuid);
    if (done) done = block::install_firmware(files, installed.paths);
    if (!done) return done.error();
    // Another node may start the VM, and then needs the files from the cluster state.
    const FirmwareCaptured captured = store.capture(installed);
    if (!captured.problem.empty()) return Error{captured.problem};
    return captured.files;
  }

  VmReplica& replica_;
  const Orders& orders_;
  const KeptPlan& plan_;
  const KeptVm& vm_;
  block::JobContext& context_;
  ReplicaDisks disks_;
  bool was_opened_ = false;  // serve() has not used the journal since this job has read it
};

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
    const auto run = [&](block::JobContext& context) {
      Jobs jobs(*this, *now, context);
      done = jobs.prepare();
      if (done && now->tasks.empty()) done = jobs.maintain();
      if (done && !now->tasks.empty()) activated = jobs.activate(now->tasks.front());
    };
    if (!ended()) {
      if (const Status ran = services_.runner->run_job(session, cancelled, run); !ran) done = ran;
    }
    const bool has_failed = !done && !cancelled();
    std::unique_lock lock(mutex_);
    applying_ = false;
    failure_ = has_failed ? done.error().message : "";
    retry_at_ = has_failed ? Clock::now() + kReplicaRetryPause : Clock::time_point();
    if (ended()) {
      prepared_ = 0;
      log_.reset();
      forget_content();
    }
    const bool must_repeat = prepared_ != now->definition && !ended();
    publish();
    changed_.notify_all();
    lock.unlock();
    if (!now->tasks.empty()) end_task(activated ? *activated : done.error());
    if (!must_repeat) continue;
    while (Clock::now() < retry_at_.load() && !ended() && !has_tasks() &&
           orders().definition == now->definition) {
      std::this_thread::sleep_for(5 * kReplicaJobPoll);
    }
    wake();
  }
}

}  // namespace clusterd::site
