#include "clusterd/site/journal/replica_preparation.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "clusterd/domain/domain.h"
#include "clusterd/model/data/own_disks.h"
#include "clusterd/os/mounts.h"
#include "clusterd/site/journal/disk_claims.h"
#include "clusterd/site/journal/journal_key.h"
#include "clusterd/site/journal/journal_notes.h"
#include "clusterd/site/journal/replica_places.h"
#include "clusterd/site/journal/replica_writer.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "resource-agents/block/image/restored_devices.h"

namespace clusterd::site {
namespace {

bool is_of_this_term(const ReplicaJob& job) {
  return job.journal.read([&](const DeltaLog& log) {
    return !log.is_new() && is_journal_of(log.content().record, job.vm);
  });
}

// The journal that has the VM's recovery points may only be unmounted, or in a former
// `journal_dir`. A second journal would overwrite the disks on which those points are based, and
// the first one would later apply its deltas to the wrong content (V4).
Status check_replica_given_up(const ReplicaJob& job) {
  const std::string path = job.journal_path();
  if (Status mounted = check_mounted(path); !mounted) return mounted;
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  for (const auto& [target, known] : declared.value().disks) {
    const auto disk =
        find_replica_disk(job.context.session, job.plan, declared.value().xml, target);
    if (!disk) return disk.error();
    const Status unused = check_disk_unused(job.context, disk.value());
    if (unused) continue;
    return unused.error().in(fmt::format(
        "the journal {} is missing. Mount it or move it there. Only if it is lost", path));
  }
  return ok_status();
}

Status open_journal(const ReplicaJob& job) {
  job.journal.close();
  if (job.plan.site.journal_dir.empty()) {
    return Error{"the site " + job.plan.declaration.site + " is declared without a journal_dir"};
  }
  const std::string path = job.journal_path();
  // Opening a journal without a record would delete the deltas that an operator is copying there.
  if (has_journal_point(job.vm)) {
    const auto stored = read_journal(path);
    if (!stored) return stored.error();
    if (Status lost = stored.value().content ? ok_status() : check_replica_given_up(job); !lost) {
      return lost;
    }
  }
  auto opened = DeltaLog::open(path);
  if (!opened) return opened.error();
  const JournalContent& content = opened.value().content();
  if (!opened.value().is_new() && is_later_journal(content.record, job.vm)) {
    return Error{path + " is the journal of another plan or generation. Remove it"};
  }
  // A full local disk must not prevent a failover.
  const Status noted =
      note_journal(job.context.options.state_dir, job.id, job.plan.site.journal_dir);
  if (!noted) job.context.log(noted.error().in("The journal may remain after a restart").message);
  if (content.first() > content.record.oldest)
    job.report_damage(undo_name(content.first()), "earlier");
  job.journal.open(std::move(opened).value());
  return ok_status();
}

// Takes a disk as it is, so that only its differences are transferred. Unless it is part of a
// recovery point, a missing or damaged disk is created again when a delta has it.
Status adopt_disk(const ReplicaJob& job, const std::string& id, const ReplicaDisk& disk,
                  bool is_point, ReplicaRecord& next) {
  next.claims[id] = disk.identity;
  std::erase(next.spare, disk.identity);
  const auto image = block::inspect_image(job.context, disk.image);
  if (!image && (is_point || job.context.cancelled())) return image.error();
  if (Status done = is_point ? sync_image(disk.image) : ok_status(); !done) return done;
  const bool is_sound = image && (is_point || has_whole_chain(job.context, disk));
  if (!is_sound && job.context.cancelled()) return Error{"the job was cancelled"};
  if (is_sound && image.value().size != 0) next.base.disks[id] = image.value().size;
  return ok_status();
}

// After a switchover, the disks from which the VM ran are a recovery point.
Status adopt_live_disks(const ReplicaJob& job, ReplicaRecord& next) {
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  const auto& [xml, disks] = declared.value();
  // The declaration may have changed since the handover.
  const auto is_live = [&](const auto& disk) {
    return job.vm.live_disks.contains(disk.second.source);
  };
  const bool is_point = job.vm.origin == ReplicaOrigin::handed_over &&
                        std::ranges::all_of(disks, is_live) &&
                        disks.size() == job.vm.live_disks.size();
  for (const auto& [target, known] : disks) {
    if (!was_live(job.plan, job.vm, known)) continue;
    auto found = find_replica_disk(job.context.session, job.plan, xml, target);
    if (!found) return found.error();
    ReplicaDisk disk = std::move(found).value();
    // A blank device stays available for a disk that this site lacks.
    const bool is_device = disk.identity.location.starts_with("/dev/");
    if (!is_point && is_device && check_disk_unused(job.context, disk)) continue;
    disk.identity.is_precious = true;
    const std::string id = to_string(known.id);
    if (Status adopted = adopt_disk(job, id, disk, is_point, next); !adopted) return adopted;
    if (is_point && next.base.disks.contains(id)) {
      next.base.layout.push_back({known.id, target, next.base.disks.at(id)});
    }
  }
  if (!is_point) return ok_status();
  // The other site has a bitmap of that name if its VM has started from the same point.
  if (!job.vm.final_point.empty()) next.base.name = job.vm.final_point;
  next.base.time = job.vm.since;
  next.files = {.domain = xml, .is_local = true};
  return ok_status();
}

// `unfit` are the disks that must be created again.
Status adopt_claimed_disks(const ReplicaJob& job, const std::set<std::string>& unfit,
                           ReplicaRecord& next) {
  const ReplicaRecord old = job.journal.record();
  // Overwriting activated disks needs consent (D8). At the home site, the operator may have found
  // another use for one that is no longer declared.
  if (old.activated &&
      (job.vm.origin == ReplicaOrigin::created || !job.plan.declaration.received)) {
    return ok_status();
  }
  for (auto [id, claim] : old.claims) {
    if (next.claims.contains(id) || find_claim(next, claim) != nullptr) continue;
    claim.is_precious = claim.is_precious || old.activated;
    const bool is_replica = !old.activated || job.vm.live_disks.contains(claim.source);
    const auto disk = DiskClaims(job).open(claim);
    if (!disk) continue;  // the next delta with this disk reports the cause
    next.claims[id] = claim;
    if (!is_replica || unfit.contains(id) || next.base.time) continue;
    if (Status adopted = adopt_disk(job, id, disk.value(), false, next); !adopted) return adopted;
  }
  return ok_status();
}

// Gives up all points of the journal.
Status begin_journal(const ReplicaJob& job, const std::set<std::string>& unfit = {}) {
  const bool is_new_term = !is_of_this_term(job);
  if (!is_new_term && job.journal.content().oldest_time() &&
      forbids_point_loss(job.plan.site, job.plan_name)) {
    return Error{
        "a disk must be created again, which would discard the recovery points before their "
        "min_point_age. If that is intended, add the plan to the site's allow_point_loss"};
  }
  job.journal.suspend();
  if (Status discarded = job.journal.discard_upload(); !discarded) return discarded;
  ReplicaRecord next = job.journal.read([&](const DeltaLog& log) {
    ReplicaRecord empty{.term = job.vm.term.value, .since = job.vm.since};
    empty.oldest = empty.applied = empty.touched = log.content().last();
    empty.base.name = new_base_name(log);
    if (!is_new_term) empty.spare = log.content().record.spare;
    empty.awaits_seed = log.is_new() && job.vm.origin == ReplicaOrigin::created;
    return empty;
  });
  Status done = is_new_term ? adopt_live_disks(job, next) : ok_status();
  if (done) done = adopt_claimed_disks(job, unfit, next);
  return done ? job.journal.change_record([&](ReplicaRecord& changed) { changed = next; }) : done;
}

// The operator of the home site may give a disk that the VM no longer declares to another VM.
Status give_up_foreign_disks(const ReplicaJob& job) {
  const auto is_foreign = [&](const auto& claim) {
    return is_foreign_disk(job.plan, claim.second);
  };
  const ReplicaRecord record = job.journal.record();
  if (job.plan.declaration.received || std::ranges::none_of(record.claims, is_foreign)) {
    return ok_status();
  }
  job.journal.suspend();
  return job.journal.change_record(
      [&](ReplicaRecord& next) { std::erase_if(next.claims, is_foreign); });
}

bool is_file_missing(const ReplicaJob& job, const ReplicaDisk& disk) {
  return !disk.image.path.empty() &&
         !block::destination_exists(job.context, disk.destination(true));
}

// Moves the disks of the newest point to their places, and keeps the recovery points. Begins the
// journal again if a disk cannot keep its content.
Status follow_newest_point(const ReplicaJob& job) {
  const auto [newest, files] = job.journal.read(
      [](const DeltaLog& log) { return std::pair(log.content().newest(), log.newest_files()); });
  const ReplicaRecord before = job.journal.record();
  ReplicaDisks placed;
  PlacedDisks identities;
  for (const auto& [id, size] : newest.disks) {
    auto place = find_place(job, id, newest.layout, files);
    if (!place && before.claims.contains(id)) return place.error();
    ReplicaDisk& disk = placed[id] = place ? std::move(place).value() : ReplicaDisk();
    // The VM lists the former backing chain of a recreated disk until the activation.
    if (disk.lists_backing_chain() && is_claimed_as(before, id, disk.identity) &&
        block::is_standalone_disk(before.claims.at(id).definition)) {
      drop_backing_chain(disk);
    }
    // Without a recovery point, nothing is lost with a disk that an operator has deleted.
    const bool is_deleted = !newest.time && is_claimed_as(before, id, disk.identity) &&
                            is_file_missing(job, disk) && check_mounted(disk.image.path);
    identities[id] = is_deleted ? DiskClaim() : disk.identity;
  }
  if (Status moved = DiskClaims(job).follow(placed); !moved) return moved;
  const ReplicaRecord record = job.journal.record();
  if (job.journal.read(
          [&](const DeltaLog& log) { return must_begin_again(log.content(), identities); })) {
    std::set<std::string> unfit;
    for (const auto& [id, identity] : identities) {
      if (!is_claimed_as(record, id, identity)) unfit.insert(id);
    }
    return begin_journal(job, unfit);
  }
  // A disk that no point has yet may have lost its place.
  return job.journal.discard_upload([&](const DiskSizes& uploaded) {
    return std::ranges::any_of(
        uploaded, [&](const auto& disk) { return !record.claims.contains(disk.first); });
  });
}

// A disk that has become read-only is no longer replicated, so its replica must not stay where the
// guest would read it (V10). The checks then report the missing file.
void vacate_read_only_places(const ReplicaJob& job) {
  std::map<std::string, DiskClaim> former;
  const std::string standby = job.journal.read([&](const DeltaLog& log) {
    const JournalContent& content = log.content();
    for (const auto& [id, claim] : content.record.claims) {
      const bool stays = claim.is_precious || needs_replica(content, id);
      if (stays && !content.newest().disks.contains(id)) former[id] = claim;
    }
    return log.newest_files().standby;
  });
  if (former.empty()) return;
  const Signatures devices =
      domain::read(standby.empty() ? job.vm.vm.xml : standby).facts.signatures;
  for (const auto& [id, claim] : former) {
    // Replication continues after a failure, and check_activation() reports the replica.
    if (is_only_read(devices, claim)) (void)DiskClaims(job).move_aside(id);
  }
}

// Returns the claimed disks. The journal stays if a disk of the newest point is missing, because
// its storage may only be unmounted. The loss of any other disk costs the points that have it.
Result<ReplicaDisks> open_claimed_disks(const ReplicaJob& job, const PreparationRequest& request) {
  const Status connected = connect_for_disks(job.context.session);
  std::set<std::string> lost;  // each disk of a point, until it has been found
  const auto [record, newest] = job.journal.read([&](const DeltaLog& log) {
    const JournalContent& content = log.content();
    for (auto number = content.first(); number <= content.last(); ++number) {
      for (const auto& disk : content.at(number).disks) lost.insert(disk.first);
    }
    return std::pair(content.record, content.newest().disks);
  });
  ReplicaDisks disks;
  Status present = ok_status();
  for (const auto& [id, claim] : record.claims) {
    auto disk = DiskClaims(job).open(claim);
    if (!disk && lost.contains(id) && (newest.contains(id) || !connected)) {
      return connected ? disk.error() : connected.error();
    }
    if (!disk) continue;
    if (lost.contains(id) && is_file_missing(job, disk.value())) {
      if (newest.contains(id)) present = missing_replica_disk(claim.location, job.journal_path());
      continue;
    }
    disks[id] = std::move(disk).value();
    lost.erase(id);
  }
  if (Status noted = job.journal.note_disks(present); !noted) return noted.error();
  std::erase_if(lost, [&last = newest](const std::string& id) { return last.contains(id); });
  // A failover may have chosen one of those points, and then fails for the lack of the disk.
  if (lost.empty() || record.activated || !job.vm.receives || request.activates) return disks;
  if (job.context.cancelled()) return Error{"the job was cancelled"};
  if (request.is_pinned()) return Error{"a test prevents the application of the journal"};
  const std::uint64_t oldest = job.journal.read(
      [&](const DeltaLog& log) { return first_point_without(log.content(), lost); });
  const auto outcome = ReplicaWriter(job, disks).reach({DiskGoal::Kind::expire, oldest});
  if (!outcome) return outcome.error().in("cannot apply the journal");
  if (outcome.value() != GoalOutcome::reached) return Error{"the journal had a damaged delta"};
  job.context.log(job.vm.vm.name +
                  ": the recovery points with a removed disk have expired early, " +
                  "because its replica is missing");
  return disks;
}

// Writes the VM's newest backup to the disks. It only saves traffic, and is no recovery point. The
// first point then moves each disk to its place.
Status seed_replica(const ReplicaJob& job, const block::SeedDisks& seed, ReplicaWriter& writer) {
  using Provided = std::optional<block::Destination>;
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  DiskSizes sizes;
  const auto provide = [&](DiskId disk_id, const std::string& target,
                           std::uint64_t size) -> Result<Provided> {
    const std::string id = to_string(disk_id);
    if (disk_id == DiskId() || sizes.contains(id) || size == 0 ||
        !declared.value().disks.contains(target)) {
      return Provided();
    }
    const auto disk =
        find_replica_disk(job.context.session, job.plan, declared.value().xml, target);
    const Status provided = disk ? writer.provide(id, disk.value(), size) : disk.error();
    if (!provided) return provided.error();
    sizes[id] = size;
    return Provided(writer.disks().at(id).destination(true));
  };
  const auto found = seed(job.context, *job.plan.seed, job.id, provide);
  if (!found) return found.error();
  if (!found.value()) {
    job.context.log(job.vm.vm.name +
                    " has no backup to seed from, so its whole disks are transferred");
  }
  if (sizes.empty()) return ok_status();
  return job.journal.change_record([&](ReplicaRecord& next) {
    next.base.disks = sizes;
    next.awaits_seed = false;
  });
}

}  // namespace

void provide_log_directories(const ReplicaJob& job, const std::string& xml) {
  for (const std::string& file : block::log_files_of(xml)) {
    if (const Status made = provide_parent(job.context.session, job.plan, file); !made)
      job.context.log(made.error().message);
  }
}

Result<ReplicaDisks> prepare_replica(const ReplicaJob& job, const PreparationRequest& request) {
  const SharedJournal& journal = job.journal;
  const std::uint64_t prepared = journal.prepared();
  const bool is_redeclared = prepared != request.definition;
  Status done = prepared == 0 ? open_journal(job) : ok_status();
  if (done && journal.read([&](const DeltaLog& log) { return is_journal_missing(log, job.vm); })) {
    done = check_replica_given_up(job);
  }
  if (done && (!is_of_this_term(job) || journal.read([](const DeltaLog& log) {
        return must_begin_again(log.content(), {});
      }))) {
    done = begin_journal(job);
  }
  // This follows a new beginning, because a rebuilt site may lack the key of the obsolete points.
  if (done) {
    done = journal.change(
        [&](DeltaLog& log) { return unlock_journal(job.context.options, job.id, log); });
  }
  if (done && is_redeclared && !journal.record().activated) {
    done = give_up_foreign_disks(job);
    // An activation uses the disks where they are, so no failure to move one can prevent it.
    if (done && job.vm.receives && !request.activates) done = follow_newest_point(job);
  }
  if (done && job.plan.declaration.received && !journal.record().activated) {
    vacate_read_only_places(job);
  }
  auto disks = done ? open_claimed_disks(job, request) : done.error();
  if (!disks) return disks;

  ReplicaWriter writer(job, std::move(disks).value());
  if (const auto settled = writer.reach({DiskGoal::Kind::settle}); !settled) return settled.error();
  if (is_redeclared) provide_log_directories(job, job.vm.vm.xml);
  if (journal.record().awaits_seed && job.plan.seed && !request.activates) {
    done = seed_replica(job, request.seed, writer);
    if (!done) return done.error().in("cannot seed the replica");
  }
  if (journal.record().awaits_seed) {
    done = journal.change_record([](ReplicaRecord& next) { next.awaits_seed = false; });
    if (!done) return done.error();
  }
  return writer.disks();
}

}  // namespace clusterd::site
