// Keeps the recordings of one host's daemons in memory, without a size limit. It starts a new
// segment after a random number of records, so that replay is tested from arbitrary points. It has
// its own generator, so recording does not change the run.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/assert.h"
#include "clusterd/base/prng.h"
#include "clusterd/ports/recording.h"

namespace clusterd::sim {

class SimRecording final : public Recording {
 public:
  explicit SimRecording(std::uint64_t seed) : prng_(seed) {}

  [[nodiscard]] State state() const override {
    return left_ == 0 ? State::segment_full : State::open;
  }
  void begin(std::string bytes) override {
    segments_.push_back(std::move(bytes));
    left_ = std::uint64_t{1} << prng_.below(10);
  }
  void append(std::string_view bytes) override {
    segments_.back() += bytes;
    if (left_ > 0) --left_;
  }
  // The recorder only stops at a size limit, and there is none.
  void stop(const std::string&) override { CLUSTERD_ASSERT(false); }

  [[nodiscard]] const std::vector<std::string>& segments() const { return segments_; }

 private:
  Prng prng_;
  std::vector<std::string> segments_;
  std::uint64_t left_ = 0;
};

}  // namespace clusterd::sim
