// Simulates one resource of DRBD 8.4 on all hosts, with protocol C, `fencing resource-and-stonith`,
// `on-io-error detach`, `on-no-data-accessible suspend-io` and no automatic recovery from a split
// brain. It shares only the names of DRBD's states with the engine. Source: the behaviour of
// drivers/block/drbd in Linux 6.1.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

inline constexpr std::size_t kDrbdBlocks = 16;
inline constexpr std::size_t kDrbdWrittenBlocks = 8;  // only a full resynchronization copies more
// Each write stores a higher number. A zeroed block has 0, and the data of a former owner is -1.
using DrbdContent = std::array<std::int64_t, kDrbdBlocks>;
using DrbdBits = std::bitset<kDrbdBlocks>;

// Why DRBD refuses two disks that have no generation in common.
inline constexpr const char* kUnrelatedData = "unrelated data";

// The generation UUIDs. 0 is an empty slot.
struct DrbdUuids {
  static constexpr std::uint64_t kJustCreated = 1;
  std::uint64_t current = kJustCreated;
  std::uint64_t bitmap = 0;  // the generation since which the bitmap records writes
  std::array<std::uint64_t, 2> history{};

  // Replaces `bitmap`, and moves its old value to the history.
  void replace_bitmap(std::uint64_t uuid);
};

struct DrbdMetadata {
  VolumeId id{};
  DrbdUuids uuids;
  MirrorDisk disk = MirrorDisk::inconsistent;  // at most `consistent`
  bool peer_outdated = false;
  bool was_primary = false;
  bool crashed_primary = false;
  DrbdBits out_of_sync;
  DrbdBits activity_log;
  std::uint64_t size = 0;  // the last size of the device
};

struct DrbdVolume {
  std::uint64_t capacity = 0;
  DrbdContent content{};
  DrbdBits altered{};  // by a defect of the disk, or by a writer outside the cluster
  std::optional<DrbdMetadata> metadata{};
  bool failed = false;
  bool hung = false;                 // for the daemon and local guests, but not for DRBD
  std::optional<SimTime> stamped{};  // by a daemon; nullopt if its host has no record of that
};

struct DrbdWrite {
  std::size_t block = 0;
  std::int64_t number = 0;
  std::function<bool()> is_awaited;  // whether its writer still exists
  bool on_local_disk = false;
};

// What a host loses with its power.
struct DrbdDevice {
  bool up = false;
  bool fencing = false;  // false for an adopted resource with its former settings
  NodeId peer;
  bool primary = false;
  bool peer_primary = false;
  MirrorDisk disk = MirrorDisk::diskless;
  MirrorDisk peer_disk = MirrorDisk::unknown;
  MirrorLink link = MirrorLink::standalone;
  bool awaits_fence = false;  // each of these two suspends all I/O
  bool awaits_data = false;
  bool had_data = true;          // false while it is primary and knows no disk that is up to date
  bool owes_disconnect = false;  // the handler pri-on-incon-degr has been called
  bool owes_generation = false;  // a new one begins when I/O resumes without the peer
  bool two_primaries = false;
  bool discards = false;
  std::uint64_t exposed = 0;   // the generation that its users have seen
  std::uint64_t released = 0;  // the generation that began because the peer had rebooted
  std::uint64_t size = 0;
  std::uint64_t connection = 0;      // equal on both ends of one connection
  std::optional<SimTime> times_out;  // set while the peer is silent
  SimTime next_attempt{0};           // to connect, or to copy or compare a block
  std::size_t unverified = 0;        // blocks
  bool verified = false;             // the last verification has reached the last block
  enum class Handler : std::uint8_t { none, waiting, permitted } handler = Handler::none;
  std::optional<DrbdWrite> write;  // that has not completed

  [[nodiscard]] bool is_connected() const { return link >= MirrorLink::connected; }
  [[nodiscard]] bool is_suspended() const { return awaits_fence || awaits_data; }
  [[nodiscard]] bool has_disk() const { return disk > MirrorDisk::diskless; }
};

struct DrbdEnd : DrbdDevice {
  NodeId id;
  std::optional<DrbdVolume> volume;
  bool permit = false;  // these two are the handlers' files on tmpfs
  bool split_brain = false;
  std::uint64_t released_in_earlier_boot = 0;  // known only to the simulated operator

  // Both require a volume with metadata.
  [[nodiscard]] DrbdMetadata& metadata() { return volume.value().metadata.value(); }
  [[nodiscard]] const DrbdMetadata& metadata() const { return volume.value().metadata.value(); }
};

// What all resources of a cluster share.
struct DrbdEnv {
  SimEnv& sim;
  Prng prng;  // all draws for mirrors use it, so that they do not change a run without mirrors
  std::function<bool(NodeId, NodeId)> reaches;
  SimTime resync_time{std::chrono::seconds(8)};  // for all blocks; also that of a verification
};

class SimDrbd {
 public:
  SimDrbd(DrbdEnv& env, std::string name);

  std::map<NodeId, DrbdEnd> ends;  // one for each host
  DrbdContent acknowledged{};      // the last write to each block that its writer saw succeed
  std::size_t copied = 0;          // blocks, by the last resynchronization
  std::uint64_t created = 0;       // how often metadata was created, which is the last VolumeId

  // Lets timeouts, handlers, connections and resynchronizations proceed.
  void advance();

  // ---- commands ----
  // Each succeeds if its result already holds, and fails without effect where DRBD does. Those that
  // involve the peer must wait until is_silent() is false.
  Status attach(DrbdEnd& end, bool marks_every_block = false);
  Status connect(DrbdEnd& end, bool discards);
  Status promote(DrbdEnd& end, bool force);
  Status allow_two_primaries(DrbdEnd& end, bool allow);
  Status resize(DrbdEnd& end);
  Status verify(DrbdEnd& end);
  void stop_verify(DrbdEnd& end);
  // Unless `force` is set, this outdates a secondary whose peer is primary.
  void disconnect(DrbdEnd& end, bool force);
  // Leaves the metadata unchanged, as the failure of a disk does.
  void detach(DrbdEnd& end);
  void resume_io(DrbdEnd& end);
  // These two require that the device is not open.
  void demote(DrbdEnd& end);
  void down(DrbdEnd& end);

  // ---- I/O ----
  // Returns whether the end has yet to detect that its connection does not work.
  [[nodiscard]] bool is_silent(const DrbdEnd& end) const;
  // Returns whether a new request would have to wait.
  [[nodiscard]] bool blocks(const DrbdEnd& end) const {
    return end.is_suspended() || is_silent(end);
  }
  // Returns the volume that serves the reads of an end, or nullptr if none does.
  [[nodiscard]] const DrbdVolume* readable(const DrbdEnd& end) const;
  // Begins a write on a primary, unless the previous one is still in progress.
  void write(DrbdEnd& end, std::function<bool()> is_awaited);
  // Returns whether the volume has every acknowledged write.
  [[nodiscard]] bool is_complete(const DrbdVolume& volume) const;

 private:
  void trace(const DrbdEnd& end, const std::string& what);
  void begin_generation(DrbdEnd& end);
  void release_writes(DrbdEnd& end);
  void set_peer_disk(DrbdEnd& end, MirrorDisk disk);
  void publish(DrbdEnd& end);
  void lose_connection(DrbdEnd& end, MirrorLink next);
  void advance_unconnected(DrbdEnd& end);
  void advance_connected(DrbdEnd& end);
  void shake_hands(DrbdEnd& a, DrbdEnd& b);
  void establish(DrbdEnd& a, DrbdEnd& b, int direction);
  void begin_resync(DrbdEnd& source, DrbdEnd& target, bool full);
  void copy_block(DrbdEnd& source, DrbdEnd& target);
  void continue_write(DrbdEnd& end);
  void complete_write(DrbdEnd& end, DrbdEnd* peer);

  DrbdEnv& env_;
  std::string name_;
  std::uint64_t last_id_ = DrbdUuids::kJustCreated;  // of a generation or a connection
  std::int64_t last_write_ = 0;
};

// Returns the blocks in which two volumes differ.
[[nodiscard]] DrbdBits differing_blocks(const DrbdVolume& a, const DrbdVolume& b);

}  // namespace clusterd::sim
