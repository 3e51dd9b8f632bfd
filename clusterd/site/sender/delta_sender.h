// DeltaSender brings the replica of one VM up to date (D2, D4, D5 and
// docs/design/sites.md#transfers).
//
// A capture never waits for the link. A *round* captures the VM, packs a bounded amount of data
// into a file, and uploads the parts as they appear there. A *pass* is the rounds that cover all
// disks once. Usually one round is a pass and a delta. If a pass of an active VM needs several
// rounds, its blocks have no common instant. Further passes then send what has changed since the
// previous pass began, until one fits into a single round.
//
// The other site stores where a transfer stands, so any node can continue it.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/sender/instant_schedule.h"
#include "clusterd/site/sender/peer_clock.h"
#include "clusterd/site/sender/replica_checker.h"
#include "clusterd/site/sender/vm_source.h"

namespace clusterd::site {

using DataAction = decltype(DataRequest::action);

// The sender's surroundings. The functions block.
struct SenderHooks {
  // Sends one request to the receiving node, and returns its reply, whatever its code.
  std::function<Result<DataReply>(const DataAction&)> exchange;
  std::function<bool(Duration)> pause;              // returns false if the cycle is to be abandoned
  std::function<void(BackupProgress)> progress;     // of a delta that has several parts
  std::function<void(const std::string&)> waiting;  // the receiving node has long been busy
  // Returns true once the cluster has confirmed that no node has begun to write the stopped VM.
  std::function<bool()> has_stayed_stopped;
  // Like `exchange`, but may return as soon as the request is sent, and be called again meanwhile.
  std::function<std::future<Result<DataReply>>(const DataAction&)> begin_exchange;
};

class DeltaSender {
 public:
  // A round packs about `round_limit` bytes. `source` must outlive the sender.
  DeltaSender(VmSource& source, SenderHooks hooks, std::uint64_t round_limit,
              CheckOptions check = {}, InstantSchedule instants = InstantSchedule())
      : source_(source),
        hooks_(std::move(hooks)),
        round_limit_(round_limit),
        checker_(check),
        instants_(instants) {}

  // Sends one delta, and returns the time of the point that the other site has confirmed. After a
  // failure, the next call continues where that site stands. If an instant of the plan is near,
  // the call waits for it.
  [[nodiscard]] Result<ClusterTime> send();
  // Returns when send() should be called for the next instant of the plan, if one is known.
  [[nodiscard]] std::optional<InstantSchedule::Time> instant_cycle_time() const {
    return instants_.cycle_time(std::chrono::steady_clock::now());
  }
  // These seven may be called after send() has succeeded.
  [[nodiscard]] const std::string& point() const { return replica_->base; }
  [[nodiscard]] const std::set<ClusterTime>& instants() const { return replica_->instants; }
  [[nodiscard]] const PointDisks& disks() const { return disks_; }
  [[nodiscard]] const std::set<DiskId>& enlarged() const { return replica_->enlarged; }
  [[nodiscard]] const ReplicaCheck& check() const { return replica_->check; }
  // Returns the time until a slice of the check is due, which may be negative; nullopt: never.
  [[nodiscard]] std::optional<Duration> check_due_in() const;
  // Fetches the hashes of the slice that is due, if any, for the next delta. Gives up at
  // `deadline`, which is no failure. After a failure, the next delta merely has no slice.
  [[nodiscard]] Status prepare_check(std::chrono::steady_clock::time_point deadline);
  // Makes the next delta a final one, for which a stopped VM is read again.
  void require_final();
  // Returns whether the last call of send() has read the disks.
  [[nodiscard]] bool has_read() const { return has_read_; }
  // Returns by how much the clock of the receiving node differed from this one at its last reply,
  // at least. The delay of the reply never adds to it.
  [[nodiscard]] Duration clock_difference() const { return clock_difference_; }

 private:
  using Deadline = std::optional<std::chrono::steady_clock::time_point>;
  // Where a transfer stands after a part. It is stored as PutPart::resume.
  struct Bookmark {
    std::string previous;  // the bitmap whose blocks this pass sends; empty in the first pass
    std::string pass;      // the bitmap that began with this pass, or the reading of a stopped VM
    DiskPosition next;
    std::uint64_t sizes = 0;  // the digest of the disks' sizes
    std::string round;        // is random
    bool compares = false;    // the first pass compares all disks
    ReplicaCheck check{};     // when the delta is complete

    CLUSTERD_FIELDS(s.previous, s.pass, s.next, s.sizes, s.round, s.compares, s.check);
  };
  struct Round {
    PutPart put;  // the first part, without its data
    Bookmark bookmark;
    bool begins_pass = false;
    bool pauses = false;  // the guest, for `instant`
    std::string stamp;
    std::chrono::steady_clock::time_point preparing;  // since when it has prepared for `instant`
    std::chrono::steady_clock::time_point begun;
    std::optional<CheckedSlice> slice;
    std::optional<DueInstant> instant;  // of which the round reads the disks
  };
  struct SentPart {
    PutPart put;
    DiskPosition next;
    std::future<Result<DataReply>> reply;
  };
  struct Confirmed {
    std::string point;
    std::string bitmap;  // has at least the changes since the point
    std::string stamp;
  };

  // These return whether the round has ended with a point.
  [[nodiscard]] Result<bool> run_round(Round& round);
  [[nodiscard]] Result<bool> upload(Round& round, Spool& spool);
  [[nodiscard]] Result<bool> renew_point(Round& round);

  [[nodiscard]] Result<std::optional<DueInstant>> take_instant();
  [[nodiscard]] Status wait_until(std::chrono::steady_clock::time_point time);
  [[nodiscard]] bool must_compare() const;
  [[nodiscard]] bool is_current(const SourceState& state) const;
  [[nodiscard]] std::string base_bitmap() const;
  [[nodiscard]] std::optional<Bookmark> usable_bookmark(const SourceState& state) const;
  [[nodiscard]] bool is_tracked(const SourceState& state, const std::string& id) const;
  void place_round(Round& round, const SourceState& state);
  [[nodiscard]] Result<ReadOrder> plan_read(Round& round, const SourceState& state);
  [[nodiscard]] Status add_hashes(PackRequest& request);
  // Returns the reply `busy` only after `deadline`.
  [[nodiscard]] Result<DataReply> fetch_hashes(const QueryHashes& query, const Deadline& deadline);
  // Waits for the end of the read, and completes the round with its outcome.
  [[nodiscard]] Status end_read(Round& round, const Spool& spool);
  [[nodiscard]] Status check_still_stopped(const Round& round);
  [[nodiscard]] Status put(const Round& round, PutPart part);
  // Takes the replies that have arrived, and waits until at most `kept` are outstanding.
  [[nodiscard]] Status settle(const Round& round, std::deque<SentPart>& sent, std::size_t kept);
  [[nodiscard]] Status note_stored(const PutPart& part, const DataReply& reply);
  // Repeats the request while the receiving node is busy, and fails unless the reply is `ok`, or
  // is still `busy` at `deadline`.
  [[nodiscard]] Result<DataReply> request(const std::function<DataAction()>& make,
                                          const Deadline& deadline = {});

  VmSource& source_;
  const SenderHooks hooks_;
  const std::uint64_t round_limit_;
  ReplicaChecker checker_;
  InstantSchedule instants_;
  Duration waited_{0};                    // for an instant, during this call of send()
  std::optional<ReplicaStatus> replica_;  // from the last reply; nullopt after a failure
  std::optional<Confirmed> confirmed_;
  PointDisks disks_;  // of the last point
  PeerClock peer_clock_;
  Duration clock_difference_{0};
  // Names the reading of a stopped VM whose files had the stamp `second`.
  std::pair<std::string, std::string> reading_;
  std::string stopped_point_;  // the last name that this sender has made from a bitmap's
  std::string hashed_base_;
  ClusterTime hashed_since_;                    // none of the pages is older
  std::map<std::string, HashPage> hash_pages_;  // the latest of each disk, at `hashed_base_`
  bool final_ = false;
  bool has_read_ = false;
};

}  // namespace clusterd::site
