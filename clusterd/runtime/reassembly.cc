#include "clusterd/runtime/reassembly.h"

#include <utility>

#include "clusterd/codec/validate.h"

namespace clusterd {

Reassembly::Outcome Reassembly::add(GroupMember sender, Fragment fragment) {
  const Key key{sender, fragment.incarnation, fragment.value};
  auto found = partials_.find(key);
  if (found == partials_.end()) {
    // The first fragment was rejected, or was delivered in an earlier view.
    if (fragment.number != 0) return Rejected{"the first fragment is missing"};
    if (fragment.total == 1) return std::move(fragment.bytes);
    std::size_t pending = 0;
    for (const auto& [other, partial] : partials_) pending += other.sender == sender ? 1U : 0U;
    if (pending >= kMaxIncompletePerSender)
      return Rejected{"the sender has too many incomplete messages"};
    found = partials_.emplace(key, Partial{fragment.total, 0, {}}).first;
  }
  Partial& partial = found->second;
  if (fragment.number != partial.next || fragment.total != partial.total) {
    drop(found);
    return Rejected{"a fragment is out of order"};
  }
  if (partial.bytes.size() + fragment.bytes.size() > limits::kMessage ||
      bytes_ + fragment.bytes.size() > kMaxBytes) {
    drop(found);
    return Rejected{"the fragmented message is too large"};
  }
  partial.bytes += fragment.bytes;
  bytes_ += fragment.bytes.size();
  if (++partial.next < partial.total) return Incomplete{};
  std::string whole = std::move(partial.bytes);
  bytes_ -= whole.size();
  partials_.erase(found);
  return whole;
}

void Reassembly::drop(std::map<Key, Partial>::iterator partial) {
  bytes_ -= partial->second.bytes.size();
  partials_.erase(partial);
}

void Reassembly::reset() {
  partials_.clear();
  bytes_ = 0;
}

}  // namespace clusterd
