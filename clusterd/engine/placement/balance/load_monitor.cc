#include "clusterd/engine/placement/balance/load_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/placement/balance/measured_load.h"

namespace clusterd {
namespace {

// A message expires, and a domain that has left is forgotten, after this many intervals.
constexpr std::uint32_t kFreshIntervals = 4;

// Returns `scale` times the fraction of `elapsed` by which a counter has grown, at most `limit`.
std::uint32_t rate_of(Duration grown, Duration elapsed, std::int64_t scale, std::int64_t limit) {
  constexpr Duration kMaxGrowth{1LL << 40};
  const std::int64_t rate = std::clamp(grown, Duration(0), kMaxGrowth) * scale / elapsed;
  return static_cast<std::uint32_t>(std::min(rate, limit));
}

// Returns the other node on which the VM still runs while its memory is copied, if there is one.
std::optional<NodeId> migration_source(const StepContext& context, const VmId& id) {
  const auto vm = context.state().vms.find(id);
  if (vm == context.state().vms.end()) return std::nullopt;
  const auto& operation = vm->second.operation;
  const bool arrives = operation && operation->kind == VmOpKind::migrate &&
                       operation->executor.node != context.self().node;
  return arrives ? std::optional(operation->executor.node) : std::nullopt;
}

}  // namespace

void LoadMonitor::Series::add(std::uint32_t value) {
  values.resize(kLoadSamples, value);
  values.erase(values.begin());
  values.push_back(value);
}

std::uint32_t LoadMonitor::Series::median() const {
  std::vector<std::uint32_t> sorted = values;
  const auto middle = sorted.begin() + kLoadSamples / 2;
  std::nth_element(sorted.begin(), middle, sorted.end());
  return *middle;
}

void LoadMonitor::on(StepContext& context, const LoadSampled& event) {
  if (previous_ && event.at <= previous_->at) return;
  const auto record = [&](Series& series, Duration LoadSampled::*stall) {
    if (!previous_) return series.add(0);
    series.add(rate_of(event.*stall - *previous_.*stall, event.at - previous_->at, kWholeShare,
                       kWholeShare));
  };
  record(cpu_pressure_, &LoadSampled::cpu_stall);
  record(memory_pressure_, &LoadSampled::memory_stall);
  record_domains(context, event);
  if (previous_) ++count_;
  previous_ = event;
  if (count_ > kLoadSamples / 2 && context.synced()) context.multicast(smoothed(context.state()));
}

void LoadMonitor::record_domains(const StepContext& context, const LoadSampled& event) {
  for (auto& [vm, series] : domains_) ++series.absent;
  for (const auto& [vm, counters] : event.domains) {
    DomainSeries& series = domains_[vm];
    const std::optional<NodeId> source = migration_source(context, vm);
    if (series.absent != 1 || source) {
      // A VM that has migrated brings its load along. Any other begins as idle, because its boot
      // is only a spike.
      const MeasuredUse first = shared_use(received_, vm, source, context.cluster_now())
                                    .value_or(MeasuredUse{0, counters.memory});
      series = {};
      series.cpu.add(first.cpu);
      series.memory.add(first.memory);
      continue;
    }
    series.absent = 0;
    const Duration used = counters.cpu - previous_->domains.at(vm).cpu;
    series.cpu.add(rate_of(used, event.at - previous_->at, 1000, UINT32_MAX));
    if (counters.memory != 0) series.memory.add(counters.memory);
  }
  std::erase_if(domains_, [](const auto& entry) { return entry.second.absent > kFreshIntervals; });
}

ShareLoad LoadMonitor::smoothed(const ClusterState& state) const {
  // The pressure falls without delay. After a VM has left, more VMs would otherwise follow it.
  const auto pressure = [](const Series& one) { return std::min(one.median(), one.values.back()); };
  ShareLoad message;
  message.pressure = {pressure(cpu_pressure_), pressure(memory_pressure_)};
  for (const auto& [vm, series] : domains_) {
    const MeasuredUse use{series.cpu.median(), series.memory.median()};
    if (state.vms.contains(vm)) {
      message.vms[vm] = use;
    } else if (series.absent == 0) {
      add_use(message.undeclared, use);
    }
  }
  return message;
}

void LoadMonitor::on(StepContext& context, NodeId sender, const ShareLoad& message) {
  const ClusterTime now = context.cluster_now();
  std::erase_if(received_, [&](const auto& entry) { return entry.second.expires <= now; });
  // The cluster time of a node that is still joining may be wrong.
  if (context.synced()) received_[sender] = {message, now + interval_ * kFreshIntervals};
  copy_.reset();
}

void LoadMonitor::reconcile(StepContext& context) {
  const Duration interval = load_interval(context.state());
  if (std::exchange(interval_, interval) != interval) context.emit(SetLoadInterval{interval});
}

std::shared_ptr<const LoadSamples> LoadMonitor::samples() const {
  if (!copy_) copy_ = std::make_shared<const LoadSamples>(received_);
  return copy_;
}

}  // namespace clusterd
