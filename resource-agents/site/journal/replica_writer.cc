#include "resource-agents/site/journal/replica_writer.h"

#include <algorithm>
#include <vector>

#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/site/journal/disk_claims.h"

namespace clusterd::site {
namespace {

Result<GoalOutcome> outcome_of(const Status& done, GoalOutcome outcome = GoalOutcome::reached) {
  return done ? Result<GoalOutcome>(outcome) : done.error();
}

bool is_reached(const Result<GoalOutcome>& outcome) {
  return outcome && outcome.value() == GoalOutcome::reached;
}

}  // namespace

ReplicaDisks ReplicaWriter::disks_of(const DiskSizes& sizes) const {
  ReplicaDisks disks = disks_;
  std::erase_if(disks, [&](const auto& disk) { return !sizes.contains(disk.first); });
  return disks;
}

Status ReplicaWriter::provide(const std::string& target, std::uint64_t size) {
  ReplicaDisk& disk = disks_.at(target);
  const bool has_lost_layer = disk.lists_backing_chain() && !has_whole_chain(job_.context, disk);
  const Status safe = block::check_stays_encrypted(disk.identity.definition);
  if (has_lost_layer && !safe) return safe;
  if (Status provided = DiskClaims(job_).provide(target, disk, size); !provided) return provided;
  if (!has_lost_layer && !job_.journal.record().outdated.contains(target)) return ok_status();
  if (has_lost_layer) drop_backing_chain(disk);  // the new image receives all data
  return job_.journal.change_record([&](ReplicaRecord& next) {
    next.claims[target] = disk.identity;
    next.outdated.erase(target);
  });
}

Status ReplicaWriter::admit(const DiskSizes& sizes) {
  for (const auto& [target, disk] : disks_of(sizes)) {
    if (!job_.journal.has_content(target)) {
      if (Status provided = provide(target, sizes.at(target)); !provided) return provided;
    } else if (auto fits = block::check_destination(disk.destination(true), sizes.at(target));
               !fits) {
      return fits.error();
    }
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
    const Status served = with_served_disks(
        job_.context, disks_of(sizes), DiskAccess::read, [&](const DiskSockets& sockets) {
          fits = range.record_undo(job_.context, sockets, applied, files, limit);
          return ok_status();
        });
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
  const DiskSizes sizes =
      job_.journal.read([&](const DeltaLog& log) { return log.content().at(step.number).disks; });
  const ReplicaDisks disks = disks_of(sizes);
  const Status begun = job_.journal.change_record([&](ReplicaRecord& next) {
    begin_step(next, step);
    for (const auto& disk : sizes) {
      if (!disks.contains(disk.first)) next.outdated.insert(disk.first);
    }
  });
  if (!begun) return begun;
  for (const auto& [target, disk] : disks) {
    if (!range.resizes(target)) continue;
    const auto resized = block::reuse_image(job_.context, disk.image, sizes.at(target));
    if (!resized) return resized.error();
  }
  return with_served_disks(job_.context, disks, DiskAccess::write, [&](const DiskSockets& sockets) {
    return range.apply(job_.context, sockets);
  });
}

// Records that the disks have the point of `step`.
Status ReplicaWriter::save_base(const DiskStep& step) {
  return job_.journal.change([&](DeltaLog& log) -> Status {
    const JournalContent& content = log.content();
    const auto firmware = log.firmware_at(step.number);
    if (!firmware) return firmware.error();
    ReplicaRecord next = content.record;
    end_step(next, step);
    next.base = content.at(step.number);
    next.firmware = firmware.value();
    std::erase_if(next.claims, [&](const auto& claim) {
      return !disks_.contains(claim.first) && !has_content(content, claim.first);
    });
    std::erase_if(next.outdated,
                  [&](const std::string& target) { return !has_content(content, target); });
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
  const Status served =
      with_served_disks(job_.context, disks_of({{query.target, 0}}), DiskAccess::read, read);
  if (!served) return served.error();
  return hashed;
}

}  // namespace clusterd::site
