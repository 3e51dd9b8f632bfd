#include "clusterd/adapters/corosync/path_meter.h"

#include <algorithm>
#include <numeric>
#include <utility>

namespace clusterd::corosync {
namespace {

// With 30 % loss, this many probes in a row are lost once in two million rounds.
constexpr std::uint64_t kSilentRounds = 12;
// A probe is normally confirmed within two rounds.
constexpr std::uint64_t kOverdueRounds = 3;
// A link is lossy with this many gaps in kLossWindow probes. Gaps count, and not packets, so that
// one outage is no loss but a flapping link is. 30 % loss is found after about 20 rounds.
constexpr std::ptrdiff_t kLossyGaps = 4;
constexpr std::size_t kLossWindow = 64;
constexpr std::size_t kRecoveryRounds = 128;
// On a fast link, a confirmation arrives in the round of its probe or in the next one. That holds
// for a busy daemon too, which skips rounds, and confirms only the newest probe.
constexpr std::uint64_t kLateRounds = 2;
constexpr std::uint64_t kRoundsPerLargeProbe = 4;
constexpr std::size_t kSizeWindow = 8;  // rounds
// The sizes that are tried below the MTU: common MTUs of jumbo frames, tunnels and IPv6.
constexpr std::uint32_t kProbeSizes[] = {4000, 1500, 1400, 1280, 1000, 800, kSmallestPacket};

}  // namespace

PathGrade PathResult::grade() const {
  if (lossy || slow || size_limit == 0U) return PathGrade::unusable;
  return size_limit ? PathGrade::narrow : PathGrade::sound;
}

bool PathQuality::is_failing() const {
  return (lossy && losing) || size_limit == 0U;
}

std::vector<LinkProbe> PathMeter::next_round(std::uint32_t mtu) {
  mtu_ = mtu;
  if (unconfirmed_rounds() >= kOverdueRounds) delayed_in_ = round_;
  LinkProbe probe{.from = {}, .to = {}, .session = session_, .round = ++round_};
  probe.echo_session = their_session_;
  probe.echo_round = their_round_;
  probe.quality = own_;
  erase_if(sizes_, [&](const auto& size) { return size.second + kSizeWindow <= their_round_; });
  if (round_ >= excused_until_) probe.echo_size = sizes_.empty() ? 0 : sizes_.rbegin()->first;
  std::vector<LinkProbe> probes;
  const auto add = [&](std::uint32_t size) { probes.emplace_back(probe).size = size; };
  add(0);
  const bool searches = !small_echoes_.empty() && responds();
  // Probes for a dead host wait for its address to be resolved, and would fill the socket's buffer.
  if (searches || (responds() && round_ % kRoundsPerLargeProbe == 1)) add(mtu);
  for (const std::uint32_t size : kProbeSizes) {
    if (searches && size < mtu) add(size);
  }
  return probes;
}

bool PathMeter::receive(const LinkProbe& probe) {
  const bool is_fresh =
      probe.echo_session == session_ && probe.echo_round + 2 * kSilentRounds >= round_;
  if (probe.session != their_session_) {
    if (responds() && !is_fresh) return false;
    their_session_ = probe.session;
    their_round_ = probe.round - 1;
    sizes_.clear();
  }
  if (probe.size != 0) {
    sizes_[probe.size] = std::max(sizes_[probe.size], probe.round);
    return false;
  }
  if (probe.round <= their_round_) return false;
  const std::uint64_t lost = probe.round - their_round_ - 1;
  their_round_ = probe.round;
  if (!is_fresh) return false;
  responded_in_ = round_;
  count_gap(round_ < excused_until_ ? 0 : lost);
  theirs_ = probe.quality;
  if (std::exchange(echoed_round_, probe.echo_round) < probe.echo_round) {
    time_echo();
    take_echo(probe.echo_size);
  }
  return true;
}

// A dropped probe is missed for as long as it would have been among the recent sizes.
void PathMeter::excuse_drops() {
  excused_until_ = round_ + kSizeWindow + kRoundsPerLargeProbe;
}

void PathMeter::count_gap(std::uint64_t lost) {
  gaps_.push_front(static_cast<std::uint8_t>(std::min(lost, kSilentRounds)));
  if (gaps_.size() > kRecoveryRounds) gaps_.pop_back();
  const auto gaps_in = [&](std::size_t newest) {
    const auto end = gaps_.begin() + static_cast<std::ptrdiff_t>(std::min(newest, gaps_.size()));
    return std::count_if(gaps_.begin(), end, [](std::uint8_t gap) { return gap != 0; });
  };
  const std::size_t missing = std::accumulate(gaps_.begin(), gaps_.end(), std::size_t{0});
  own_.loss = static_cast<std::uint8_t>(100 * missing / (missing + gaps_.size()));
  own_.lossy = own_.lossy ? missing != 0 : gaps_in(kLossWindow) >= kLossyGaps;
  own_.losing = gaps_in(kSilentRounds) != 0;
}

void PathMeter::time_echo() {
  const bool is_late = unconfirmed_rounds() >= kLateRounds && round_ >= excused_until_;
  late_echoes_ = is_late ? late_echoes_ + 1 : 0;
  own_.delaying = late_echoes_ >= kSilentRounds;
  if (own_.delaying) slow_until_ = round_ + kRecoveryRounds;
  own_.slow = round_ < slow_until_;
}

void PathMeter::take_echo(std::optional<std::uint32_t> size) {
  if (!size) return small_echoes_.clear();
  if (*size >= mtu_) {
    small_echoes_.clear();
    if (++full_echoes_ >= kRecoveryRounds) own_.size_limit.reset();
    return;
  }
  small_echoes_.push_back(*size);
  if (small_echoes_.size() > kSizeWindow) small_echoes_.pop_front();
  if (small_echoes_.size() < kSizeWindow) return;
  own_.size_limit = std::ranges::max(small_echoes_);
  full_echoes_ = 0;
}

bool PathMeter::responds() const {
  return responded_in_ && round_ - *responded_in_ < kSilentRounds;
}

bool PathMeter::is_silent() const {
  return unconfirmed_rounds() > kOverdueRounds;
}

bool PathMeter::is_steady() const {
  return round_ - delayed_in_ >= kSilentRounds && unconfirmed_rounds() < kOverdueRounds &&
         !quality().losing;
}

PathResult PathMeter::quality() const {
  PathQuality worst{std::max(own_.loss, theirs_.loss), own_.lossy || theirs_.lossy,
                    own_.losing || theirs_.losing, own_.size_limit};
  if (theirs_.size_limit) {
    worst.size_limit = std::min(*theirs_.size_limit, own_.size_limit.value_or(UINT32_MAX));
  }
  return {worst, own_.slow, own_.delaying};
}

}  // namespace clusterd::corosync
