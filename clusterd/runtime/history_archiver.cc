#include "clusterd/runtime/history_archiver.h"

#include "clusterd/codec/json_report.h"

namespace clusterd {

std::vector<HistoryLine> HistoryArchiver::next_batch(const ClusterState& state) {
  if (state.next_event <= last_) last_ = 0;  // the history was replaced, so archive all of it
  if (state.next_event <= last_ + kUnsettled + kBatch) return {};
  const std::uint64_t settled = state.next_event - kUnsettled;
  std::vector<HistoryLine> lines;
  for (auto event = state.history.upper_bound(last_);
       event != state.history.end() && event->first < settled && lines.size() < kBatch; ++event) {
    lines.push_back(history_line(state, event->second));
  }
  if (!lines.empty()) last_ = lines.back().sequence;
  return lines;
}

}  // namespace clusterd
