// The messages with which the owner of a recovery plan sends deltas to the plan's receiving node.
//
// Each is the body of a POST to kDataPath, or of its response, in the encoding of base/serialize.h.
// The packed data of a part follows its request. Any request may be repeated.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/site/delta/delta.h"

namespace clusterd::site {

inline constexpr const char* kDataPath = "/v1/data";
inline constexpr std::size_t kMaxDataMessage = 10U << 20;  // bytes of a request or a reply
inline constexpr std::size_t kMaxResumeNote = 256;

// Asks only for the ReplicaStatus that every reply has.
struct QueryReplica {
  CLUSTERD_FIELDS();
};

// Asks for a page of hashes of a disk at ReplicaStatus::base. They are computed from what the disk
// and the deltas that it lacks really contain. The reply is `busy` meanwhile.
struct QueryHashes {
  std::string disk;  // as in DiskSizes
  HashRange range{};
  std::string id{};  // only a repetition has the same one, so no other request gets an old page

  CLUSTERD_FIELDS(s.disk, s.range, s.id);
  friend bool operator==(const QueryHashes&, const QueryHashes&) = default;
};

// Parts are applied in order, so one may overwrite another. Part 0 abandons an unfinished delta.
// A part that overtakes an earlier one of its delta waits for it briefly.
struct PutPart {
  DeltaManifest manifest;  // `point`, `base` and `disks` are the same in all parts of a delta
  std::uint32_t index = 0;
  DeltaPart part;
  // The next three describe the end of the delta. The reply `ok` to it confirms a durable point.
  bool last = false;
  Duration age{0};          // of the capture, by a monotonic clock, when this request is sent
  PackedFirmware firmware;  // a file that is absent has not changed since the base
  std::string resume;       // the sender's own note, which ReplicaStatus returns
  std::optional<ClusterTime> instant{};  // with `last`: the point has the disks of this NextInstant
  // The XML that the guest runs with; empty: that of the base. It counts in the first part, which
  // may add a disk, and in the last one.
  std::string domain{};

  CLUSTERD_FIELDS(s.manifest, s.index, s.part, s.last, s.age, s.firmware, s.resume, s.instant,
                  s.domain);
};

struct DataRequest {
  std::string plan;
  std::uint64_t generation = 0;
  VmId vm;
  std::variant<QueryReplica, QueryHashes, PutPart> action;

  CLUSTERD_FIELDS(s.plan, s.generation, s.vm, s.action);
};

enum class DataCode : std::uint8_t {
  ok,
  busy,           // the node is hashing, seeding or making room; repeat the request
  not_receiving,  // this is not the plan's receiving node; try the site's next address
  refused,        // the node accepts nothing for this generation, VM or disk at present
  wrong_base,     // begin again from ReplicaStatus::base
  wrong_part,     // continue with ReplicaStatus::next_part, or begin again if `upload` differs
  corrupt,        // the request is damaged or invalid
  journal_full,   // also the reply to QueryReplica, until the rejected part would fit
  failed,         // the storage has failed
};
constexpr DataCode enum_last(DataCode) {
  return DataCode::failed;
}

struct ReplicaStatus {
  // Names the replica's newest content. It is the newest confirmed point, or else a name that no
  // sender has used, in which case the sender compares hashes. It stays the same during an upload.
  std::string base;
  DiskSizes disks;              // at `base`; other disks, and blocks beyond these sizes, are zeros
  std::string upload;           // the point of the unfinished delta; empty if there is none
  std::uint32_t next_part = 0;  // can fall back by a few seconds if the receiving node restarts
  std::string resume;           // of the last part of `upload` that has arrived
  ReplicaCheck check{};         // of the newest point
  std::set<ClusterTime> instants{};  // these two are as in VmReplication
  std::set<DiskId> enlarged{};

  CLUSTERD_FIELDS(s.base, s.disks, s.upload, s.next_part, s.resume, s.check, s.instants,
                  s.enlarged);
};

// The next moment at which all VMs of the plan should get a recovery point (V9).
struct NextInstant {
  ClusterTime name;    // the time that those points get
  Duration due_in{0};  // when the reply is made, rounded down

  CLUSTERD_FIELDS(s.name, s.due_in);
};

struct DataReply {
  DataCode code = DataCode::ok;
  std::string message{};  // the cause, for people; the receiver of a reply must sanitize it
  ReplicaStatus status{};
  HashPage page{};                     // for QueryHashes
  std::optional<ClusterTime> clock{};  // the receiving node's wall clock when it replies
  std::optional<NextInstant> next_instant{};

  CLUSTERD_FIELDS(s.code, s.message, s.status, s.page, s.clock, s.next_instant);
};

// A request on the link is `head` and then `data`.
struct EncodedRequest {
  std::string head;
  PartData data{};
};
[[nodiscard]] EncodedRequest encode_without_copy(const DataRequest& request);
[[nodiscard]] std::string encode_data_request(const DataRequest& request);
// Validates everything but the packed data, which the result borrows from `bytes`.
[[nodiscard]] Result<DataRequest> decode_data_request(std::string_view bytes);
[[nodiscard]] std::string encode_data_reply(const DataReply& reply);
[[nodiscard]] Result<DataReply> decode_data_reply(std::string_view bytes);

// Decodes a request and also unpacks its data, which clusterd-receiver does so that the daemon gets
// only sound deltas. Returns the reply `corrupt`, or nullopt if the request is to be passed on.
[[nodiscard]] std::optional<std::string> screen_data_request(std::string_view bytes);

}  // namespace clusterd::site
