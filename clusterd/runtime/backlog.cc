#include "clusterd/runtime/backlog.h"

#include <utility>

namespace clusterd {

void Backlog::append(const Position& before, const Position& after, LinkFrame record) {
  end_at(before);
  bytes_ += record->size();
  entries_.push_back({before, std::move(record)});
  end_ = after;
}

void Backlog::end_at(const Position& current) {
  if (std::exchange(end_, current) == current) return;
  entries_.clear();
  bytes_ = 0;
}

void Backlog::trim() {
  while (entries_.size() > kMaxRecords || bytes_ > kMaxBytes) {
    bytes_ -= entries_.front().record->size();
    entries_.pop_front();
  }
}

std::optional<std::size_t> Backlog::offset(const Position& position) const {
  if (position == end_) return entries_.size();
  if (position.index >= end_.index) return std::nullopt;
  const std::uint64_t behind = end_.index.value - position.index.value;
  if (behind > entries_.size()) return std::nullopt;
  const std::size_t at = entries_.size() - behind;
  return entries_[at].before == position ? std::optional(at) : std::nullopt;
}

std::optional<std::vector<LinkFrame>> Backlog::after(const Position& position) const {
  const auto first = offset(position);
  if (!first) return std::nullopt;
  std::vector<LinkFrame> records;
  for (std::size_t at = *first; at < entries_.size(); ++at) records.push_back(entries_[at].record);
  return records;
}

}  // namespace clusterd
