#include "clusterd/site/sender/instant_schedule.h"

#include <algorithm>

namespace clusterd::site {
namespace {

constexpr Duration kShortestPreparationLead{500};
constexpr Duration kLongestPreparationLead{10'000};
constexpr Duration kShortestPauseLead{50};
// These two bound a pause, whatever the other site announces.
constexpr Duration kLongestPauseLead{1000};
constexpr Duration kWidestWindow{1000};
constexpr Duration kPreciseWindow{25};

}  // namespace

void InstantSchedule::observe(const NextInstant& next, Time asked, Time answered) {
  if (every_ == Duration(0)) return;
  // The other site rounds down to milliseconds. The clocks may drift by 0.1 %.
  const Duration drift = next.due_in / 1000 + Duration(1);
  Announced announced{next.name, asked + next.due_in - drift,
                      answered + next.due_in + drift + Duration(1)};
  if (next_ && next_->name == next.name && next_->earliest <= announced.latest &&
      announced.earliest <= next_->latest) {
    announced.earliest = std::max(announced.earliest, next_->earliest);
    announced.latest = std::min(announced.latest, next_->latest);
  }
  // An instant that is withdrawn after it has caused a cycle counts as well.
  if (next_ && announced.earliest > next_->latest && answered >= begin_of_cycle()) {
    taken_ = std::min(next_->latest, answered);
  }
  next_ = announced;
}

// The other site must not be able to pause the guest much more often than this site has declared.
bool InstantSchedule::is_ahead(Time now) const {
  return next_ && now < next_->earliest && (!taken_ || next_->earliest >= *taken_ + every_ / 2);
}

std::optional<InstantSchedule::Time> InstantSchedule::cycle_time(Time now) const {
  if (!is_ahead(now)) return std::nullopt;
  return begin_of_cycle();
}

InstantSchedule::Time InstantSchedule::begin_of_cycle() const {
  return next_->earliest - pause_lead_ - preparation_lead_;
}

bool InstantSchedule::is_near(Time now) const {
  const auto begin = cycle_time(now);
  return begin && now >= *begin - cycle_;
}

bool InstantSchedule::is_precise(Time now) const {
  return is_ahead(now) && next_->latest - next_->earliest <= kPreciseWindow;
}

std::optional<DueInstant> InstantSchedule::take(Time now) {
  if (!is_near(now)) return std::nullopt;
  taken_ = next_->latest;
  if (next_->latest - next_->earliest > kWidestWindow) return std::nullopt;
  return DueInstant{next_->name, {next_->earliest, next_->latest, pause_lead_}};
}

// A lead grows at once, and shrinks slowly.
void InstantSchedule::note_cycle(Duration busy) {
  cycle_ = std::min(std::max(busy * 3 / 2, cycle_ * 7 / 8), period_);
}

void InstantSchedule::note_pause(Duration preparation, Duration delay) {
  preparation_lead_ = std::clamp(std::max(2 * preparation, preparation_lead_ * 7 / 8),
                                 kShortestPreparationLead, kLongestPreparationLead);
  pause_lead_ =
      std::clamp(std::max(2 * delay, pause_lead_ * 7 / 8), kShortestPauseLead, kLongestPauseLead);
}

}  // namespace clusterd::site
