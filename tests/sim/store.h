// A simulated state directory. Unsynced data survives a daemon crash in the page cache, but may be
// lost in a power failure.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "clusterd/ports/event_sink.h"
#include "clusterd/ports/store.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimStore final : public Store {
 public:
  using Post = std::function<void(Event)>;

  // `on_sync` is called whenever the daemon asks for its state to become durable.
  SimStore(SimEnv& env, SimHost& host, std::function<void()> on_sync)
      : env_(env), host_(host), on_sync_(std::move(on_sync)) {}

  // Sends results to a new daemon. Results for the previous daemon are dropped.
  void connect(Post post) {
    post_ = std::move(post);
    ++session_;
    pending_sync_.reset();
  }

  [[nodiscard]] Result<StoredState> load() override;
  [[nodiscard]] Status try_write(std::size_t bytes) override;
  [[nodiscard]] Status append(std::string_view record) override;
  void sync(LogIndex upto) override;
  [[nodiscard]] Status install(std::string_view snapshot, std::optional<LogIndex> upto) override;
  [[nodiscard]] Status compact(std::string snapshot,
                               const std::vector<std::string>& records) override;
  [[nodiscard]] Status move_aside(std::string_view state) override;

  // ---- faults ----
  void power_cut();  // keeps a random part of the unsynced tail
  // Frees the memory of the content, without disturbing the running daemon. The state is then lost.
  void discard();
  void wipe();                               // replaces the disk with an empty one
  void corrupt();                            // damages a checksum in the middle of the log
  void cut_acked_tail(std::size_t records);  // loses synced records; load() detects it
  // Adds a delay to each sync.
  void set_delay(SimTime extra) { extra_ = extra; }
  // Fills the disk, including the space that the daemon has reserved.
  void set_full(bool full) { full_ = full; }
  void set_broken(bool broken) { broken_ = broken; }  // fsync fails

  [[nodiscard]] SimTime delay() const { return extra_; }
  [[nodiscard]] bool initialised() const { return initialised_; }
  [[nodiscard]] std::size_t records() const { return records_.size(); }
  [[nodiscard]] bool all_durable() const { return durable_ >= records_.size(); }

 private:
  SimEnv& env_;
  SimHost& host_;
  const std::function<void()> on_sync_;
  Post post_;
  std::uint64_t session_ = 0;
  std::uint64_t generation_ = 0;          // incremented by install() and wipe()
  std::optional<LogIndex> pending_sync_;  // the most recently requested sync
  bool initialised_ = false;
  bool damaged_ = false;
  bool full_ = false;
  bool broken_ = false;
  std::string snapshot_;
  std::vector<std::string> records_;
  std::size_t durable_ = 0;
  SimTime extra_{0};
};

}  // namespace clusterd::sim
