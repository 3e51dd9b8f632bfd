#include "resource-agents/site/journal/replica_preparation.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/os/mounts.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/site/journal/disk_claims.h"
#include "resource-agents/site/journal/journal_notes.h"
#include "resource-agents/site/journal/replica_writer.h"
#include "resource-agents/site/journal/rules/journal_rules.h"

namespace clusterd::site {
namespace {

DeclaredDisks identities_of(const ReplicaDisks& disks) {
  DeclaredDisks declared;
  for (const auto& [target, disk] : disks) declared[target] = disk.identity;
  return declared;
}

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
  const auto disks = find_replica_disks(job.context.session, job.plan, job.vm);
  if (!disks) return disks.error();
  for (const auto& [target, disk] : disks.value()) {
    const Status unused = check_disk_unused(job.context, disk);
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

// The VM lists the former backing chain of a recreated disk until the activation.
void omit_dropped_chains(const ReplicaJob& job, ReplicaDisks& disks) {
  const ReplicaRecord record = job.journal.record();
  if (!is_journal_of(record, job.vm)) return;
  for (auto& [target, disk] : disks) {
    if (disk.lists_backing_chain() && is_claimed_as(record, target, disk.identity) &&
        block::is_standalone_disk(record.claims.at(target).definition)) {
      drop_backing_chain(disk);
    }
  }
}

// Keeps the recovery points when the VM's disks are declared differently. Only those that have an
// outdated disk expire.
Status follow_declaration(const ReplicaJob& job, const PreparationRequest& request,
                          ReplicaDisks disks) {
  if (!is_of_this_term(job) || job.journal.record().activated) return ok_status();
  if (Status moved = DiskClaims(job).follow(disks); !moved) return moved;
  const auto outdated = find_outdated_disks(job.journal.content(), identities_of(disks));
  if (!outdated) return ok_status();
  if (request.is_pinned()) return Error{"a test prevents the application of the journal"};
  for (const std::string& target : outdated->targets) disks.erase(target);
  const auto outcome =
      ReplicaWriter(job, std::move(disks)).reach({DiskGoal::Kind::expire, outdated->oldest});
  if (!outcome) return outcome.error().in("cannot apply the journal");
  if (outcome.value() != GoalOutcome::reached) return Error{"the journal had a damaged delta"};
  return ok_status();
}

// Takes the disks as they are, so that only their differences are transferred.
Status adopt_disks(const ReplicaJob& job, const ReplicaDisks& disks, bool is_new_term,
                   ReplicaRecord& next) {
  const ReplicaRecord old = job.journal.record();
  const bool were_live = is_new_term && job.vm.origin != ReplicaOrigin::created;
  if (old.activated && !were_live) return ok_status();  // overwriting them needs consent (D8)
  bool is_point = is_new_term && job.vm.origin == ReplicaOrigin::handed_over;
  for (const auto& [target, disk] : disks) {
    // The other site must not acquire a disk by naming it, nor have a raw one opened as qcow2.
    // A recorded change, such as a snapshot, was made at this site.
    const bool is_own =
        !job.plan.declaration.received || job.vm.vm.changes.contains("disk/" + target);
    const DiskClaim* claim = were_live && is_own ? &disk.identity : find_claim(old, disk.identity);
    if (claim != nullptr) {
      next.claims[target] = *claim;
      std::erase(next.spare, *claim);
    }
    if (claim == nullptr || *claim != disk.identity) {
      is_point = false;
      continue;
    }
    // A missing or damaged disk is created again when a delta has it.
    const auto image = block::inspect_image(job.context, disk.image);
    if (!image && (is_point || job.context.cancelled())) return image.error();
    if (Status done = is_point ? sync_image(disk.image) : ok_status(); !done) return done;
    const bool is_sound = image && (is_point || has_whole_chain(job.context, disk));
    if (!is_sound && job.context.cancelled()) return Error{"the job was cancelled"};
    if (is_sound && image.value().size != 0) next.base.disks[target] = image.value().size;
  }
  if (is_point) next.base.time = job.vm.since;
  return ok_status();
}

// Gives up all points of the journal.
Status begin_journal(const ReplicaJob& job, const ReplicaDisks& disks, bool is_new_term) {
  if (!is_new_term && job.journal.content().oldest_time() &&
      forbids_point_loss(job.plan.site, job.plan_name)) {
    return Error{
        "a disk is declared in another format, which would discard the recovery points before "
        "their min_point_age. If that is intended, add the plan to the site's allow_point_loss"};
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
  if (Status adopted = adopt_disks(job, disks, is_new_term, next); !adopted) return adopted;
  return job.journal.change_record([&](ReplicaRecord& changed) { changed = next; });
}

// Begins the journal again in a new term, and if the disks no longer fit its deltas.
Status renew_journal(const ReplicaJob& job, const ReplicaDisks& disks, bool is_redeclared) {
  const bool is_new_term = !is_of_this_term(job);
  const auto is_unfit = [&](const DeltaLog& log) {
    return must_begin_again(log.content(), identities_of(disks));
  };
  if (is_new_term || job.journal.read(is_unfit)) return begin_journal(job, disks, is_new_term);
  if (!is_redeclared) return ok_status();
  // A disk that no point has yet may have moved too.
  const ReplicaRecord record = job.journal.record();
  return job.journal.discard_upload([&](const DiskSizes& uploaded) {
    return std::ranges::any_of(disks, [&](const auto& disk) {
      return uploaded.contains(disk.first) &&
             !is_claimed_as(record, disk.first, disk.second.identity);
    });
  });
}

// The journal stays if a disk is missing, because its storage may only be unmounted.
Status check_disks_exist(const ReplicaJob& job, const ReplicaDisks& disks) {
  for (const auto& [target, disk] : disks) {
    if (!disk.image.path.empty() && job.journal.has_content(target) &&
        !block::destination_exists(job.context, disk.destination(true))) {
      return missing_replica_disk(disk.image.path, job.journal_path());
    }
  }
  return ok_status();
}

// The VM cannot start without them, but a failure must not stop the replication.
void provide_log_directories(const ReplicaJob& job) {
  for (const std::string& file : block::log_files_of(job.vm.vm.xml)) {
    if (const Status made = provide_parent(job.context.session, job.plan, file); !made)
      job.context.log(made.error().message);
  }
}

// Writes the VM's newest backup to the disks. It only saves traffic, and is no recovery point.
Status seed_replica(const ReplicaJob& job, const block::SeedDisks& seed, ReplicaWriter& writer) {
  using Provided = std::optional<block::Destination>;
  DiskSizes sizes;
  const auto provide = [&](DiskId, const std::string& target,
                           std::uint64_t size) -> Result<Provided> {
    if (!writer.disks().contains(target) || size == 0) return Provided();
    if (const Status provided = writer.provide(target, size); !provided) return provided.error();
    sizes[target] = size;
    return Provided(writer.disks().at(target).destination(true));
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

Result<ReplicaDisks> prepare_replica(const ReplicaJob& job, const PreparationRequest& request) {
  const SharedJournal& journal = job.journal;
  const std::uint64_t prepared = journal.prepared();
  const bool is_redeclared = prepared != request.definition;
  Status done = prepared == 0 ? open_journal(job) : ok_status();
  auto found = done ? find_replica_disks(job.context.session, job.plan, job.vm) : done.error();
  if (!found) return found;
  ReplicaDisks disks = std::move(found).value();
  if (journal.read([&](const DeltaLog& log) { return is_journal_missing(log, job.vm); })) {
    done = check_replica_given_up(job);
  }
  omit_dropped_chains(job, disks);
  if (done && is_redeclared) done = follow_declaration(job, request, disks);
  if (done) done = renew_journal(job, disks, is_redeclared);
  omit_dropped_chains(job, disks);  // a new term can inherit claims
  if (done) done = journal.note_disks(check_disks_exist(job, disks));
  if (!done) return done.error();

  ReplicaWriter writer(job, std::move(disks));
  if (const auto settled = writer.reach({DiskGoal::Kind::settle}); !settled) return settled.error();
  if (is_redeclared || request.activates) provide_log_directories(job);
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
