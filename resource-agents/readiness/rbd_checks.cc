#include "resource-agents/readiness/rbd_checks.h"

#include <algorithm>

#include "resource-agents/disks/rbd_tool.h"

namespace clusterd::readiness {
namespace {

constexpr Duration kIntervalPerLogin{5 * 60 * 1000};  // limits the logins to 0.05 % of a core
constexpr int kRetriesPerInterval = 5;                // for an image that could not be opened
constexpr std::size_t kImagesPerLogin = 32;           // to end within kResourceCheckTimeout

}  // namespace

bool is_rbd_disk(const Need& need) {
  return need.kind == NeedKind::network_disk && need.detail(need_detail::kProtocol) == "rbd";
}

void RbdChecks::request(const CheckResources& request) {
  const std::lock_guard lock(mutex_);
  for (const Digest key : request.forget) {
    entries_.erase(key);
    records_.erase(key);
  }
  for (const Need& need : request.check) {
    if (is_rbd_disk(need)) entries_.insert_or_assign(key_of(need), Entry{need, ++versions_});
  }
  for (const auto& [key, write] : request.records) {
    if (entries_.contains(key)) records_.insert_or_assign(key, write.record);
  }
  interval_.reset();
}

void RbdChecks::discard(const std::function<bool(const Need&)>& selected) {
  const std::lock_guard lock(mutex_);
  for (auto& [key, entry] : entries_) {
    if (selected(entry.disk)) entry = Entry{entry.disk, ++versions_};
  }
}

Duration RbdChecks::interval() const {
  std::vector<const Need*> logins;
  for (const auto& item : entries_) {
    const Need& disk = item.second.disk;
    const auto serves = [&](const Need* one) { return disks::has_same_credentials(*one, disk); };
    if (std::ranges::none_of(logins, serves)) logins.push_back(&disk);
  }
  const std::size_t count = logins.size() + entries_.size() / kImagesPerLogin;
  return std::max<Duration>(kRbdCheckInterval, kIntervalPerLogin * static_cast<int>(count));
}

ResourceResult RbdChecks::check(const Need& disk, Instant now) {
  std::unique_lock lock(mutex_);
  const auto own = entries_.find(key_of(disk));
  if (own == entries_.end()) return {CheckCause::undetermined};  // it was forgotten meanwhile
  if (!interval_) interval_ = interval();
  const auto is_due = [&](const Entry& entry, Duration period) {
    if (!entry.result) return true;
    if (entry.result->cause != CheckCause::none) period /= kRetriesPerInterval;
    return now >= entry.checked_at + period;
  };
  if (!is_due(own->second, *interval_)) return *own->second.result;

  // Images that are due soon share this login, or each would come to need a login of its own.
  std::vector<Need> batch{disk};
  std::vector<std::uint64_t> versions{own->second.version};
  for (const auto& [key, entry] : entries_) {
    if (batch.size() < kImagesPerLogin && key != own->first && is_due(entry, *interval_ / 2) &&
        disks::has_same_credentials(entry.disk, disk)) {
      batch.push_back(entry.disk);
      versions.push_back(entry.version);
    }
  }
  std::map<Digest, UseRecord> records;
  for (const Need& one : batch) records.insert(records_.extract(key_of(one)));
  lock.unlock();
  const std::vector<ResourceResult> results = open_(batch, records);
  lock.lock();
  for (std::size_t i = 0; i < batch.size(); ++i) {
    const auto entry = entries_.find(key_of(batch[i]));
    if (entry == entries_.end() || entry->second.version != versions[i]) continue;
    entry->second.result = results.at(i);
    entry->second.checked_at = now;
  }
  return results.front();
}

}  // namespace clusterd::readiness
