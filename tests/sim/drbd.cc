#include "tests/sim/drbd.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

namespace clusterd::sim {
namespace {
namespace drbd {

using enum MirrorDisk;

// A direction is positive if the first of two ends is the source, and 0 if nothing is copied.
constexpr int kByBitmap = 1;
constexpr int kFull = 2;
// UUID_NEW_BM_OFFSET, which each start of a resynchronization adds to the source's bitmap UUID.
constexpr std::uint64_t kSyncOffset = 1ULL << 48;

bool is_known_outdated(MirrorDisk disk) {
  return disk == inconsistent || disk == outdated;
}

bool is_in_history(const DrbdUuids& uuids, std::uint64_t uuid) {
  return std::ranges::count(uuids.history, uuid) != 0;
}

// Returns whether the bitmap counts from that generation. DRBD also assumes so if a
// resynchronization has begun since (rules 51 and 71), although its target may be a third copy.
bool has_bitmap_for(const DrbdUuids& uuids, std::uint64_t uuid) {
  return uuids.bitmap == uuid || (uuids.history[0] == uuid && uuids.bitmap == uuid + kSyncOffset);
}

// Returns the direction for two copies of one generation, or nullopt for a split brain.
std::optional<int> compare_roles(const DrbdEnd& a, const DrbdEnd& b) {
  const auto from = [](bool first) { return first ? kByBitmap : -kByBitmap; };
  const DrbdMetadata& ours = a.metadata();
  const DrbdMetadata& theirs = b.metadata();
  if ((ours.uuids.bitmap == 0) != (theirs.uuids.bitmap == 0)) return from(ours.uuids.bitmap != 0);
  if (!ours.crashed_primary && !theirs.crashed_primary) return 0;
  if (a.primary && b.primary) return std::nullopt;
  return from(a.primary || b.primary ? a.primary : ours.crashed_primary);
}

// Returns the direction, or nullopt if neither generation descends from the other.
std::optional<int> compare_generations(const DrbdEnd& a, const DrbdEnd& b) {
  const DrbdUuids& ours = a.metadata().uuids;
  const DrbdUuids& theirs = b.metadata().uuids;
  if (ours.current == DrbdUuids::kJustCreated) return ours.current == theirs.current ? 0 : -kFull;
  if (theirs.current == DrbdUuids::kJustCreated) return kFull;
  if (ours.current == theirs.current) return compare_roles(a, b);
  if (has_bitmap_for(theirs, ours.current)) return -kByBitmap;
  if (is_in_history(theirs, ours.current)) return -kFull;
  if (has_bitmap_for(ours, theirs.current)) return kByBitmap;
  if (is_in_history(ours, theirs.current)) return kFull;
  return std::nullopt;
}

// Returns the direction for two attached disks, or why DRBD refuses them. Records a split brain.
Result<int> negotiate(DrbdEnd& a, DrbdEnd& b, bool a_is_attaching) {
  const DrbdUuids& ours = a.metadata().uuids;
  const DrbdUuids& theirs = b.metadata().uuids;
  std::optional<int> direction = compare_generations(a, b);
  const bool same_parent = ours.bitmap != 0 && ours.bitmap == theirs.bitmap;
  const bool related = direction || same_parent || is_in_history(ours, theirs.history[0]) ||
                       is_in_history(ours, theirs.history[1]);
  if (related && (a.disk == inconsistent) != (b.disk == inconsistent)) {
    const bool full = direction ? std::abs(*direction) == kFull : !same_parent;
    direction = (full ? kFull : kByBitmap) * (b.disk == inconsistent ? 1 : -1);
  }
  if (related && !direction && a.discards != b.discards) {
    direction = b.discards ? kByBitmap : -kByBitmap;
  }
  if (!direction) {
    if (related) a.split_brain = b.split_brain = true;
    return Error{related ? "split brain" : kUnrelatedData};
  }
  if (*direction == 0) return 0;
  if ((*direction > 0 ? a : b).disk == inconsistent) return Error{"the source is inconsistent"};
  const DrbdEnd& target = *direction > 0 ? b : a;
  if (target.primary && target.disk >= consistent && !(a_is_attaching && &target == &a)) {
    return Error{"the target is primary"};
  }
  return *direction;
}

// Returns why the end refuses a connection before it compares generations, or nullptr.
const char* refusal(const DrbdEnd& end, const DrbdEnd& peer) {
  if (end.two_primaries != peer.two_primaries) return "the options differ";
  if (end.discards && peer.discards) return "both discard their data";
  if (end.primary && peer.primary && !end.two_primaries) return "both are primary";
  if (!peer.has_disk()) return end.has_disk() ? nullptr : "both are diskless";
  if (end.disk >= outdated && peer.volume->capacity < end.size) return "a disk is too small";
  if (end.primary && !end.has_disk() && end.exposed != peer.metadata().uuids.current) {
    return "the diskless primary has used another generation";
  }
  return nullptr;
}

// Must follow each change of state.
void apply_state(DrbdEnd& end) {
  const bool has_data = !end.primary || end.disk == up_to_date || end.peer_disk == up_to_date;
  if (std::exchange(end.had_data, has_data) && !has_data && end.fencing) {
    end.awaits_data = end.owes_disconnect = true;
  }
  if (!end.has_disk()) return;
  DrbdMetadata& metadata = end.metadata();
  metadata.disk = std::min(end.disk, consistent);
  metadata.peer_outdated = is_known_outdated(end.peer_disk);
  metadata.was_primary = end.primary || (end.peer_primary && end.peer_disk == diskless);
  metadata.size = end.size;
  if (end.link == MirrorLink::connected) metadata.crashed_primary = false;
  end.exposed = metadata.uuids.current;
}

void store(DrbdEnd& end, const DrbdWrite& write) {
  end.volume->content.at(write.block) = write.number;
  end.volume->altered.reset(write.block);
  if (end.metadata().was_primary) end.metadata().activity_log.set(write.block);
}

}  // namespace drbd
}  // namespace

using std::chrono::milliseconds;
using std::chrono::seconds;

void DrbdUuids::replace_bitmap(std::uint64_t uuid) {
  if (bitmap != 0) history = {bitmap, history[0]};
  bitmap = uuid;
}

DrbdBits differing_blocks(const DrbdVolume& a, const DrbdVolume& b) {
  DrbdBits differing = a.altered ^ b.altered;
  for (std::size_t block = 0; block < kDrbdBlocks; ++block) {
    if (a.content.at(block) != b.content.at(block)) differing.set(block);
  }
  return differing;
}

SimDrbd::SimDrbd(DrbdEnv& env, std::string name) : env_(env), name_(std::move(name)) {
  for (const auto& [id, host] : env.sim.world.hosts()) ends[id].id = id;
}

void SimDrbd::trace(const DrbdEnd& end, const std::string& what) {
  env_.sim.trace.log([&] { return name_of(end.id) + "      drbd " + name_ + ": " + what; });
}

// ---- state changes -----------------------------------------------------------------------------

void SimDrbd::begin_generation(DrbdEnd& end) {
  end.owes_generation = false;
  end.exposed = ++last_id_;
  if (!end.has_disk()) return;
  DrbdUuids& uuids = end.metadata().uuids;
  uuids.bitmap = std::exchange(uuids.current, end.exposed);
}

// A new generation begins when a primary can write data that the peer's disk does not receive.
void SimDrbd::set_peer_disk(DrbdEnd& end, MirrorDisk disk) {
  end.peer_disk = disk;
  const bool is_lost = disk <= MirrorDisk::diskless || !end.is_connected();
  if (is_lost && (end.primary || end.peer_primary) && end.disk == MirrorDisk::up_to_date &&
      end.metadata().uuids.bitmap == 0) {
    end.owes_generation = true;
    if (!end.is_suspended()) begin_generation(end);
  }
  drbd::apply_state(end);
}

// Saves the state of an end, and sends it to the peer if the connection works.
void SimDrbd::publish(DrbdEnd& end) {
  drbd::apply_state(end);
  if (!end.is_connected() || is_silent(end)) return;
  DrbdEnd& peer = ends.at(end.peer);
  if (peer.link == MirrorLink::sync_source && end.disk == MirrorDisk::up_to_date) {
    peer.metadata().uuids.replace_bitmap(0);
  }
  if (end.link == MirrorLink::connected) peer.link = MirrorLink::connected;
  peer.peer_primary = end.primary;
  set_peer_disk(peer, end.disk);
  if (!end.has_disk() && peer.disk == MirrorDisk::up_to_date) end.exposed = peer.exposed;
}

void SimDrbd::lose_connection(DrbdEnd& end, MirrorLink next) {
  const bool was_connected = end.is_connected();
  end.link = next;
  end.connection = 0;
  end.times_out.reset();
  end.peer_primary = false;
  end.next_attempt = env_.sim.queue.now() + between(env_.prng, milliseconds(100), seconds(3));
  if (next == MirrorLink::standalone) end.two_primaries = end.discards = false;
  if (!was_connected) return;
  const bool is_outdated = drbd::is_known_outdated(end.peer_disk);
  if (end.fencing && end.primary && !is_outdated && end.disk >= MirrorDisk::consistent) {
    end.awaits_fence = true;
    end.handler = DrbdDevice::Handler::waiting;
  }
  set_peer_disk(end, is_outdated ? end.peer_disk : MirrorDisk::unknown);
  continue_write(end);
}

bool SimDrbd::is_silent(const DrbdEnd& end) const {
  return end.is_connected() &&
         (ends.at(end.peer).connection != end.connection || !env_.reaches(end.id, end.peer));
}

void SimDrbd::advance() {
  for (auto& [id, end] : ends) {
    if (!end.up) continue;
    const SimHost& host = env_.sim.world.host(id);
    if (!host.powered || host.frozen) continue;
    if (std::exchange(end.owes_disconnect, false)) disconnect(end, true);
    if (end.is_connected()) {
      advance_connected(end);
    } else {
      advance_unconnected(end);
    }
    continue_write(end);
  }
}

// The handler exits some time after it has seen the permit, which may have been withdrawn by then.
void SimDrbd::advance_unconnected(DrbdEnd& end) {
  using enum DrbdDevice::Handler;
  if (end.handler == permitted) {
    set_peer_disk(end, MirrorDisk::outdated);
    release_writes(end);
  }
  if (end.handler == waiting && end.permit) end.handler = permitted;
  if (end.link != MirrorLink::connecting || env_.sim.queue.now() < end.next_attempt) return;
  DrbdEnd& peer = ends.at(end.peer);
  if (peer.owes_disconnect) return;
  if (peer.link == MirrorLink::connecting && peer.peer == end.id && env_.reaches(end.id, peer.id)) {
    shake_hands(end, peer);
  }
}

void SimDrbd::advance_connected(DrbdEnd& end) {
  const SimTime now = env_.sim.queue.now();
  if (is_silent(end)) {
    if (!end.times_out) end.times_out = now + between(env_.prng, seconds(2), seconds(6));
    // A reachable peer resets a connection that it has closed.
    if (now >= *end.times_out || env_.reaches(end.id, end.peer)) {
      lose_connection(end, MirrorLink::connecting);
    }
    return;
  }
  end.times_out.reset();
  DrbdEnd& peer = ends.at(end.peer);
  publish(peer);
  if (end.link == MirrorLink::connected || now < end.next_attempt) return;
  end.next_attempt = now + env_.resync_time / static_cast<std::int64_t>(kDrbdBlocks);
  if (end.link == MirrorLink::sync_source) copy_block(end, peer);
  if (end.link != MirrorLink::verifying || end.id > peer.id || end.write || peer.write) return;
  const std::size_t block = kDrbdBlocks - end.unverified;
  if (differing_blocks(*end.volume, *peer.volume).test(block)) {
    for (DrbdEnd* side : {&end, &peer}) side->metadata().out_of_sync.set(block);
  }
  peer.unverified = --end.unverified;
  end.verified = peer.verified = end.unverified == 0;
  if (end.verified) stop_verify(end);
}

// ---- connections -------------------------------------------------------------------------------

void SimDrbd::shake_hands(DrbdEnd& a, DrbdEnd& b) {
  const auto decide = [&]() -> Result<int> {
    for (const char* reason : {drbd::refusal(a, b), drbd::refusal(b, a)}) {
      if (reason != nullptr) return Error{reason};
    }
    if (!a.has_disk() || !b.has_disk()) return 0;
    return drbd::negotiate(a, b, false);
  };
  const Result<int> direction = decide();
  if (!direction.ok()) {
    trace(a, "refuses the connection: " + direction.error().message);
    for (DrbdEnd* end : {&a, &b}) lose_connection(*end, MirrorLink::standalone);
    return;
  }
  for (auto [end, peer] : {std::pair(&a, &b), std::pair(&b, &a)}) {
    if (direction.value() != 0 || !end->owes_generation || peer->disk != MirrorDisk::consistent) {
      continue;
    }
    // DRBD does not resend held writes to a peer that has rebooted. It completes them without the
    // handler, and drops a connection that the peer has already accepted.
    trace(*end, "completes its held writes, because its peer has rebooted");
    if (end->write && end->write->on_local_disk) complete_write(*end, nullptr);
    begin_generation(*end);
    if (end->has_disk()) end->released = end->metadata().uuids.current;
    peer->disk = MirrorDisk::up_to_date;
    for (DrbdEnd* side : {end, peer}) lose_connection(*side, MirrorLink::connecting);
    return;
  }
  a.connection = b.connection = ++last_id_;
  a.awaits_data = b.awaits_data = false;
  establish(a, b, direction.value());
}

void SimDrbd::establish(DrbdEnd& a, DrbdEnd& b, int direction) {
  if (a.has_disk() && b.has_disk()) a.size = std::min(a.volume->capacity, b.volume->capacity);
  a.size = b.size = a.has_disk() ? a.size : b.size;
  for (DrbdEnd* end : {&a, &b}) {
    end->link = MirrorLink::connected;
    end->awaits_fence = end->owes_generation = end->discards = false;
    end->handler = DrbdDevice::Handler::none;
    if (end->disk >= MirrorDisk::outdated) end->disk = MirrorDisk::up_to_date;
  }
  if (direction > 0) begin_resync(a, b, direction == drbd::kFull);
  if (direction < 0) begin_resync(b, a, direction == -drbd::kFull);
  for (DrbdEnd* end : {&a, &b}) publish(*end);
  for (DrbdEnd* end : {&a, &b}) continue_write(*end);
}

void SimDrbd::begin_resync(DrbdEnd& source, DrbdEnd& target, bool full) {
  DrbdMetadata& from = source.metadata();
  DrbdMetadata& to = target.metadata();
  if (full) from.out_of_sync.set();
  to.out_of_sync = from.out_of_sync |= to.out_of_sync;
  const std::uint64_t previous = from.uuids.bitmap;
  from.uuids.replace_bitmap(previous > DrbdUuids::kJustCreated ? previous + drbd::kSyncOffset
                                                               : ++last_id_);
  to.uuids.current = from.uuids.bitmap;
  to.uuids.bitmap = 0;
  source.link = MirrorLink::sync_source;
  target.link = MirrorLink::sync_target;
  target.disk = MirrorDisk::inconsistent;
  copied = 0;
}

// The target finishes first. The source usually learns that at once, but the link may fail first.
void SimDrbd::copy_block(DrbdEnd& source, DrbdEnd& target) {
  for (std::size_t block = 0; block < kDrbdBlocks; ++block) {
    if (!source.metadata().out_of_sync.test(block)) continue;
    target.volume->content.at(block) = source.volume->content.at(block);
    target.volume->altered[block] = source.volume->altered[block];
    for (DrbdEnd* end : {&source, &target}) end->metadata().out_of_sync.reset(block);
    ++copied;
    return;
  }
  target.metadata().uuids = source.metadata().uuids;
  target.metadata().uuids.replace_bitmap(0);
  target.disk = MirrorDisk::up_to_date;
  target.link = MirrorLink::connected;
  drbd::apply_state(target);
  if (env_.prng.chance(800)) publish(target);
}

// ---- commands ----------------------------------------------------------------------------------

Status SimDrbd::attach(DrbdEnd& end, bool marks_every_block) {
  if (end.has_disk()) return ok_status();
  if (!end.volume || end.volume->failed || !end.volume->metadata) return Error{"no metadata"};
  DrbdMetadata& metadata = end.metadata();
  if (marks_every_block) metadata.out_of_sync.set();
  if (end.volume->capacity < end.size) return Error{"the disk is too small"};
  if (end.peer_disk != MirrorDisk::up_to_date && (end.primary || end.peer_primary) &&
      end.exposed != 0 && end.exposed != metadata.uuids.current) {
    return Error{"the disk has another generation than the device"};
  }
  if (metadata.was_primary) {
    if (!end.primary || !end.awaits_data) metadata.crashed_primary = true;
    metadata.out_of_sync |= std::exchange(metadata.activity_log, {});
  }
  end.disk = metadata.disk;
  if (end.is_connected()) {
    DrbdEnd& peer = ends.at(end.peer);
    const Result<int> direction =
        peer.has_disk() ? drbd::negotiate(end, peer, true) : Error{"the peer has no disk"};
    if (!direction.ok()) {
      end.disk = MirrorDisk::diskless;
      return direction.error();
    }
    if (direction.value() >= 0 && end.disk != MirrorDisk::inconsistent) end.awaits_data = false;
    establish(end, peer, direction.value());
    return ok_status();
  }
  end.size = metadata.size != 0 ? metadata.size : end.volume->capacity;
  if (metadata.peer_outdated) end.peer_disk = MirrorDisk::outdated;
  if (end.disk == MirrorDisk::consistent &&
      (end.peer_disk == MirrorDisk::outdated || !end.fencing)) {
    end.disk = MirrorDisk::up_to_date;
    end.awaits_data = false;
  }
  publish(end);
  return ok_status();
}

void SimDrbd::detach(DrbdEnd& end) {
  end.disk = MirrorDisk::diskless;
  end.link = std::min(end.link, MirrorLink::connected);
  publish(end);
}

Status SimDrbd::connect(DrbdEnd& end, bool discards) {
  if (discards && end.primary) return Error{"a primary cannot discard its data"};
  end.split_brain = false;
  if (end.link != MirrorLink::standalone) return ok_status();
  end.link = MirrorLink::connecting;
  end.discards = discards;
  return ok_status();
}

void SimDrbd::disconnect(DrbdEnd& end, bool force) {
  if (!force && end.is_connected()) {
    if (end.primary && end.peer_primary) return;
    DrbdEnd& primary = end.primary ? end : ends.at(end.peer);
    DrbdEnd& secondary = ends.at(primary.peer);
    if (primary.primary && primary.disk != MirrorDisk::up_to_date) return;
    if (primary.primary && primary.fencing) {
      secondary.disk = std::min(secondary.disk, MirrorDisk::outdated);
      primary.peer_disk = MirrorDisk::outdated;
    }
    lose_connection(ends.at(end.peer), MirrorLink::connecting);
  }
  lose_connection(end, MirrorLink::standalone);
}

Status SimDrbd::promote(DrbdEnd& end, bool force) {
  if (end.primary) return ok_status();
  if (end.is_connected()) publish(ends.at(end.peer));
  if (end.peer_primary && !(end.two_primaries && ends.at(end.peer).two_primaries)) {
    return Error{"two primaries are not allowed"};
  }
  const bool lacks_data = readable(end) == nullptr;
  const bool forced = lacks_data && force && end.has_disk();
  if (lacks_data && !forced && end.disk != MirrorDisk::consistent) {
    return Error{"no disk is up to date"};
  }
  if (end.fencing && end.peer_disk == MirrorDisk::unknown) {
    if (!end.permit && !force) return Error{"the fence-peer handler has failed"};
    end.peer_disk = MirrorDisk::outdated;
    release_writes(end);
  }
  if (lacks_data) end.disk = MirrorDisk::up_to_date;
  end.primary = true;
  if (forced) begin_generation(end);
  set_peer_disk(end, end.peer_disk);
  if (forced && end.is_connected() && end.peer_disk == MirrorDisk::inconsistent) {
    begin_resync(end, ends.at(end.peer), true);
  }
  publish(end);
  return ok_status();
}

void SimDrbd::demote(DrbdEnd& end) {
  end.primary = false;
  if (end.handler == DrbdDevice::Handler::waiting) end.handler = DrbdDevice::Handler::none;
  publish(end);
}

void SimDrbd::down(DrbdEnd& end) {
  demote(end);
  disconnect(end, true);
  static_cast<DrbdDevice&>(end) = {};
}

Status SimDrbd::allow_two_primaries(DrbdEnd& end, bool allow) {
  if (end.two_primaries == allow) return ok_status();
  if (end.link == MirrorLink::standalone) return Error{"there is no connection"};
  if (!allow && end.primary && end.peer_primary) return Error{"both are primary"};
  end.two_primaries = allow;
  if (end.is_connected()) ends.at(end.peer).two_primaries = allow;
  return ok_status();
}

Status SimDrbd::resize(DrbdEnd& end) {
  if (end.link != MirrorLink::connected || !end.has_disk() || !ends.at(end.peer).has_disk()) {
    return Error{"the disks are not connected and idle"};
  }
  if (!end.primary && !end.peer_primary) return Error{"there is no primary"};
  publish(end);
  establish(end, ends.at(end.peer), 0);
  return ok_status();
}

Status SimDrbd::verify(DrbdEnd& end) {
  if (end.link == MirrorLink::verifying) return ok_status();
  DrbdEnd& peer = ends.at(end.peer);
  for (const DrbdEnd* side : {&end, &peer}) {
    if (side->link != MirrorLink::connected || side->disk != MirrorDisk::up_to_date) {
      return Error{"the disks are not connected and up to date"};
    }
  }
  end.link = peer.link = MirrorLink::verifying;
  end.unverified = peer.unverified = kDrbdBlocks;
  end.verified = peer.verified = false;
  return ok_status();
}

void SimDrbd::stop_verify(DrbdEnd& end) {
  if (end.link != MirrorLink::verifying) return;
  end.link = MirrorLink::connected;
  publish(end);
}

void SimDrbd::resume_io(DrbdEnd& end) {
  if (end.owes_generation) begin_generation(end);
  end.awaits_data = false;
  release_writes(end);
}

void SimDrbd::release_writes(DrbdEnd& end) {
  if (std::exchange(end.owes_generation, false) && end.has_disk()) begin_generation(end);
  end.awaits_fence = false;
  end.handler = DrbdDevice::Handler::none;
  continue_write(end);
}

// ---- I/O ---------------------------------------------------------------------------------------

const DrbdVolume* SimDrbd::readable(const DrbdEnd& end) const {
  if (end.disk == MirrorDisk::up_to_date) return &*end.volume;
  if (!end.is_connected() || is_silent(end)) return nullptr;
  const DrbdEnd& peer = ends.at(end.peer);
  return peer.disk == MirrorDisk::up_to_date ? &*peer.volume : nullptr;
}

void SimDrbd::write(DrbdEnd& end, std::function<bool()> is_awaited) {
  if (end.write) return;
  end.write = {env_.prng.below(kDrbdWrittenBlocks), ++last_write_, std::move(is_awaited)};
  continue_write(end);
}

void SimDrbd::continue_write(DrbdEnd& end) {
  if (!end.write || end.is_suspended()) return;
  const bool has_data = readable(end) != nullptr;
  if (has_data && end.has_disk() && !std::exchange(end.write->on_local_disk, true)) {
    drbd::store(end, *end.write);
  }
  if (is_silent(end)) return;
  if (!end.is_connected()) return complete_write(end, nullptr);
  DrbdEnd& peer = ends.at(end.peer);
  // A change of state precedes the data on the connection.
  if (!end.has_disk()) publish(end);
  if (!peer.has_disk()) publish(peer);
  complete_write(end, has_data && peer.has_disk() ? &peer : nullptr);
}

// A write succeeds if it has reached one disk, even if that has been detached since.
void SimDrbd::complete_write(DrbdEnd& end, DrbdEnd* peer) {
  const DrbdWrite write = *std::exchange(end.write, std::nullopt);
  if (peer == nullptr && !write.on_local_disk) return;
  if (peer != nullptr) drbd::store(*peer, write);
  if (peer != nullptr && !end.has_disk()) peer->metadata().out_of_sync.set(write.block);
  if (peer == nullptr && end.has_disk()) end.metadata().out_of_sync.set(write.block);
  if (write.is_awaited()) acknowledged.at(write.block) = write.number;
}

bool SimDrbd::is_complete(const DrbdVolume& volume) const {
  return std::ranges::equal(volume.content, acknowledged, std::greater_equal());
}

}  // namespace clusterd::sim
