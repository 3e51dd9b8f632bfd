#include "resource-agents/load/load_history.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace clusterd::load_sampler {
namespace {

constexpr Duration kKept = kGraphStep * static_cast<int>(kGraphSteps);
// A span of this length is complete. It is less than a step, because the intervals vary.
constexpr Duration kFullSpan{28'500};
static_assert(kFullSpan * (LoadSeries::kMaxSpans - 1) >= kKept);
constexpr float kGap = -1;
constexpr double kMaxValue = 1e18;  // fits in an integer

}  // namespace

void LoadSeries::add(LoadMetric metric, Duration at, std::uint64_t reading, unsigned run) {
  if (last_ && at <= last_->at) return;
  const std::optional<Last> before = std::exchange(last_, Last{at, reading, run});
  if (!before) return;
  const Duration interval = at - before->at;
  Span span{static_cast<std::uint32_t>(std::min(interval, kKept).count()), kGap};
  if (interval > kMaxInterval || run != before->run) return append(span);
  if (metric == LoadMetric::memory) {
    span.value = static_cast<float>(reading);
  } else if (reading >= before->reading) {
    span.value =
        static_cast<float>(static_cast<double>(reading - before->reading) * 1000 / span.length);
  }
  append(span);
}

// Joins short spans, so that kMaxSpans cover an hour however often the load is sampled.
void LoadSeries::append(Span span) {
  if (!spans_.empty() && Duration(spans_.back().length) < kFullSpan &&
      (spans_.back().value < 0) == (span.value < 0)) {
    Span& last = spans_.back();
    last.length += span.length;
    last.value += (span.value - last.value) *
                  (static_cast<float>(span.length) / static_cast<float>(last.length));
    return;
  }
  if (spans_.size() == kMaxSpans) spans_.erase(spans_.begin());
  spans_.push_back(span);
}

LoadCurves::Curve LoadSeries::curve(Duration end) const {
  LoadCurves::Curve curve(kGraphSteps);
  if (!last_) return curve;
  std::array<double, kGraphSteps> sums{};
  std::array<Duration, kGraphSteps> measured{};
  Duration until = last_->at - (end - kKept);  // from the beginning of the first step
  for (auto span = spans_.rbegin(); span != spans_.rend(); ++span) {
    const Duration to = std::min(until, kKept);
    until -= Duration(span->length);
    if (span->value < 0) continue;
    for (Duration from = std::max(until, Duration(0)); from < to;) {
      const auto step = static_cast<std::size_t>(from / kGraphStep);
      const Duration part = std::min(to - from, kGraphStep - from % kGraphStep);
      sums.at(step) += static_cast<double>(span->value) * static_cast<double>(part.count());
      measured.at(step) += part;
      from += part;
    }
  }
  for (std::size_t step = 0; step < kGraphSteps; ++step) {
    if (measured[step] == Duration(0)) continue;
    const double average = sums[step] / static_cast<double>(measured[step].count());
    curve[step] = static_cast<std::uint64_t>(std::llround(std::min(average, kMaxValue)));
  }
  return curve;
}

void LoadHistory::Subject::add(Duration at, const Readings& readings, unsigned run) {
  seen = std::max(seen, at);
  for (const auto& [metric, reading] : readings) {
    series.at(static_cast<std::size_t>(metric)).add(metric, at, reading, run);
  }
}

void LoadHistory::add_host(Duration at, const Readings& readings) {
  const std::lock_guard lock(mutex_);
  host_.add(at, readings, 0);
  std::erase_if(domains_, [&](const auto& domain) { return at - domain.second.seen > kKept; });
}

void LoadHistory::add_domain(VmId vm, unsigned run, Duration at, const Readings& readings) {
  const std::lock_guard lock(mutex_);
  const bool needs_room = domains_.size() >= kMaxDomains && !domains_.contains(vm);
  if (needs_room && !forget_absent_domain(at)) return;
  domains_[vm].add(at, readings, run);
}

// If present domains replaced each other, each sample would cause a search and no domain would
// keep a graph.
bool LoadHistory::forget_absent_domain(Duration at) {
  if (at <= present_until_) return false;
  const auto oldest =
      std::ranges::min_element(domains_, {}, [](const auto& one) { return one.second.seen; });
  present_until_ = oldest->second.seen + LoadSeries::kMaxInterval;
  if (at <= present_until_) return false;
  domains_.erase(oldest);
  return true;
}

LoadCurves LoadHistory::read(const LoadQuery& query, Duration now) const {
  const std::lock_guard lock(mutex_);
  LoadCurves found;
  if (query.vm && !domains_.contains(*query.vm)) return found;
  const Subject& subject = query.vm ? domains_.at(*query.vm) : host_;
  const Duration end = now + kGraphStep - std::clamp(query.elapsed, Duration(0), kGraphStep);
  for (std::size_t m = 0; m < kLoadMetrics; ++m) found.curves[m] = subject.series[m].curve(end);
  return found;
}

std::size_t LoadHistory::domains() const {
  const std::lock_guard lock(mutex_);
  return domains_.size();
}

}  // namespace clusterd::load_sampler
