// Mirror: answers reading requests on another thread, from a copy of the replica.
//
// Whoever reads through it costs the main loop a copy (25 ms with 6,400 VMs) for a change that
// somebody asks about, and never more than a tenth of its time. An unwatched mirror costs nothing.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>

#include "clusterd/engine/controller.h"
#include "clusterd/model/control.h"
#include "clusterd/ports/archive.h"
#include "clusterd/ports/loop.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

class Mirror {
 public:
  struct Source {
    const ClusterState& state;
    LocalView local;
    ClusterTime now;
  };
  static constexpr Duration kPatience{2000};
  // `source` tells of the present moment; called on the loop. `patience`: how long the loop may
  // take to answer; after that what was last known is told, as such. `archive`: of answer().
  Mirror(Loop& loop, std::function<Source()> source, Duration patience = kPatience,
         std::shared_ptr<Archive> archive = nullptr);
  ~Mirror();
  Mirror(const Mirror&) = delete;
  Mirror& operator=(const Mirror&) = delete;

  // Answers requests of one moment, however many: precondition as of answer() in answers.h.
  using Ask = std::function<ControlReply(const ControlRequest& request)>;
  // The present moment, which counts until the next look. Of one thread, not the loop's. Blocks
  // until the loop has told it, or its patience ends.
  [[nodiscard]] Ask look();
  // Answers one request from the state as it is after this call began. Unlike look(), it returns
  // ReplyCode::unavailable instead of an older state if the loop does not respond in time.
  [[nodiscard]] ControlReply query(const ControlRequest& request);
  // The loop answers no more: who waits for it goes on at once. Any thread.
  void close();

 private:
  using Clock = std::chrono::steady_clock;
  struct Image {
    std::shared_ptr<const ClusterState> state;
    LocalView local;
    ClusterTime now;
    Clock::time_point at;
  };
  struct Shared;  // with the loop

  static void copy(Shared& shared);
  // False: the loop did not answer.
  [[nodiscard]] bool refresh();
  void adopt(Image fresh);
  [[nodiscard]] ControlReply answer_of(const ControlRequest& request, bool present);

  Loop& loop_;
  const Duration patience_;
  const std::shared_ptr<Archive> archive_;
  Clock::time_point asked_at_;
  std::shared_ptr<Shared> shared_;
  std::optional<Image> image_;
  ReserveWatch reserve_;
};

}  // namespace clusterd
