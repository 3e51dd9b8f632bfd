#include "clusterd/site/journal/shared_journal.h"

#include <fmt/core.h>

#include <utility>

#include "clusterd/os/wall_clock.h"
#include "clusterd/site/journal/rules/journal_rules.h"

namespace clusterd::site {

bool is_journal_missing(const DeltaLog& log, const KeptVm& vm) {
  return has_journal_point(vm) && (log.is_new() || !is_journal_of(log.content().record, vm));
}

std::string new_base_name(const DeltaLog& log) {
  return fmt::format("replica-{}-{}", wall_now().ms, log.content().last());
}

Status OpenJournal::stored(Status result) {
  if (result) return result;
  prepared = 0;
  has_failed = true;
  return result;
}

Status OpenJournal::discard_upload() {
  upload.reset();
  return stored(log->discard_upload());
}

void OpenJournal::close() {
  prepared = 0;
  log.reset();
  upload.reset();
  needs = {};
}

void SharedJournal::close() const {
  const std::lock_guard lock(mutex_);
  journal_.close();
}

void SharedJournal::open(DeltaLog log) const {
  const std::lock_guard lock(mutex_);
  journal_.upload = journal_.log.emplace(std::move(log)).found_upload();
  journal_.has_failed = false;
}

std::uint64_t SharedJournal::prepared() const {
  const std::lock_guard lock(mutex_);
  return journal_.prepared;
}

JournalContent SharedJournal::content() const {
  return read([](const DeltaLog& log) { return log.content(); });
}

ReplicaRecord SharedJournal::record() const {
  return read([](const DeltaLog& log) { return log.content().record; });
}

bool SharedJournal::needs_replica(const std::string& id) const {
  return read([&](const DeltaLog& log) { return site::needs_replica(log.content(), id); });
}

bool SharedJournal::has_content(const std::string& id) const {
  return read([&](const DeltaLog& log) { return site::has_content(log.content(), id); });
}

DeltaRange SharedJournal::range_up_to(std::uint64_t number) const {
  return read([&](const DeltaLog& log) { return DeltaRange(log, number); });
}

Status SharedJournal::change(const std::function<Status(DeltaLog&)>& function) const {
  const std::lock_guard lock(mutex_);
  return journal_.stored(function(*journal_.log));
}

Status SharedJournal::change_record(const std::function<void(ReplicaRecord&)>& function) const {
  return change([&](DeltaLog& log) {
    ReplicaRecord next = log.content().record;
    function(next);
    return log.save(std::move(next));
  });
}

Status SharedJournal::discard_upload(
    const std::function<bool(const DiskSizes&)>& is_invalid) const {
  const std::lock_guard lock(mutex_);
  journal_.needs = {};
  const bool stays =
      is_invalid && (!journal_.upload || !is_invalid(journal_.upload->manifest.disks));
  return stays ? ok_status() : journal_.discard_upload();
}

void SharedJournal::suspend() const {
  const std::lock_guard lock(mutex_);
  journal_.prepared = 0;
}

Status SharedJournal::cut(std::uint64_t number) const {
  const std::lock_guard lock(mutex_);
  journal_.upload.reset();
  journal_.needs = {};
  const Status done = journal_.stored(journal_.log->cut(number));
  if (journal_.log->content().record.base.name.empty()) journal_.prepared = 0;
  return done;
}

void SharedJournal::report_loss(std::string message) const {
  const std::lock_guard lock(mutex_);
  journal_.rejection = std::move(message);
}

Status SharedJournal::note_disks(Status present) const {
  const std::lock_guard lock(mutex_);
  journal_.lacks_disk = !present;
  return journal_.stored(std::move(present));
}

}  // namespace clusterd::site
