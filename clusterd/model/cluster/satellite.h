// Satellites (protocol rules R40 to R42): state, log entries, events and requests.
//
// A satellite runs the daemon without Corosync. It follows the log through one voter, its relay,
// which also multicasts its messages. It never votes, acknowledges, coordinates or fences.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/model/ids.h"

namespace clusterd {

enum class NodeKind : std::uint8_t { voter, satellite };
constexpr NodeKind enum_last(NodeKind) {
  return NodeKind::satellite;
}

// The first feature level that has satellites.
inline constexpr std::uint32_t kSatelliteLevel = 3;
// A satellite has at most as many addresses as Corosync has links.
inline constexpr std::size_t kMaxSatelliteAddresses = 8;

// A satellite is suspect if no voter has had a response from it for this long (R41).
inline constexpr Duration kSuspicionDelay{300};
// The voters probe at this interval, which can add to that delay.
inline constexpr Duration kSatelliteProbeInterval{100};
// It is lost after this time without a response. A host that stalls for 2 s is thus not fenced.
inline constexpr Duration kSatelliteTimeout{4000};

// Names one attachment by Position::chain at its entry. Unlike an index, that differs between two
// histories. It is zero for a new node that has never attached.
using AttachmentId = Digest;

// A satellite in the list that each voter keeps outside the cluster state (R42).
struct SatelliteListing {
  std::string name;
  std::vector<std::string> addresses;

  CLUSTERD_FIELDS(s.name, s.addresses);
  friend bool operator==(const SatelliteListing&, const SatelliteListing&) = default;
};
using SatelliteList = FlatMap<NodeId, SatelliteListing>;

// The latest attachment of a satellite. It is current while the satellite is in the view.
struct Attachment {
  AttachmentId id;
  LogIndex index;  // of its entry
  NodeId relay;
  Incarnation relay_incarnation;

  CLUSTERD_FIELDS(s.id, s.index, s.relay, s.relay_incarnation);
  friend bool operator==(const Attachment&, const Attachment&) = default;
};

// What the state records about a satellite, in addition to its NodeState.
struct SatelliteState {
  std::vector<std::string> addresses;
  Attachment attachment;
  std::uint32_t feature_level = kSatelliteLevel;  // of the daemon that attached last
  bool suspect = false;                           // no synced voter receives its responses
  bool may_be_booting = false;                    // it has not attached since the last cold start
  ClusterTime suspect_since{};                    // applies only while it is suspect

  CLUSTERD_FIELDS(s.addresses, s.attachment, s.feature_level, s.suspect, s.may_be_booting,
                  s.suspect_since);
  friend bool operator==(const SatelliteState&, const SatelliteState&) = default;
};

// Log entry with what one voter observes. A satellite that is in neither set has stopped responding
// less than kSatelliteTimeout ago.
struct ReportSatellites {
  FlatSet<NodeId> responding;
  FlatSet<NodeId> silent;
  // Each of `responding` has replied to a probe that was sent after this fence barrier (R17).
  OpId barrier;
  // The voter's list lacks these satellites of the state, or has another name or other addresses.
  FlatSet<NodeId> unlisted = {};

  CLUSTERD_FIELDS(s.responding, s.silent, s.barrier, s.unlisted);
  friend bool operator==(const ReportSatellites&, const ReportSatellites&) = default;
};

struct SatelliteTable {
  FlatMap<NodeId, SatelliteState> nodes;      // the other nodes are voters, or were removed
  FlatMap<NodeId, ReportSatellites> reports;  // by voter; they end with the Corosync membership
  OpId barrier;                               // the latest fence barrier
  // Removed satellites that have not become voters. Their declarations count for no majority.
  FlatSet<NodeId> removed = {};

  CLUSTERD_FIELDS(s.nodes, s.reports, s.barrier, s.removed);
  friend bool operator==(const SatelliteTable&, const SatelliteTable&) = default;
};

// Log entry with those satellites of the sender's list that the state lacks.
struct AddSatellites {
  SatelliteList satellites;

  CLUSTERD_FIELDS(s.satellites);
};

// Log entry that makes a satellite a member. Its sender becomes the relay.
struct AttachSatellite {
  NodeId node;
  MachineId machine;
  BootId boot;
  Incarnation incarnation;
  std::uint32_t feature_level = kSatelliteLevel;
  bool unwritable = false;
  // The attachment that the satellite knew as its latest. A delayed entry of an earlier boot names
  // an older one and is rejected, because it would confirm the running boot as dead (R16).
  AttachmentId previous;

  CLUSTERD_FIELDS(s.node, s.machine, s.boot, s.incarnation, s.feature_level, s.unwritable,
                  s.previous);
};

// Log entry that ends an attachment. The satellite remains the holder of its VMs.
struct DetachSatellite {
  NodeId node;
  AttachmentId attachment;

  CLUSTERD_FIELDS(s.node, s.attachment);
};

// In the header of a message that a relay multicasts: the satellite that has written it.
struct RelayedFrom {
  NodeId node;
  AttachmentId attachment;

  CLUSTERD_FIELDS(s.node, s.attachment);
  friend bool operator==(const RelayedFrom&, const RelayedFrom&) = default;
};

// ---- On a voter ----

// Event with this voter's list of satellites. It precedes the first domain listing of the daemon.
struct SatellitesListed {
  SatelliteList satellites;

  CLUSTERD_FIELDS(s.satellites);
};

// Replaces the targets of this voter's probes. The port replies with SatellitesProbed.
struct ProbeSatellites {
  FlatMap<NodeId, std::vector<std::string>> addresses;
  OpId barrier;

  CLUSTERD_FIELDS(s.addresses, s.barrier);
  friend bool operator==(const ProbeSatellites&, const ProbeSatellites&) = default;
};

// Event with the satellites that have responded within kSuspicionDelay, to a probe or on their
// link. The port names a barrier only when each of them has responded since it was requested.
struct SatellitesProbed {
  FlatSet<NodeId> responding;
  OpId barrier;

  CLUSTERD_FIELDS(s.responding, s.barrier);
  friend bool operator==(const SatellitesProbed&, const SatellitesProbed&) = default;
};

// Event with the satellites that have a link to this voter, whether or not they are attached yet.
struct SatellitesConnected {
  FlatSet<NodeId> satellites;

  CLUSTERD_FIELDS(s.satellites);
};

// ---- On a satellite ----

// Event that replaces the acknowledgements of the voters. The satellite has received every entry
// that the relay had applied when it sent this.
struct RelayProgress {
  AttachmentId attachment;
  // `applied` and `durable` are the least among the synced voters. The digest is the relay's.
  Ack voters;
  Instant requested_at;  // on the satellite's clock; the relay was quorate at a later time

  CLUSTERD_FIELDS(s.attachment, s.voters, s.requested_at);
};

// Event: this satellite has no relay, and so does not follow the log.
struct RelayLost {
  Notice reason;

  CLUSTERD_FIELDS(s.reason);
};

}  // namespace clusterd
