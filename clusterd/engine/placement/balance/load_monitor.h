// LoadMonitor smooths the load samples of this node, shares the result in messages that are not
// logged, and keeps the last such message of every node.
//
// Each value is the median of the last kLoadSamples samples. A spike that covers fewer than half of
// them therefore has no effect at all, however high it is.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

inline constexpr std::size_t kLoadSamples = 15;

class LoadMonitor {
 public:
  // Shares the smoothed load, once most of the samples since the daemon's start are real ones.
  void on(StepContext& context, const LoadSampled& event);
  void on(StepContext& context, NodeId sender, const ShareLoad& message);
  // Adapts the interval of the samples to the configuration.
  void reconcile(StepContext& context);

  // The result is never null and never changes. It is copied at most once for each message.
  [[nodiscard]] std::shared_ptr<const LoadSamples> samples() const;

  CLUSTERD_FIELDS(s.interval_, s.previous_, s.count_, s.cpu_pressure_, s.memory_pressure_,
                  s.domains_, s.received_);

 private:
  struct Series {
    std::vector<std::uint32_t> values;  // the oldest first

    // The first value fills the whole series.
    void add(std::uint32_t value);
    [[nodiscard]] std::uint32_t median() const;

    CLUSTERD_FIELDS(s.values);
  };
  struct DomainSeries {
    Series cpu;
    Series memory;
    std::uint32_t absent = 0;  // the number of samples since the domain was last active here

    CLUSTERD_FIELDS(s.cpu, s.memory, s.absent);
  };

  void record_domains(const StepContext& context, const LoadSampled& event);
  [[nodiscard]] ShareLoad smoothed(const ClusterState& state) const;

  Duration interval_ = kLoadInterval;
  std::optional<LoadSampled> previous_;
  std::uint64_t count_ = 0;  // of the samples that had a predecessor
  Series cpu_pressure_;
  Series memory_pressure_;
  std::map<VmId, DomainSeries> domains_;
  LoadSamples received_;
  mutable std::shared_ptr<const LoadSamples> copy_;  // of received_; not part of a checkpoint
};

}  // namespace clusterd
