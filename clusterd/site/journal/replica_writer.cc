#include "clusterd/site/journal/replica_writer.h"

#include <fcntl.h>

#include <algorithm>
#include <vector>

#include "clusterd/site/journal/disk_claims.h"
#include "clusterd/site/journal/replica_places.h"
#include "resource-agents/block/image/restored_devices.h"

namespace clusterd::site {
namespace {

// The other site must not be able to make the record grow without limit.
constexpr std::size_t kMaxClaimedDisks = 4 * kMaxDeltaDisks;

Result<GoalOutcome> outcome_of(const Status& done, GoalOutcome outcome = GoalOutcome::reached) {
  return done ? Result<GoalOutcome>(outcome) : done.error();
}

bool is_reached(const Result<GoalOutcome>& outcome) {
  return outcome && outcome.value() == GoalOutcome::reached;
}

}  // namespace

Result<ReplicaDisks> ReplicaWriter::disks_of(const DiskSizes& sizes) const {
  ReplicaDisks disks;
  for (const auto& [id, size] : sizes) {
    if (!disks_.contains(id)) return Error{"the replica of the disk " + id + " is not available"};
    disks[id] = disks_.at(id);
  }
  return disks;
}

Status ReplicaWriter::provide(const std::string& id, ReplicaDisk disk, std::uint64_t size) {
  const bool has_lost_layer = disk.lists_backing_chain() && !has_whole_chain(job_.context, disk);
  const Status safe = block::check_stays_encrypted(disk.identity.definition);
  if (has_lost_layer && !safe) return safe;
  const DiskClaims claims(job_);
  if (Status provided = claims.provide(id, disk, size); !provided) return provided;
  if (has_lost_layer) {
    drop_backing_chain(disk);  // the new image receives all data
    const Status saved = job_.journal.change_record(
        [&](ReplicaRecord& next) { next.claims.at(id).definition = disk.identity.definition; });
    if (!saved) return saved;
  }
  disks_[id] = std::move(disk);
  // Another disk may have lost its claim, or have been moved aside.
  const ReplicaRecord record = job_.journal.record();
  std::erase_if(disks_, [&](const auto& other) { return !record.claims.contains(other.first); });
  for (auto& [other, known] : disks_) {
    if (is_claimed_as(record, other, known.identity)) continue;
    const auto moved = claims.open(record.claims.at(other));
    if (!moved) return moved.error();
    known = moved.value();
  }
  return ok_status();
}

Status ReplicaWriter::admit(const Admission& delta) {
  for (const auto& [id, size] : delta.sizes) {
    if (job_.journal.has_content(id)) continue;
    if (!disks_.contains(id) && job_.journal.record().claims.size() >= kMaxClaimedDisks) {
      return Error{"the recovery points have too many different disks"};
    }
    auto place = find_place(job_, id, delta.layout, delta.files);
    if (!place) return place.error();
    if (Status provided = provide(id, std::move(place).value(), size); !provided) return provided;
  }
  const auto disks = disks_of(delta.sizes);
  if (!disks) return disks.error();
  for (const auto& [id, disk] : disks.value()) {
    const auto fits = block::check_destination(disk.destination(true), delta.sizes.at(id));
    if (!fits) return fits.error();
  }
  return ok_status();
}

Result<GoalOutcome> ReplicaWriter::reach(const DiskGoal& goal) {
  verified_.reset();
  while (const auto step = next_step(job_.journal.record(), goal)) {
    if (auto outcome = take(*step, goal); !is_reached(outcome)) return outcome;
  }
  return GoalOutcome::reached;
}

Result<GoalOutcome> ReplicaWriter::take(const DiskStep& step, const DiskGoal& goal) {
  const SharedJournal& journal = job_.journal;
  const auto end = [&] {
    return journal.change_record([&](ReplicaRecord& next) { end_step(next, step); });
  };
  switch (step.kind) {
    case DiskStep::Kind::record_undo:
      return record_undo(step, goal.undo_limit);
    case DiskStep::Kind::apply:
    case DiskStep::Kind::overwrite: {
      if (auto sound = verify(step.number); !is_reached(sound)) return sound;
      const Status written = write(step, journal.range_up_to(step.number));
      return outcome_of(written ? save_base(step) : written);
    }
    case DiskStep::Kind::revert: {
      const Status written = write(step, journal.range_up_to(step.number));
      return outcome_of(written ? end() : written);
    }
    case DiskStep::Kind::forget:
      return outcome_of(end());
    case DiskStep::Kind::begin_rewind:
      // No later point is given up for a goal that cannot be reached.
      if (auto sound = verify(goal.number); !is_reached(sound)) return sound;
      return outcome_of(journal.change([&](DeltaLog& log) {
        return log.begin_rewind(step.number, DeltaRange(log, step.number).as_rewind());
      }));
    case DiskStep::Kind::finish_rewind:
      break;
  }
  const Status written = write(step, journal.read([](const DeltaLog& log) {
    return DeltaRange(log, *log.content().record.rewind);
  }));
  // After a failure, no delta is accepted until the disks have their point.
  return outcome_of(
      journal.change([&](DeltaLog& log) { return written ? log.end_rewind() : written; }));
}

// Reads the deltas that lead from the disks to the point `number`.
Result<GoalOutcome> ReplicaWriter::verify(std::uint64_t number) {
  if (verified_ == number) return GoalOutcome::reached;
  const auto damage = job_.journal.range_up_to(number).find_damage(job_.context);
  if (!damage) return damage.error();
  if (!damage.value()) {
    verified_ = number;
    return GoalOutcome::reached;
  }
  const std::uint64_t damaged = *damage.value();
  if (number >= job_.journal.record().applied) {
    job_.report_damage(std::to_string(damaged), "later");
    return outcome_of(job_.journal.cut(damaged), GoalOutcome::damaged);
  }
  job_.report_damage(undo_name(damaged), "earlier");
  return outcome_of(job_.journal.change_record([&](ReplicaRecord& next) { next.oldest = damaged; }),
                    GoalOutcome::damaged);
}

Result<GoalOutcome> ReplicaWriter::record_undo(const DiskStep& step, std::uint64_t limit) {
  const SharedJournal& journal = job_.journal;
  const std::uint64_t applied = journal.record().applied;
  const DeltaRange range = journal.range_up_to(step.number);
  DiskSizes sizes;
  std::vector<Descriptor> files;
  const Status created = journal.change([&](DeltaLog& log) -> Status {
    for (std::uint64_t number = applied; number <= step.number; ++number) {
      sizes.insert(log.content().at(number).disks.begin(), log.content().at(number).disks.end());
    }
    const auto space = log.free_space();
    auto empty = space ? log.create_undo(step.number) : space.error();
    if (!empty) return empty.error();
    limit = std::min(limit, space.value().available / 2);
    files = std::move(empty).value();
    return ok_status();
  });
  if (!created) return created.error();
  Result<bool> fits = true;
  if (range.changes_disks()) {
    const auto record = [&](const DiskSockets& sockets) {
      fits = range.record_undo(job_.context, sockets, applied, files, limit);
      return ok_status();
    };
    const auto disks = disks_of(sizes);
    const Status served =
        disks ? with_served_disks(job_.context, disks.value(), DiskAccess::read, record)
              : disks.error();
    if (!served) fits = served.error();
  }
  if (fits && fits.value()) {
    verified_ = step.number;  // the recording has read the deltas
    return outcome_of(journal.change([&](DeltaLog& log) -> Status {
      auto reversal = log.seal_undo(files);
      if (!reversal) return reversal.error();
      ReplicaRecord next = log.content().record;
      end_step(next, step, std::move(reversal).value());
      return log.save(std::move(next));
    }));
  }
  const Status done = journal.change([&](DeltaLog& log) { return log.discard_undo(step.number); });
  if (!done || fits) return outcome_of(done, GoalOutcome::oversized);
  auto sound = verify(step.number);
  return is_reached(sound) ? fits.error() : sound;
}

Status ReplicaWriter::write(const DiskStep& step, const DeltaRange& range) {
  if (!range.changes_disks()) return ok_status();
  const PointRecord point =
      job_.journal.read([&](const DeltaLog& log) { return log.content().at(step.number); });
  DiskSizes sizes = point.disks;
  // The replica of a disk that the guest has lost may be its only copy after a failover.
  for (const PointDisk& disk : point.layout) {
    const std::string id = to_string(disk.id);
    if (disks_.contains(id) && range.last_size(id) != 0) sizes.try_emplace(id, range.last_size(id));
  }
  const auto found = disks_of(sizes);
  if (!found) return found.error();
  const ReplicaDisks& disks = found.value();
  const Status begun =
      job_.journal.change_record([&](ReplicaRecord& next) { begin_step(next, step); });
  if (!begun) return begun;
  for (const auto& [id, disk] : disks) {
    if (!range.resizes(id)) continue;
    const auto resized = block::reuse_image(job_.context, disk.image, sizes.at(id));
    if (!resized) return resized.error();
  }
  return with_served_disks(job_.context, disks, DiskAccess::write, [&](const DiskSockets& sockets) {
    return range.apply(job_.context, sockets);
  });
}

// Records that the disks have the point of `step`.
Status ReplicaWriter::save_base(const DiskStep& step) {
  // Freeing a large file takes long. While it is open, that happens only after the journal is
  // unlocked, and so delays no arriving part.
  constexpr std::uint64_t kLargeDelta = 64U << 20;
  const Descriptor removed = job_.journal.read([&](const DeltaLog& log) {
    if (log.content().at(step.number).length < kLargeDelta) return Descriptor();
    const std::string path = log.delta_directory() + "/" + std::to_string(step.number);
    return Descriptor(::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  });
  return job_.journal.change([&](DeltaLog& log) -> Status {
    const JournalContent& content = log.content();
    const auto files = log.files_at(step.number);
    if (!files) return files.error();
    ReplicaRecord next = content.record;
    end_step(next, step);
    next.base = content.at(step.number);
    next.files = files.value();
    return log.save(std::move(next));
  });
}

Result<std::optional<HashPage>> ReplicaWriter::hash(std::uint64_t number,
                                                    const QueryHashes& query) {
  std::optional<HashPage> hashed;
  verified_.reset();
  const auto sound = verify(number);
  if (!sound) return sound.error();
  if (!is_reached(sound)) return hashed;
  const DeltaRange range = job_.journal.range_up_to(number);
  const auto read = [&](const DiskSockets& sockets) -> Status {
    auto page = range.hash(job_.context, sockets, query.range);
    if (!page) return page.error().in("cannot hash the replica");
    hashed = std::move(page).value();
    return ok_status();
  };
  const auto disk = disks_of({{query.disk, 0}});
  if (!disk) return disk.error();
  const Status served = with_served_disks(job_.context, disk.value(), DiskAccess::read, read);
  if (!served) return served.error();
  return hashed;
}

}  // namespace clusterd::site
