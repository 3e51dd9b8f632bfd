#include "clusterd/adapters/metrics/page.h"

#include <algorithm>
#include <set>
#include <string_view>
#include <utility>

#include "clusterd/adapters/metrics/families.h"

namespace clusterd {
namespace {

using prometheus::MetricFamily;
using prometheus::MetricType;
using Page = std::vector<MetricFamily>;

// As docs/api.md names them.
constexpr std::array<std::string_view, 10> kNodeStates = {
    "online",  "joining", "maintenance", "unmanaged", "lost",
    "fencing", "dead",    "condemned",   "left",      "unknown"};
constexpr std::array<std::string_view, 13> kVmStates = {
    "running",   "starting", "stopping", "migrating", "stopped",   "waiting", "paused",
    "preempted", "failed",   "unknown",  "stuck",     "duplicate", "held"};

double seconds(Duration d) { return static_cast<double>(d.count()) / 1000.0; }

MetricFamily gauge(const char* name, const char* help) {
  return family(name, help, MetricType::Gauge);
}

void add_node_states(Page& page, const MetricsSnapshot& now) {
  MetricFamily states =
      gauge("clusterd_node_state", "1 for the state that the node is in, 0 for every other.");
  std::size_t unmanaged = 0;
  for (const auto& node : now.nodes) {
    bool known = false;
    for (const std::string_view state : kNodeStates) {
      known = known || node.state == state;
      add_gauge(states, {{"node", node.name}, {"state", state}}, node.state == state ? 1 : 0);
    }
    if (!known) add_gauge(states, {{"node", node.name}, {"state", node.state}}, 1);
    if (node.state == "unmanaged") ++unmanaged;
  }
  page.push_back(std::move(states));
  page.push_back(single_gauge("clusterd_unmanaged_nodes",
                              "Hosts in the ring whose daemon does not run.",
                              static_cast<double>(unmanaged)));
}

void add_nodes(Page& page, const MetricsSnapshot& now) {
  const auto by_node = [&](const char* name, const char* help, auto value) {
    MetricFamily each = gauge(name, help);
    for (const auto& node : now.nodes) {
      add_gauge(each, {{"node", node.name}}, static_cast<double>(value(node)));
    }
    page.push_back(std::move(each));
  };
  using Node = MetricsSnapshot::Node;
  MetricFamily fenceable = gauge("clusterd_node_fenceable",
                                 "1 if the death of this declared host could be proven by itself.");
  for (const auto& node : now.nodes) {
    if (node.fenceable) add_gauge(fenceable, {{"node", node.name}}, *node.fenceable ? 1 : 0);
  }
  page.push_back(std::move(fenceable));
  by_node("clusterd_node_quarantined", "1 while it gets no new VMs, as it went too often.",
          [](const Node& node) { return node.quarantined; });
  by_node("clusterd_node_memory_bytes", "Memory that VMs may have there.",
          [](const Node& node) { return node.total.memory; });
  by_node("clusterd_node_memory_used_bytes", "Memory of the VMs there.",
          [](const Node& node) { return node.used.memory; });
  by_node("clusterd_node_vcpus", "Virtual processors that VMs may have there.",
          [](const Node& node) { return node.total.vcpus; });
  by_node("clusterd_node_vcpus_used", "Virtual processors of the VMs there.",
          [](const Node& node) { return node.used.vcpus; });
  MetricFamily armed = gauge("clusterd_watchdog_armed", "1 while the host's watchdog is armed.");
  for (const auto& node : now.nodes) {
    if (node.watchdog_armed) add_gauge(armed, {{"node", node.name}}, *node.watchdog_armed ? 1 : 0);
  }
  page.push_back(std::move(armed));
  MetricFamily working = gauge("clusterd_fence_device_working",
                               "1 if the device says on of the living host.");
  MetricFamily answers = gauge("clusterd_fence_device_answer_seconds",
                               "How long the device took to answer when it was last asked.");
  MetricFamily unreached =
      gauge("clusterd_fence_device_unreached_nodes",
            "Nodes that the device does not answer, though it answers others.");
  for (const auto& device : now.devices) {
    if (device.took == Duration(0)) continue;  // the host has just joined
    add_gauge(unreached, {{"node", device.node}, {"device", device.name}},
              static_cast<double>(device.unreached_by));
    add_gauge(working, {{"node", device.node}, {"device", device.name}}, device.working ? 1 : 0);
    add_gauge(answers, {{"node", device.node}, {"device", device.name}}, seconds(device.took));
  }
  page.push_back(std::move(working));
  page.push_back(std::move(answers));
  page.push_back(std::move(unreached));
  MetricFamily usable =
      gauge("clusterd_storage_usable", "1 if the node can use the shared storage, as it says.");
  for (const auto& storage : now.storages) {
    add_gauge(usable, {{"node", storage.node}, {"storage", storage.name}}, storage.usable ? 1 : 0);
  }
  page.push_back(std::move(usable));
}

void add_vm_states(Page& page, const MetricsSnapshot& now) {
  MetricFamily states = gauge("clusterd_vm_state", "The state that the VM is in; always 1.");
  MetricFamily health = gauge("clusterd_vm_health", "The health that the VM has; always 1.");
  MetricFamily places = gauge("clusterd_vm_node", "The node where the VM is; always 1.");
  MetricFamily counts = gauge("clusterd_vms", "VMs in each state.");
  std::map<std::string_view, std::size_t> by_state;
  for (const std::string_view state : kVmStates) by_state[state] = 0;
  for (MetricFamily* each : {&states, &health, &places}) each->metric.reserve(now.vms.size());
  for (const auto& vm : now.vms) {
    add_gauge(states, {{"vm", vm.name}, {"state", vm.state}}, 1);
    add_gauge(health, {{"vm", vm.name}, {"health", vm.health}}, 1);
    if (!vm.node.empty()) add_gauge(places, {{"vm", vm.name}, {"node", vm.node}}, 1);
    ++by_state[vm.state];
  }
  for (const auto& [state, count] : by_state) {
    add_gauge(counts, {{"state", state}}, static_cast<double>(count));
  }
  for (MetricFamily* each : {&states, &health, &places, &counts}) page.push_back(std::move(*each));
  MetricFamily blocked =
      gauge("clusterd_vm_start_blocked", "The error that keeps a VM from starting; always 1.");
  for (const auto& vm : now.vms) {
    if (!vm.start_blocked) continue;
    const std::string code(name_of(*vm.start_blocked));
    const std::string error_class(name_of(class_of(*vm.start_blocked)));
    add_gauge(blocked, {{"vm", vm.name}, {"code", code}, {"class", error_class}}, 1);
  }
  page.push_back(std::move(blocked));
  MetricFamily held = gauge("clusterd_vm_held", "The VM is held for an operator; always 1.");
  for (const auto& vm : now.vms) {
    if (vm.held) add_gauge(held, {{"vm", vm.name}, {"cause", code_of(*vm.held)}}, 1);
  }
  page.push_back(std::move(held));
}

void add_downtimes(Page& page, const MetricsSnapshot& now) {
  MetricFamily wanted =
      gauge("clusterd_rto_seconds", "How long a failover of the VM may take, as declared.");
  MetricFamily predicted = gauge("clusterd_rto_predicted_seconds",
                                 "How long the VM would be down if its host failed now.");
  MetricFamily measured = gauge("clusterd_rto_measured_seconds",
                                "How long the VM was down in its last failover, within a day.");
  for (const auto& vm : now.vms) {
    if (vm.rto) add_gauge(wanted, {{"vm", vm.name}}, seconds(*vm.rto));
    if (vm.predicted_failover) {
      add_gauge(predicted, {{"vm", vm.name}}, seconds(*vm.predicted_failover));
    }
    if (vm.measured_failover) {
      add_gauge(measured, {{"vm", vm.name}}, seconds(*vm.measured_failover));
    }
  }
  for (MetricFamily* each : {&wanted, &predicted, &measured}) page.push_back(std::move(*each));
}

void add_protection(Page& page, const MetricsSnapshot& now) {
  MetricFamily unprotected = gauge("clusterd_unprotected_vms",
                                   "VMs that run and that nobody would recover, by the reason.");
  for (const auto& [reason, count] : now.unprotected_vms) {
    add_gauge(unprotected, {{"reason", reason}}, static_cast<double>(count));
  }
  MetricFamily undeclared =
      gauge("clusterd_undeclared_vm", "A VM that runs and that nobody has declared; always 1.");
  for (const auto& vm : now.undeclared) {
    add_gauge(undeclared, {{"vm", vm.vm}, {"node", vm.node}}, 1);
  }
  MetricFamily coverage =
      gauge("clusterd_coverage_ratio", "Share of the VMs that run, by what is done for them.");
  for (const auto& [by, share] : now.coverage) add_gauge(coverage, {{"by", by}}, share);
  for (MetricFamily* each : {&unprotected, &undeclared, &coverage}) {
    page.push_back(std::move(*each));
  }
  if (!now.reserve) return;
  page.push_back(single_gauge("clusterd_reserve_required_failures",
                              "Host failures that the cluster has been told to bear.",
                              now.reserve->required));
  page.push_back(single_gauge("clusterd_reserve_tolerated_failures",
                              "Node failures that would be recovered now.",
                              now.reserve->tolerated));
  page.push_back(single_gauge("clusterd_reserve_capacity_failures",
                              "Node failures that would be recovered if only capacity counted.",
                              now.reserve->capacity_tolerated));
  MetricFamily limit =
      gauge("clusterd_reserve_limit", "What prevents the recovery of more failures; always 1.");
  const MetricsSnapshot::Reserve& reserve = *now.reserve;
  add_gauge(limit, {{"limit", reserve.limit}, {"cause", reserve.cause}, {"node", reserve.node}}, 1);
  page.push_back(std::move(limit));
}

void add_cluster(Page& page, const MetricsSnapshot& now) {
  const auto add = [&](const char* name, const char* help, double value) {
    page.push_back(single_gauge(name, help, value));
  };
  add("clusterd_quorate", "1 if this node is quorate.", now.quorate);
  add("clusterd_synced", "1 if this node follows the group's state; 0: what it shows is old.",
      now.synced);
  add("clusterd_armed", "0 while automatic action is suspended.", now.armed);
  add("clusterd_recording", "1 if what happens here is recorded for replay.", now.recording);
  add("clusterd_epoch", "Number of views that have been activated.",
      static_cast<double>(now.epoch));
  add("clusterd_alarms", "Alarms that stand now.", static_cast<double>(now.alarms));
  add("clusterd_failovers_under_way", "Failovers whose VMs do not all run again.",
      static_cast<double>(now.failovers_under_way));
  if (!now.last_failover) return;
  add("clusterd_last_failover_timestamp_seconds", "When the newest failover began.",
      static_cast<double>(now.last_failover->ms) / 1000.0);
}

void add_ring(Page& page, const RingSnapshot& ring) {
  if (ring.token == 0) return;  // Corosync has not told yet
  const auto add = [&](const char* name, const char* help, double value) {
    page.push_back(single_gauge(name, help, value));
  };
  add("clusterd_corosync_token_timeout_seconds", "How long Corosync waits for a lost token.",
      ring.token);
  add("clusterd_corosync_consensus_timeout_seconds",
      "... and then for the members to agree on a ring.", ring.consensus);
  add("clusterd_corosync_token_rotation_seconds", "Mean time between two tokens.", ring.rotation);
  add("clusterd_corosync_pause_seconds", "How long Corosync last got no processor here.",
      ring.pause);
  MetricFamily gatherings = family("clusterd_corosync_gatherings_total",
                                   "Times that the ring had to be formed anew.",
                                   MetricType::Counter);
  add_series(gatherings, {}).counter.value = static_cast<double>(ring.gatherings);
  MetricFamily up = gauge("clusterd_corosync_link_connected", "1 if the link to the node works.");
  MetricFamily latency =
      gauge("clusterd_corosync_link_latency_seconds", "Mean latency of the link to the node.");
  MetricFamily losses = family("clusterd_corosync_link_losses_total",
                               "Times that the link to the node went down.", MetricType::Counter);
  for (const auto& link : ring.links) {
    const std::string number = std::to_string(link.link);
    add_gauge(up, {{"node", link.node}, {"link", number}}, link.connected ? 1 : 0);
    add_gauge(latency, {{"node", link.node}, {"link", number}}, link.latency);
    add_series(losses, {{"node", link.node}, {"link", number}}).counter.value =
        static_cast<double>(link.losses);
  }
  for (MetricFamily* each : {&gatherings, &up, &latency, &losses}) {
    page.push_back(std::move(*each));
  }
}

struct CounterShown {
  const char* name;
  const char* help;
  std::vector<const char*> labels;
};

const CounterShown& shown_as(Count what) {
  static const std::array<CounterShown, static_cast<std::size_t>(enum_last(Count{})) + 1> kAll{{
      {"clusterd_fence_total", "Answers of fence devices to fence operations.",
       {"node", "device", "outcome"}},
      {"clusterd_vm_restarts_total", "Starts of a VM, by what made them necessary.",
       {"vm", "cause"}},
      {"clusterd_rejected_messages_total",
       "Messages of members and requests of local clients that were refused.",
       {"source", "reason"}},
      {"clusterd_libvirt_calls_total", "Calls of libvirt by this daemon.", {"call"}},
      {"clusterd_libvirt_errors_total", "Calls of libvirt that failed.", {"call"}},
      {"clusterd_guest_checks_total", "Checks of guests of this host that ended.", {"outcome"}},
      {"clusterd_log_messages_total", "Lines of this daemon's log.", {"level"}},
  }};
  return kAll.at(static_cast<std::size_t>(what));
}

}  // namespace

void MetricsPage::publish(MetricsSnapshot snapshot) {
  const std::lock_guard<std::mutex> lock(mutex_);
  snapshot_ = std::make_shared<MetricsSnapshot>(std::move(snapshot));
  std::set<std::string_view> nodes;
  std::set<std::string_view> vms;
  for (const auto& node : snapshot_->nodes) nodes.insert(node.name);
  for (const auto& vm : snapshot_->vms) vms.insert(vm.name);
  std::erase_if(counters_[Count::fence],
                [&](const auto& one) { return !nodes.contains(one.first[0]); });
  std::erase_if(counters_[Count::restart],
                [&](const auto& one) { return !vms.contains(one.first[0]); });
}

void MetricsPage::publish(RingSnapshot ring) {
  const std::lock_guard<std::mutex> lock(mutex_);
  ring_ = std::move(ring);
}

void MetricsPage::publish(std::map<std::string, std::size_t> queues) {
  const std::lock_guard<std::mutex> lock(mutex_);
  queues_ = std::move(queues);
}

void MetricsPage::count(Count what, std::vector<std::string> labels) {
  const bool of_the_cluster = what == Count::fence || what == Count::restart;
  const std::size_t limit = of_the_cluster ? kMaxSeries : kMaxReasons;
  const std::lock_guard<std::mutex> lock(mutex_);
  Counter& counter = counters_[what];
  if (counter.size() >= limit && !counter.contains(labels)) {
    std::fill(labels.begin(), labels.end(), "other");
  }
  ++counter[labels];
}

template <std::size_t N>
void MetricsPage::note(Histograms<N>& all, const std::array<double, N>& buckets,
                       const std::string& label, double value) {
  if (all.size() >= kMaxReasons && !all.contains(label)) return;
  Histogram<N>& histogram = all[label];
  const auto bucket = std::lower_bound(buckets.begin(), buckets.end(), value);
  if (bucket != buckets.end()) {
    ++histogram.counts.at(static_cast<std::size_t>(bucket - buckets.begin()));
  }
  ++histogram.count;
  histogram.sum += value;
}

void MetricsPage::observe_failover(const std::string& phase, double value) {
  const std::lock_guard<std::mutex> lock(mutex_);
  note(failovers_, kPhaseBuckets, phase, value);
}

void MetricsPage::observe(Timed what, const std::string& label, double value) {
  const std::lock_guard<std::mutex> lock(mutex_);
  note(times_[what], kWorkBuckets, label, value);
}

// `label` is nullptr for a histogram that has none.
template <std::size_t N>
MetricFamily MetricsPage::shown(const char* name, const char* help, const char* label,
                                const Histograms<N>& all, const std::array<double, N>& buckets) {
  MetricFamily result = family(name, help, MetricType::Histogram);
  for (const auto& [value, histogram] : all) {
    auto& out = (label == nullptr ? add_series(result, {}) : add_series(result, {{label, value}}))
                    .histogram;
    std::uint64_t cumulative = 0;
    for (std::size_t i = 0; i < N; ++i) {
      cumulative += histogram.counts.at(i);
      out.bucket.push_back({cumulative, buckets.at(i)});
    }
    out.sample_count = histogram.count;
    out.sample_sum = histogram.sum;
  }
  return result;
}

void MetricsPage::add_counters(Page& page) const {
  for (const auto& [what, counter] : counters_) {
    const CounterShown& as = shown_as(what);
    MetricFamily counts = family(as.name, as.help, MetricType::Counter);
    for (const auto& [values, count] : counter) {
      prometheus::ClientMetric& metric = add_series(counts, {});
      for (std::size_t i = 0; i < values.size(); ++i) {
        metric.label.push_back({as.labels.at(i), label_value(values[i])});
      }
      metric.counter.value = static_cast<double>(count);
    }
    page.push_back(std::move(counts));
  }
}

void MetricsPage::add_times(Page& page) const {
  struct Shown {
    Timed what;
    const char* name;
    const char* help;
    const char* label;
  };
  static constexpr std::array<Shown, static_cast<std::size_t>(enum_last(Timed{})) + 1> kAll{{
      {Timed::libvirt_call, "clusterd_libvirt_call_duration_seconds",
       "How long calls of libvirt took that came back.", "call"},
      {Timed::guest_check, "clusterd_guest_check_duration_seconds",
       "How long checks of guests took.", "check"},
      {Timed::store_sync, "clusterd_store_sync_duration_seconds",
       "How long the disk took to make the log durable.", nullptr},
      {Timed::turn, "clusterd_turn_duration_seconds",
       "How long the daemon worked at a time, planning included.", nullptr},
      {Timed::reserve_proof, "clusterd_reserve_proof_duration_seconds",
       "How long the proof of the reserve took.", nullptr},
      {Timed::heartbeat, "clusterd_storage_heartbeat_duration_seconds",
       "How long a heartbeat on shared storage took, reading those of the others included.",
       "storage"},
  }};
  for (const Shown& one : kAll) {
    const auto found = times_.find(one.what);
    if (found == times_.end()) continue;
    page.push_back(shown(one.name, one.help, one.label, found->second, kWorkBuckets));
  }
  page.push_back(shown("clusterd_failover_duration_seconds",
                       "When a failover reached its phases, counted from the new ring.", "phase",
                       failovers_, kPhaseBuckets));
}

Page MetricsPage::families() const {
  // The main loop takes this lock in every turn and any user can scrape in a loop, so the series of
  // the nodes and VMs are built without it.
  std::unique_lock<std::mutex> lock(mutex_);
  const auto snapshot = snapshot_;
  lock.unlock();
  Page page;
  page.push_back(gauge("clusterd_build_info", "The version that runs; always 1."));
  add_gauge(page.back(), {{"version", version_}}, 1);
  add_cluster(page, *snapshot);
  add_protection(page, *snapshot);
  add_node_states(page, *snapshot);
  add_nodes(page, *snapshot);
  add_vm_states(page, *snapshot);
  add_downtimes(page, *snapshot);
  lock.lock();
  add_ring(page, ring_);
  page.push_back(gauge("clusterd_queue_length", "What waits in this daemon, by queue."));
  for (const auto& [queue, length] : queues_) {
    add_gauge(page.back(), {{"queue", queue}}, static_cast<double>(length));
  }
  add_counters(page);
  add_times(page);
  // A family without series would be a help text for nothing.
  std::erase_if(page, [](const MetricFamily& one) { return one.metric.empty(); });
  return page;
}

}  // namespace clusterd
