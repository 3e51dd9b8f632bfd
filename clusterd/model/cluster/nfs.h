// The NFSv4 client owners of the nodes, and their release after a boot has died (protocol rule
// R43). State, log entries, events and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

inline constexpr std::uint32_t kNfsReleaseLevel = 4;
inline constexpr std::size_t kMaxNfsMounts = 16;  // of one node
inline constexpr std::size_t kMaxNfsText = 255;   // bytes of an owner, an address or a status

// Why no other node can release the locks that a host has on a server.
enum class NfsObstacle : std::uint8_t {
  none,
  usual_owner,  // the owner does not contain the kernel's boot id, or is not known
  version,      // NFSv4.0
  security,     // Kerberos, a machine keytab or TLS: the server would refuse AUTH_SYS over TCP
  transport,    // not TCP
};
constexpr NfsObstacle enum_last(NfsObstacle) {
  return NfsObstacle::transport;
}

// All NFSv4 mounts of a host that have one server and one minor version.
struct NfsMount {
  std::string server;  // IP:PORT or [IP]:PORT
  std::uint32_t minor_version = 0;
  std::string owner;  // exactly as the kernel sends it; empty if there is an obstacle
  // `usual_owner` only if no other applies, because a reboot can remove that one.
  NfsObstacle obstacle = NfsObstacle::none;

  CLUSTERD_FIELDS(s.server, s.minor_version, s.owner, s.obstacle);
  friend bool operator==(const NfsMount&, const NfsMount&) = default;
};

// Event and log entry: the sender's NFSv4 mounts. Every boot logs it, even without a mount.
struct ReportNfsClient {
  BootId kernel;  // the kernel's boot id, which a renewed boot does not have as its own (R21)
  std::vector<NfsMount> mounts;

  CLUSTERD_FIELDS(s.kernel, s.mounts);
  friend bool operator==(const ReportNfsClient&, const ReportNfsClient&) = default;
};

// Starts to watch the mounts of this host. Replaces an earlier request.
struct WatchNfsClient {
  bool usual_owner = false;  // no release can work, so the next boot must not get its own owner

  CLUSTERD_FIELDS(s.usual_owner);
};

// Makes the server discard the state of a dead boot. The reply is NfsOwnerReleased.
struct ReleaseNfsOwner {
  OpId death;  // the entry that confirmed the death
  NodeBoot dead;
  NfsMount mount;

  CLUSTERD_FIELDS(s.death, s.dead, s.mount);
  friend bool operator==(const ReleaseNfsOwner&, const ReleaseNfsOwner&) = default;
};

enum class NfsOutcome : std::uint8_t {
  released,  // CREATE_SESSION has succeeded
  refused,   // the server has replied with an error that a repetition would not change
  failed,    // anything else: no reply, a temporary error, or a fault of the helper
};
constexpr NfsOutcome enum_last(NfsOutcome) {
  return NfsOutcome::failed;
}

// Event and log entry: the result of ReleaseNfsOwner.
struct NfsOwnerReleased {
  ReleaseNfsOwner request;
  NfsOutcome outcome = NfsOutcome::failed;
  std::string status;  // such as NFS4ERR_CLID_INUSE; empty after a success

  CLUSTERD_FIELDS(s.request, s.outcome, s.status);
};

// The last ReportNfsClient of a boot that is not confirmed dead.
struct NfsClient {
  BootId boot;
  ReportNfsClient report;

  CLUSTERD_FIELDS(s.boot, s.report);
  friend bool operator==(const NfsClient&, const NfsClient&) = default;
};

// A release that has neither succeeded nor been refused.
struct NfsRelease {
  ReleaseNfsOwner request;
  ClusterTime since;
  bool has_failed = false;
  DisplayText status;  // of the first failure

  CLUSTERD_FIELDS(s.request, s.since, s.has_failed, s.status);
  friend bool operator==(const NfsRelease&, const NfsRelease&) = default;
};

// The last definite reply of a server.
struct NfsReply {
  bool refused = false;
  DisplayText status;
  NodeBoot dead;
  ClusterTime at;

  CLUSTERD_FIELDS(s.refused, s.status, s.dead, s.at);
  friend bool operator==(const NfsReply&, const NfsReply&) = default;
};

struct NfsState {
  std::map<NodeId, NfsClient> clients;
  std::vector<NfsRelease> releases;         // oldest first
  std::map<std::string, NfsReply> replies;  // by NfsMount::server

  CLUSTERD_FIELDS(s.clients, s.releases, s.replies);
  friend bool operator==(const NfsState&, const NfsState&) = default;
};

}  // namespace clusterd
