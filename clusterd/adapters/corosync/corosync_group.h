// CorosyncGroup: implements the Group port with Corosync.
//
// If Corosync exits, or CPG and the quorum service report different rings for five seconds (plus a
// quorum device's sync_timeout), the listener receives on_lost() once, and the group reconnects
// until it succeeds. Synchronous calls run on a worker, so the main loop never waits for Corosync.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/adapters/corosync/connection.h"
#include "clusterd/adapters/corosync/link_monitor.h"
#include "clusterd/adapters/corosync/qdevice_monitor.h"
#include "clusterd/adapters/corosync/stall_detector.h"
#include "clusterd/adapters/corosync/view_pairing.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::corosync {

class CorosyncGroup final : public Group {
 public:
  struct Options {
    std::string group = "clusterd";
    Duration disagreement_limit{5'000};
    Duration first_pause{200};  // between connection attempts; doubles up to longest_pause
    Duration longest_pause{5'000};
    Duration link_interval{200};                           // between polls of the knet links
    std::function<void(RingSnapshot)> on_statistics = {};  // see LinkMonitor
  };

  // `loop` and `listener` outlive the group. It starts connecting at once. The listener receives
  // on_view() when that succeeds, and on_lost() if the first attempt fails.
  CorosyncGroup(Loop& loop, GroupListener& listener, const Options& options);
  CorosyncGroup(Loop& loop, GroupListener& listener) : CorosyncGroup(loop, listener, Options{}) {}
  ~CorosyncGroup() override;
  CorosyncGroup(const CorosyncGroup&) = delete;
  CorosyncGroup& operator=(const CorosyncGroup&) = delete;

  // Returns `failed` if there is no view: before joining, after a loss, or while leaving.
  [[nodiscard]] SendStatus multicast(std::string_view bytes) override;
  // Leaves permanently. When the group confirms it, left() becomes true and the listener receives
  // on_lost(). A hung Corosync never confirms, so the caller needs a timeout.
  void leave() override;
  [[nodiscard]] bool left() const { return left_; }

  // Delivers a batch of waiting events without waiting for the loop. Returns true if none remain
  // and the listener's view is not outdated (ViewPairing::outdated).
  [[nodiscard]] bool poll();

 private:
  struct Calls;   // Corosync's callbacks
  struct Source;  // one of Corosync's sockets
  // The latest values of libquorum's two callbacks. They are complete when both have the same ring.
  struct QuorumStream {
    std::optional<RingId> nodelist_ring;
    FlatSet<NodeId> nodes;
    FlatSet<NodeId> joined;
    std::optional<RingId> quorum_ring;
    bool quorate = false;
  };

  void open();
  void opened(Result<std::shared_ptr<Connection>> result);
  void lose(const std::string& reason);
  void reopen_later();
  [[nodiscard]] bool drain(const Source& source, FdEvent event);
  [[nodiscard]] Status watch();
  void unwatch();
  void read_votes();
  void votes_read(const Result<VoteFacts>& result);
  void read_votes_in(Duration pause);
  void publish_quorum();
  void flush();
  void watch_agreement();
  void on_agreement_timeout();
  void writable_later();

  Loop& loop_;
  GroupListener& listener_;
  const Options options_;
  std::shared_ptr<Connection> connection_;  // null while disconnected
  std::optional<ViewPairing> pairing_;
  QuorumStream quorum_stream_;
  std::optional<VoteFacts> votes_;
  bool reading_votes_ = false;
  bool votes_stale_ = false;
  bool loss_reported_ = false;
  bool leaving_ = false;
  bool left_ = false;
  Duration disagreed_{0};
  std::uint64_t views_at_check_ = 0;
  Duration pause_;
  Duration send_pause_{0};
  Loop::TimerId reopen_timer_ = Loop::kNoTimer;
  Loop::TimerId agreement_timer_ = Loop::kNoTimer;
  Loop::TimerId send_timer_ = Loop::kNoTimer;
  Loop::TimerId votes_timer_ = Loop::kNoTimer;
  std::string problem_;  // the latest error since the last view, for the log
  // These have threads, and are last so that they are destroyed first.
  Worker worker_;
  LinkMonitor links_;
  StallDetector stalls_;
  QdeviceMonitor qdevice_;
};

}  // namespace clusterd::corosync
