#include "clusterd/site/sender/delta_sender.h"

#include <fmt/core.h>

#include <algorithm>
#include <random>
#include <string_view>

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/limits.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::site {
namespace {

using SteadyClock = std::chrono::steady_clock;

// A stopped VM gets no bitmap. Its point is named BITMAP.sDISKS-IMAGES-RANDOM after one that it
// already has. DISKS has a digit for each disk, which is 0 if that disk lacks the bitmap, 2 if it
// is among SourceState::unstamped, and else 1. IMAGES is SourceState::images.
constexpr const char* kStoppedMark = ".s";
constexpr Duration kLongestHashTime{60'000};  // for one page of a comparison
constexpr Duration kFirstBusyPause{25};
constexpr Duration kLongestBusyPause{1000};
// A transfer that begins again this often is reported as failed, so that its cause is shown.
constexpr std::size_t kMaxRestarts = 3;
constexpr int kMaxInstantQueries = 2;  // the first one may have to open the connection

std::string random_name() {
  std::random_device random;
  const std::uint64_t high = random();
  return fmt::format("{:016x}", (high << 32) | random());
}

std::string bitmap_of_point(const std::string& point) {
  return point.substr(0, point.find(kStoppedMark));
}

// A disk without the bitmap may have been an overlay. If that is discarded, the bitmap of its
// backing file reappears, but lacks the overlay's writes, which the point has (D5).
// After a rollback of the storage, the bitmap itself can lack writes that the point has. The images
// must therefore be the same. Nothing shows that for a device, whose bitmap counts only for the
// sender of the point (`is_own`), and thus only until the VM starts.
bool bitmap_covers_disk(const std::string& point, std::size_t disk, const std::string& images,
                        bool is_own) {
  const std::size_t mark = point.find(kStoppedMark);
  if (mark == point.npos) return true;
  if (point.find("-" + images + "-", mark) == point.npos) return false;
  const std::size_t digit = mark + std::string_view(kStoppedMark).size() + disk;
  return digit < point.size() && (point[digit] == '1' || (point[digit] == '2' && is_own));
}

bool all_disks_have(const SourceState& state, const std::string& bitmap) {
  return std::all_of(state.bitmaps.begin(), state.bitmaps.end(),
                     [&](const auto& disk) { return disk.second.contains(bitmap); });
}

DiskPosition end_of(const DiskSizes& sizes) {
  return {static_cast<std::uint32_t>(sizes.size()), 0};
}

bool is_inside(const DiskSizes& sizes, const DiskPosition& position) {
  if (position.disk >= sizes.size()) return position == end_of(sizes);
  return position.offset % kDeltaBlock == 0 &&
         position.offset <= std::next(sizes.begin(), position.disk)->second;
}

BackupProgress progress_at(const DiskSizes& sizes, const DiskPosition& position) {
  BackupProgress progress{position.offset, 0};
  std::uint32_t number = 0;
  for (const auto& disk : sizes) {
    if (number++ < position.disk) progress.done += disk.second;
    progress.total += disk.second;
  }
  return progress;
}

// Returns the state of the check for a new delta with these disks.
ReplicaCheck continued_check(const ReplicaStatus& replica, const DiskSizes& sizes,
                             ClusterTime now) {
  ReplicaCheck check = replica.check.not_after(now);
  if (check.begun == ClusterTime{}) check.begun = now;
  if (sizes != replica.disks || check.next >= total_blocks(sizes)) check.next = 0;
  if (sizes.empty()) check.add_comparison(now);
  return check;
}

Error rejection(const DataReply& reply) {
  return Error{reply.message.empty() ? "it has rejected the request" : reply.message}.in(
      "the other site reports");
}

}  // namespace

Result<ClusterTime> DeltaSender::send() {
  has_read_ = false;
  waited_ = Duration(0);
  const auto begun = SteadyClock::now();
  std::set<std::string> unfinished;  // the points that this call has begun or continued
  while (unfinished.size() <= kMaxRestarts) {
    Round round;
    const auto ended = run_round(round);
    if (!ended) {
      replica_.reset();
      return ended.error();
    }
    if (ended.value()) {
      instants_.note_cycle(std::chrono::ceil<Duration>(SteadyClock::now() - begun) - waited_);
      disks_ = round.put.manifest.layout;
      return round.put.manifest.time;
    }
    unfinished.insert(round.put.manifest.point);
  }
  return Error{
      "the transfer had to begin again several times, because the record of changed "
      "blocks was lost. Check for repeated snapshots, and for writes to a backing file"};
}

std::optional<Duration> DeltaSender::check_due_in() const {
  return checker_.due_in(*replica_, wall_now());
}

Status DeltaSender::prepare_check(SteadyClock::time_point deadline) {
  const auto query = checker_.query(*replica_, wall_now(), random_name());
  if (!query || SteadyClock::now() >= deadline) return ok_status();
  auto reply = fetch_hashes(*query, deadline);
  if (!reply) return reply.error().in("cannot check the replica");
  if (reply.value().code == DataCode::ok) checker_.answer(std::move(reply).value());
  return ok_status();
}

void DeltaSender::require_final() {
  final_ = true;
  confirmed_.reset();
  reading_ = {};
}

Result<bool> DeltaSender::run_round(Round& round) {
  if (!replica_) {
    const auto reply = request([] { return QueryReplica{}; });
    if (!reply) return reply.error();
    replica_ = reply.value().status;
  }
  // A switchover must not wait for an instant.
  const bool takes_instant = instants_.is_near(SteadyClock::now()) && (!final_ || confirmed_);
  const auto due = takes_instant ? instant_cycle_time() : std::nullopt;
  if (const Status waited = due ? wait_until(*due) : ok_status(); !waited) return waited.error();
  round.preparing = SteadyClock::now();
  const auto instant = takes_instant ? take_instant() : std::optional<DueInstant>();
  if (!instant) return instant.error();
  round.instant = instant.value();
  const auto set_time = [&round] {
    round.begun = SteadyClock::now();
    round.put.manifest.time = wall_now();
  };
  set_time();
  const auto inspected = source_.inspect();
  if (!inspected) return inspected.error();
  const SourceState& state = inspected.value();
  DeltaManifest& manifest = round.put.manifest;
  manifest.base = replica_->base;
  manifest.disks = state.sizes;
  manifest.layout = state.layout;
  manifest.is_final = final_;
  round.stamp = state.stamp;
  manifest.check = continued_check(*replica_, state.sizes, manifest.time);
  round.slice = checker_.take(*replica_);
  if (state.sizes != replica_->disks) round.slice.reset();
  // An active VM needs a capture for a comparison and for an instant, which gives a new point.
  const bool captures = source_.active() && (round.slice || round.instant);
  if (is_current(state) && !captures) return renew_point(round);
  place_round(round, state);
  const auto order = plan_read(round, state);
  if (!order) return order.error();
  if (order.value().with_firmware) round.put.domain = state.domain;
  set_time();
  round.pauses = order.value().window.has_value();
  Spool spool(source_, order.value());
  const auto ended = upload(round, spool);
  if (spool.outcome()) has_read_ = true;
  return ended;
}

Status DeltaSender::end_read(Round& round, const Spool& spool) {
  if (!spool.outcome()) return spool.outcome().error();
  const block::PauseOutcome& pause = spool.outcome().value().pause;
  if (round.pauses) {
    instants_.note_pause(std::chrono::ceil<Duration>(pause.ready - round.preparing), pause.delay);
    waited_ += pause.waited;
    round.begun += pause.waited;
    round.put.manifest.time = round.put.manifest.time + pause.waited;
  }
  if (source_.active() && !(round.pauses && pause.covered)) round.instant.reset();
  return ok_status();
}

// A stopped VM needs no pause. It was stopped before the instant, and check_still_stopped() shows
// that it has stayed so until after it.
Result<std::optional<DueInstant>> DeltaSender::take_instant() {
  const auto now = SteadyClock::now;
  // The time that a small request takes bounds the pause.
  for (int query = 0; query < kMaxInstantQueries && instants_.is_near(now()); ++query) {
    const auto reply = request([] { return QueryReplica{}; });
    if (!reply) return reply.error();
    replica_ = reply.value().status;
    if (instants_.is_precise(now())) break;
  }
  const auto instant = instants_.take(now());
  if (!instant || source_.active()) return instant;
  if (const Status waited = wait_until(instant->window.latest); !waited) return waited.error();
  return instant;
}

Status DeltaSender::wait_until(SteadyClock::time_point time) {
  const auto wait = std::max(std::chrono::ceil<Duration>(time - SteadyClock::now()), Duration(0));
  waited_ += wait;
  return hooks_.pause(wait) ? ok_status() : Error{"the cycle was cancelled"};
}

// Reports that the newest point is still current, unless the slice of a stopped VM disproves that.
Result<bool> DeltaSender::renew_point(Round& round) {
  DeltaManifest& manifest = round.put.manifest;
  if (round.slice) {
    ReadOrder order;
    order.pack = {{}, end_of(manifest.disks), end_of(manifest.disks), round_limit_};
    for (const auto& [id, size] : manifest.disks) order.pack.disks.push_back({id, size});
    order.pack.slice = std::move(round.slice);
    Spool spool(source_, std::move(order));
    const auto part = spool.outcome() ? spool.next() : spool.outcome().error();
    if (!part) return part.error();
    if (!part.value()) return Error{"clusterd-replicator has written no result"};
    // Nothing is repaired here, so the sweep stays before a difference.
    const SpooledPart& outcome = *part.value();
    manifest.check.add_slice(manifest.check.next + (outcome.differing == 0 ? outcome.checked : 0),
                             total_blocks(manifest.disks), outcome.differing, manifest.time);
  }
  if (const Status stopped = check_still_stopped(round); !stopped) return stopped.error();
  manifest.point = manifest.base;
  round.put.part = PartBuilder().take();
  round.put.last = true;
  if (const Status sent = put(round, round.put); !sent) return sent.error();
  return !must_compare();
}

// Repairing a stopped VM slice by slice would give points that mix two states of its disks.
bool DeltaSender::must_compare() const {
  return !source_.active() && replica_->check.is_urgent();
}

bool DeltaSender::is_current(const SourceState& state) const {
  return confirmed_ && confirmed_->point == replica_->base && confirmed_->stamp == state.stamp &&
         state.sizes == replica_->disks && !must_compare() &&
         (!source_.active() || state.sizes.empty() ||
          state.unchanged_since.contains(confirmed_->bitmap));
}

std::string DeltaSender::base_bitmap() const {
  return confirmed_ && confirmed_->point == replica_->base ? confirmed_->bitmap
                                                           : bitmap_of_point(replica_->base);
}

std::optional<DeltaSender::Bookmark> DeltaSender::usable_bookmark(const SourceState& state) const {
  auto found = replica_->upload.empty() ? std::nullopt : from_bytes<Bookmark>(replica_->resume);
  if (!found || found->sizes != digest_of(to_bytes(state.sizes)).value ||
      !is_inside(state.sizes, found->next) || !found->check.is_valid()) {
    return std::nullopt;
  }
  const bool usable = source_.active()
                          ? all_disks_have(state, found->pass) &&
                                (found->previous.empty() || found->next == end_of(state.sizes) ||
                                 all_disks_have(state, found->previous))
                          : found->previous.empty() && found->pass == reading_.first;
  return usable ? found : std::nullopt;
}

// The new end of a grown device need not be zeros, and no bitmap has recorded its content.
bool DeltaSender::is_tracked(const SourceState& state, const std::string& id) const {
  const auto known = replica_->disks.find(id);
  const auto number = static_cast<std::size_t>(std::distance(replica_->disks.begin(), known));
  return known != replica_->disks.end() && known->second == state.sizes.at(id) &&
         state.bitmaps.at(id).contains(base_bitmap()) &&
         bitmap_covers_disk(replica_->base, number, state.images, stopped_point_ == replica_->base);
}

// Continues the unfinished delta if that is possible, and else begins a new one.
void DeltaSender::place_round(Round& round, const SourceState& state) {
  if (reading_.first.empty() || reading_.second != state.stamp) {
    // Another sender can continue the reading if the stamp proves that the disks are the same.
    const bool is_shared = state.stamp_covers_disks && !final_;
    reading_ = {is_shared ? fmt::format("{:016x}", digest_of(state.stamp).value) : random_name(),
                state.stamp};
  }
  std::string& point = round.put.manifest.point;
  Bookmark& bookmark = round.bookmark;
  if (const auto found = usable_bookmark(state)) {
    point = replica_->upload;
    round.put.index = replica_->next_part;
    round.begins_pass = source_.active() && found->next == end_of(state.sizes);
    bookmark = *found;
    if (round.begins_pass) {
      bookmark.previous = std::exchange(bookmark.pass, random_name());
      bookmark.next = {};
    }
  } else {
    point = random_name();
    round.begins_pass = true;
    bookmark.pass = source_.active() ? point : reading_.first;
    bookmark.sizes = digest_of(to_bytes(state.sizes)).value;
    bookmark.check = round.put.manifest.check;
    bookmark.compares = must_compare() || std::ranges::none_of(state.sizes, [&](const auto& disk) {
                          return is_tracked(state, disk.first);
                        });
    // The bitmap stands only for the first point after the stop.
    const std::string bitmap = base_bitmap();
    std::string digits;
    for (const auto& [id, bitmaps] : state.bitmaps) {
      digits += !bitmaps.contains(bitmap) ? '0' : state.unstamped.contains(id) ? '2' : '1';
    }
    const bool is_held = digits.find_first_not_of('0') != digits.npos;
    if (!source_.active() && is_held && bitmap == replica_->base && !final_) {
      point = fmt::format("{}{}{}-{}-{}", bitmap, kStoppedMark, digits, state.images, point);
      stopped_point_ = point;
    }
  }
  bookmark.round = random_name();
}

Result<ReadOrder> DeltaSender::plan_read(Round& round, const SourceState& state) {
  Bookmark& bookmark = round.bookmark;
  const std::string base = base_bitmap();
  ReadOrder order;
  order.pack = {{}, bookmark.next, end_of(state.sizes), round_limit_};
  if (round.begins_pass && source_.active()) order.new_bitmap = bookmark.pass;
  // Only a round that begins a pass can become a point.
  if (round.begins_pass && source_.active() && round.instant) order.window = round.instant->window;
  // The bitmap that is named after a point is the one that a new sender finds.
  order.kept_bitmaps = {base, bitmap_of_point(replica_->base), round.put.manifest.point,
                        bookmark.previous, bookmark.pass};
  order.with_firmware =
      !confirmed_ || confirmed_->point != replica_->base || confirmed_->stamp != state.stamp;
  for (const auto& [id, size] : state.sizes) {
    PackedDisk& disk = order.pack.disks.emplace_back(PackedDisk{id, size});
    const bool tracked = !bookmark.compares && is_tracked(state, id);
    disk.bitmap = !bookmark.previous.empty() ? bookmark.previous : tracked ? base : "";
  }
  if (const Status added = add_hashes(order.pack); !added) return added.error();
  if (round.put.index == 0 && bookmark.compares) bookmark.check.add_comparison(hashed_since_);
  if (round.slice && source_.active() && !order.pack.disks.at(round.slice->disk).bitmap.empty()) {
    order.pack.slice = std::move(round.slice);
  }
  return order;
}

// Gives the disks without a bitmap the replica's hashes, and ends the round where those end.
Status DeltaSender::add_hashes(PackRequest& pack) {
  auto cached = std::exchange(hash_pages_, {});
  if (std::exchange(hashed_base_, replica_->base) != replica_->base) cached.clear();
  if (cached.empty()) hashed_since_ = wall_now();
  for (std::uint32_t number = pack.begin.disk; number < pack.disks.size(); ++number) {
    PackedDisk& disk = pack.disks[number];
    const HashRange range{number == pack.begin.disk ? pack.begin.offset / kDeltaBlock : 0,
                          block_count(disk.size), kLongestHashTime};
    if (!disk.bitmap.empty() || !replica_->disks.contains(disk.id) || range.first >= range.end) {
      continue;
    }
    HashPage& page = cached[disk.id];
    if (range.first < page.first || range.first >= page.end) {
      auto reply = fetch_hashes({disk.id, range, random_name()}, {});
      if (!reply) return reply.error();
      page = std::move(reply).value().page;
    }
    disk.replica = hash_pages_[disk.id] = std::move(page);
    if (disk.replica.end < range.end) {
      pack.end = {number, disk.replica.end * kDeltaBlock};
      break;
    }
  }
  return ok_status();
}

Result<DataReply> DeltaSender::fetch_hashes(const QueryHashes& query, const Deadline& deadline) {
  auto reply = request([&] { return query; }, deadline);
  if (!reply || reply.value().code == DataCode::busy) return reply;
  if (reply.value().status.base != replica_->base) return Error{"the replica has changed"};
  const HashPage& page = reply.value().page;
  if (page.first != query.range.first || page.end <= page.first || page.end > query.range.end) {
    return Error{"the other site has sent the hashes of other blocks"};
  }
  return reply;
}

Result<bool> DeltaSender::upload(Round& round, Spool& spool) {
  PutPart& part = round.put;
  const bool one_instant = round.begins_pass || !source_.active();
  const ReplicaCheck before = round.bookmark.check;
  const std::uint32_t first = part.index;
  std::deque<SentPart> sent;
  for (;; ++part.index) {
    if (const Status done = settle(round, sent, kPartsInFlight - 1); !done) return done.error();
    auto next = spool.next();
    if (!next) return next.error();
    // Only a read that has succeeded as a whole may end a pass.
    const bool ends_pass = next.value() && next.value()->next == end_of(part.manifest.disks);
    if (ends_pass || !next.value()) {
      if (const Status done = settle(round, sent, 0); !done) return done.error();
      if (const Status read = end_read(round, spool); !read) return read.error();
    }
    if (!next.value()) return false;
    round.bookmark.next = next.value()->next;
    if (const SpooledPart& spooled = *next.value(); spooled.checked + spooled.differing > 0) {
      round.bookmark.check = before;
      round.bookmark.check.add_slice(before.next + spooled.checked,
                                     total_blocks(part.manifest.disks), spooled.differing,
                                     part.manifest.time);
    }
    part.manifest.check = round.bookmark.check;
    part.part = std::move(std::move(next).value()->part);
    part.resume = to_bytes(round.bookmark);
    part.last = one_instant && ends_pass;
    if (part.last) {
      if (const Status stopped = check_still_stopped(round); !stopped) return stopped.error();
      part.firmware = spool.outcome().value().firmware;
    }
    // The first part shows whether the other site is ready, before further ones are spent on it.
    if (part.index != first && !ends_pass) {
      sent.push_back({part, round.bookmark.next, hooks_.begin_exchange(part)});
      continue;
    }
    if (const Status done = put(round, part); !done) return done.error();
    if (part.last) break;
    hooks_.progress(progress_at(part.manifest.disks, round.bookmark.next));
    if (ends_pass) return false;
  }
  const std::string& point = part.manifest.point;
  confirmed_ = {point, source_.active() ? round.bookmark.pass : bitmap_of_point(point),
                round.stamp};
  hash_pages_.clear();
  return true;
}

// A stopped VM is read without a lock. The stamp shows the writes of other programs to its files.
Status DeltaSender::check_still_stopped(const Round& round) {
  if (source_.active()) return ok_status();
  if (!hooks_.has_stayed_stopped()) return Error{"the cycle was cancelled"};
  const auto state = source_.inspect();
  if (!state) return state.error();
  if (state.value().stamp == round.stamp) return ok_status();
  return Error{"a disk of the stopped VM was written while it was read"};
}

Status DeltaSender::settle(const Round& round, std::deque<SentPart>& sent, std::size_t kept) {
  for (; !sent.empty(); sent.pop_front()) {
    SentPart& part = sent.front();
    if (sent.size() <= kept && part.reply.wait_for(Duration(0)) != std::future_status::ready) break;
    const auto reply = part.reply.get();
    // The part may have failed only because it was early. The ones behind it fail with it.
    const bool is_ok = reply && reply.value().code == DataCode::ok;
    if (!is_ok) kept = 0;
    Status done = is_ok ? note_stored(part.put, reply.value()) : put(round, part.put);
    if (!done) return done;
    hooks_.progress(progress_at(part.put.manifest.disks, part.next));
  }
  return ok_status();
}

Status DeltaSender::put(const Round& round, PutPart part) {
  if (part.last && round.instant) part.instant = round.instant->name;
  const auto reply = request([&] {
    part.age = std::chrono::ceil<Duration>(SteadyClock::now() - round.begun);
    // `age` lacks the time that this request takes, which a clock that runs ahead would hide.
    PutPart sent = part;
    if (const auto there = peer_clock_.earliest_at(round.begun)) {
      sent.manifest.time = std::min(sent.manifest.time, *there);
    }
    return sent;
  });
  return reply ? note_stored(part, reply.value()) : reply.error();
}

Status DeltaSender::note_stored(const PutPart& part, const DataReply& reply) {
  replica_ = reply.status;
  // A late request of an earlier sender may have taken the place of this part.
  const bool stored =
      part.last ? replica_->base == part.manifest.point
                : replica_->resume == part.resume && replica_->next_part == part.index + 1;
  return stored ? ok_status()
                : Error{"the other site has stored another part in place of this one"};
}

Result<DataReply> DeltaSender::request(const std::function<DataAction()>& make,
                                       const Deadline& deadline) {
  for (Duration pause = kFirstBusyPause;; pause = std::min(pause * 3 / 2, kLongestBusyPause)) {
    const auto asked = SteadyClock::now();
    auto reply = hooks_.exchange(make());
    if (reply && reply.value().next_instant) {
      instants_.observe(*reply.value().next_instant, asked, SteadyClock::now());
    }
    if (reply && reply.value().clock) {
      peer_clock_.observe(*reply.value().clock, asked, SteadyClock::now());
      const auto now = std::chrono::system_clock::now().time_since_epoch();
      const Duration ahead = Duration(reply.value().clock->ms) - std::chrono::ceil<Duration>(now);
      const auto waited = std::chrono::ceil<Duration>(SteadyClock::now() - asked);
      clock_difference_ =
          std::clamp(std::max(ahead, -ahead - waited), Duration(0), limits::kDuration);
    }
    if (!reply || reply.value().code == DataCode::ok) return reply;
    if (reply.value().code != DataCode::busy) return rejection(reply.value());
    if (deadline && SteadyClock::now() + pause >= *deadline) return reply;
    if (!deadline && pause == kLongestBusyPause) {
      hooks_.waiting("the other site is preparing the replica, hashing it or making room");
    }
    if (!hooks_.pause(pause)) return Error{"the cycle was cancelled"};
  }
}

}  // namespace clusterd::site
