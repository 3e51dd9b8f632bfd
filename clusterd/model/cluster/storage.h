// Storage heartbeats (protocol rules R26 and R38): state, log entry, event and request.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The name of an automatic heartbeat file is this prefix and the id of the cluster.
inline constexpr std::string_view kAutomaticHeartbeat = ".clusterd-heartbeat-";
inline constexpr std::size_t kMaxSharedFileSystems = 64;  // each needs a thread on every node

// Returns whether this name of a storage is the mount point of a SharedFileSystem. Any other name
// is that of a BlockStorage, or is declared in `storage_heartbeats`.
[[nodiscard]] inline bool is_automatic_storage(std::string_view name) {
  return name.starts_with('/');
}

// A file system with disks of VMs, which at least two nodes have proven to share (R33).
struct SharedFileSystem {
  std::string directory;  // of one of those disks; it contains the heartbeat file
  FlatSet<NodeId> nodes;  // that have proven this during their last known boot

  CLUSTERD_FIELDS(s.directory, s.nodes);
  friend bool operator==(const SharedFileSystem&, const SharedFileSystem&) = default;
};

// An RBD pool or a declared `luns` storage in which VMs have disks (config/block_heartbeats.h).
struct BlockStorage {
  std::optional<Need> rbd;  // a disk in the pool, whose credentials the heartbeats use
  FlatSet<NodeId> nodes;    // that have found one of the disks during their last known boot

  CLUSTERD_FIELDS(s.rbd, s.nodes);
  friend bool operator==(const BlockStorage&, const BlockStorage&) = default;
};

// The cluster's view of a node, which determines what a heartbeat from that node means (R26).
enum class Presence : std::uint8_t {
  in_ring,  // a heartbeat is expected
  absent,   // a heartbeat shows that the node is isolated but alive
  dead,     // a heartbeat shows that the fencing confirmation was false
};
constexpr Presence enum_last(Presence) {
  return Presence::dead;
}

struct WatchedPeer {
  BootId boot;
  Presence presence = Presence::in_ring;

  CLUSTERD_FIELDS(s.boot, s.presence);
  friend bool operator==(const WatchedPeer&, const WatchedPeer&) = default;
};

// One node's report about one shared storage.
struct StorageStatus {
  bool lost = false;    // the node cannot use the storage, and starts no VM that requires it
  std::string problem;  // the error behind `lost` or the missing heartbeats; empty if none
  FlatMap<NodeId, WatchedPeer> alive;  // nodes outside the ring that write heartbeats
  FlatSet<NodeId> unseen;              // nodes in the ring whose heartbeats are missing

  CLUSTERD_FIELDS(s.lost, s.problem, s.alive, s.unseen);
  friend bool operator==(const StorageStatus&, const StorageStatus&) = default;
};

// When a node's heartbeats on one storage last began to work or to fail.
struct StorageChange {
  ClusterTime at;
  bool restored = false;  // the storage was lost until then

  CLUSTERD_FIELDS(s.at, s.restored);
  friend bool operator==(const StorageChange&, const StorageChange&) = default;
};

// Log entry with the status of all storages of the sender. Sent after every change.
struct ReportStorage {
  std::map<std::string, StorageStatus> storages;

  CLUSTERD_FIELDS(s.storages);
};

struct ObservedPeer {
  WatchedPeer peer;      // as given in ConfigureHeartbeat
  bool writing = false;  // its heartbeat advances

  CLUSTERD_FIELDS(s.peer, s.writing);
  friend bool operator==(const ObservedPeer&, const ObservedPeer&) = default;
};

// Event with the result of the HeartbeatTracker of one storage. Sent after every change.
struct StorageObserved {
  std::string storage;
  bool lost = false;                    // see StorageStatus
  std::string problem;                  // see StorageStatus
  FlatMap<NodeId, ObservedPeer> peers;  // omits peers for which there is no result yet

  CLUSTERD_FIELDS(s.storage, s.lost, s.problem, s.peers);
  friend bool operator==(const StorageObserved&, const StorageObserved&) = default;
};

struct WatchedStorage {
  std::string path;                     // a device or file, with the same path on all nodes
  FlatMap<NodeId, WatchedPeer> others;  // the other nodes that write heartbeats there
  std::optional<Need> rbd{};            // see BlockStorage; `path` then names an image

  CLUSTERD_FIELDS(s.path, s.others, s.rbd);
  friend bool operator==(const WatchedStorage&, const WatchedStorage&) = default;
};

// Starts writing this node's heartbeat on these storages and watching those of the other nodes.
// Writing continues while no daemon runs. Replaces the previous configuration.
struct ConfigureHeartbeat {
  ClusterId cluster;
  NodeBoot self;
  std::map<std::string, WatchedStorage> storages;  // by name

  CLUSTERD_FIELDS(s.cluster, s.self, s.storages);
  friend bool operator==(const ConfigureHeartbeat&, const ConfigureHeartbeat&) = default;
};

}  // namespace clusterd
