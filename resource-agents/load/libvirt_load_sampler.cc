#include "resource-agents/load/libvirt_load_sampler.h"

#include <algorithm>
#include <charconv>
#include <fstream>
#include <mutex>
#include <span>
#include <utility>

#include "resource-agents/libvirt/connection/worker_pool.h"
#include "resource-agents/load/host_counters.h"
#include "resource-agents/load/load_history.h"

namespace clusterd::load_sampler {
namespace {

using libvirt::Clock;
using libvirt::Session;

constexpr Duration kSampleTimeout{30000};
constexpr Duration kMinTrafficInterval{5000};  // it takes calls for each domain
// The sampler has its own pool, in which a kind only selects a set of threads.
constexpr libvirt::WorkKind kDiskWork = libvirt::WorkKind::query;
constexpr libvirt::WorkKind kInterfaceWork = libvirt::WorkKind::connection_check;
constexpr libvirt::WorkKind kHostWork = libvirt::WorkKind::flood_search;

Duration sample_time() {
  return std::chrono::duration_cast<Duration>(Clock::now().time_since_epoch());
}

Duration stall_time(const char* path) {
  std::ifstream file(path);
  std::string line;
  std::getline(file, line);
  return parse_stall_time(line).value_or(Duration(0));
}

// Returns nullopt if the domain has ended meanwhile.
std::optional<LoadSampled::Domain> read_domain(Session& session,
                                               const virDomainStatsRecord& stats) {
  unsigned long long nanoseconds = 0;
  // Before libvirt 9.1, the bulk statistics have no processor time without a cgroup.
  if (virTypedParamsGetULLong(stats.params, stats.nparams, "cpu.time", &nanoseconds) != 1) {
    virDomainInfo info{};
    const auto get_info = [&] { return virDomainGetInfo(stats.dom, &info); };
    if (session.call("virDomainGetInfo", get_info) < 0) return std::nullopt;
    nanoseconds = info.cpuTime;
  }
  // The guest cannot forge this value, unlike the others of its balloon driver.
  unsigned long long kib = 0;
  if (virTypedParamsGetULLong(stats.params, stats.nparams, "balloon.rss", &kib) != 1) kib = 0;
  return LoadSampled::Domain{Duration(nanoseconds / 1'000'000),
                             static_cast<std::uint32_t>(std::min(kib >> 10, 1ULL << 31))};
}

// Calls `visit` with the statistics of each active domain. Returns false if libvirt fails. The
// Hypervisor port reports such an outage.
bool visit_domains(Session& session, unsigned groups,
                   const std::function<void(const virDomainStatsRecord&, Duration at)>& visit) {
  if (!session.ensure(Clock::now() + kSampleTimeout)) return false;
  virDomainStatsRecordPtr* records = nullptr;
  // A QEMU that hangs blocks one call. With NOWAIT, the later calls skip its monitor.
  const int count = session.call("virConnectGetAllDomainStats", [&] {
    return virConnectGetAllDomainStats(
        session.connection(), groups, &records,
        VIR_CONNECT_GET_ALL_DOMAINS_STATS_ACTIVE | VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  });
  if (count < 0) return false;
  const std::unique_ptr<virDomainStatsRecordPtr, decltype(&virDomainStatsRecordListFree)> owner(
      records, virDomainStatsRecordListFree);
  const Duration at = sample_time();
  for (const virDomainStatsRecord* record : std::span(records, static_cast<std::size_t>(count))) {
    visit(*record, at);
  }
  return true;
}

void record_domain(LoadHistory& history, virDomainPtr domain, Duration at,
                   const Readings& readings) {
  history.add_domain(libvirt::id_of(domain), virDomainGetID(domain), at, readings);
}

// Returns nullopt if libvirt fails. Records nothing in `history` after its deadline, because the
// counters of the first domains are then outdated.
std::optional<LoadSampled> read_sample(Session& session, const libvirt::Ticket& ticket,
                                       LoadHistory& history) {
  LoadSampled sample;
  const auto add = [&](const virDomainStatsRecord& record, Duration at) {
    const auto domain = read_domain(session, record);
    if (!domain || ticket.claimed()) return;
    sample.domains[libvirt::id_of(record.dom)] = *domain;
    Readings readings{{LoadMetric::cpu, static_cast<std::uint64_t>(domain->cpu.count())}};
    if (domain->memory != 0) readings[LoadMetric::memory] = std::uint64_t{domain->memory} << 20;
    record_domain(history, record.dom, at, readings);
  };
  if (!visit_domains(session, VIR_DOMAIN_STATS_CPU_TOTAL | VIR_DOMAIN_STATS_BALLOON, add)) {
    return std::nullopt;
  }
  sample.at = sample_time();
  sample.cpu_stall = stall_time("/proc/pressure/cpu");
  sample.memory_stall = stall_time("/proc/pressure/memory");
  return sample;
}

// Returns the sums of all interfaces, or nothing if none has counters.
Readings interface_counters(const virDomainStatsRecord& record) {
  Readings readings;
  for (const auto& value : std::span(record.params, static_cast<std::size_t>(record.nparams))) {
    const std::string_view field = value.field;
    if (value.type != VIR_TYPED_PARAM_ULLONG || !field.starts_with("net.")) continue;
    if (field.ends_with(".rx.bytes")) readings[LoadMetric::received] += value.value.ul;
    if (field.ends_with(".tx.bytes")) readings[LoadMetric::sent] += value.value.ul;
  }
  return readings;
}

// Returns the sums of all disks, or nothing if libvirt fails. This reads only QEMU's counters.
// VIR_DOMAIN_STATS_BLOCK would also query the size of each image, which blocks on a hung storage.
Readings disk_counters(Session& session, virDomainPtr domain) {
  virDomainBlockStatsStruct stats{};
  const auto get_stats = [&] { return virDomainBlockStats(domain, "", &stats, sizeof stats); };
  if (session.call("virDomainBlockStats", get_stats) < 0) return {};
  if (stats.rd_bytes < 0 || stats.wr_bytes < 0) return {};
  return {{LoadMetric::disk_read, static_cast<std::uint64_t>(stats.rd_bytes)},
          {LoadMetric::disk_written, static_cast<std::uint64_t>(stats.wr_bytes)}};
}

// This needs no monitor. A failure leaves a gap.
void record_interfaces(Session& session, LoadHistory& history) {
  const auto add = [&](const virDomainStatsRecord& record, Duration at) {
    record_domain(history, record.dom, at, interface_counters(record));
  };
  visit_domains(session, VIR_DOMAIN_STATS_INTERFACE, add);
}

// Skips a domain whose monitor is busy now, or was for `sample`, which then lacks its memory. A
// QEMU that hangs therefore blocks at most one call.
void record_disks(Session& session, const libvirt::Ticket& ticket, const LoadSampled& sample,
                  LoadHistory& history) {
  if (!session.ensure(Clock::now() + kSampleTimeout)) return;
  for (const auto& [vm, sampled] : sample.domains) {
    if (ticket.claimed()) return;
    if (sampled.memory == 0) continue;
    const libvirt::Domain domain = libvirt::find_domain(session, vm);
    if (!domain || libvirt::monitor_hangs(session, domain.get())) continue;
    const Readings disks = disk_counters(session, domain.get());
    record_domain(history, domain.get(), sample_time(), disks);
  }
}

// Each kind of work has threads of its own, so that none delays a sample. A blocked call also
// occupies one of libvirtd's workers, so the disks have only two.
libvirt::WorkerOptions sampler_threads() {
  libvirt::WorkerOptions options;
  options.threads.at(static_cast<std::size_t>(kDiskWork)) = 2;
  return options;
}

}  // namespace

std::optional<Duration> parse_stall_time(std::string_view text) {
  constexpr std::string_view kKey = " total=";
  text = text.substr(0, text.find('\n'));
  const std::size_t key = text.find(kKey);
  if (!text.starts_with("some ") || key == std::string_view::npos) return std::nullopt;
  text.remove_prefix(key + kKey.size());
  std::uint64_t microseconds = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), microseconds);
  if (parsed.ec != std::errc{}) return std::nullopt;
  return Duration(microseconds / 1000);
}

// Shared with the threads, because a blocked thread can outlive the sampler.
class LibvirtLoadSampler::Core : public std::enable_shared_from_this<Core> {
 public:
  Core(std::string uri, std::function<void(const char*)> called, Sink<LoadEvent>& sink)
      : uri_(std::move(uri)),
        calls_(std::move(called)),
        sink_(&sink),
        pool_([this] { return std::make_unique<Session>(uri_, calls_); }, sampler_threads()) {}

  void close() {
    {
      const std::lock_guard lock(mutex_);
      sink_ = nullptr;
      ++run_;
    }
    calls_.close();
    pool_.shut_down();
  }

  void set_interval(Duration interval) {
    const std::lock_guard lock(mutex_);
    interval_ = interval;
    schedule(++run_);
  }

  [[nodiscard]] const LoadHistory& history() const { return history_; }

 private:
  // Requires the mutex.
  void schedule(std::uint64_t run) {
    pool_.call_at(Clock::now() + interval_, [core = shared_from_this(), run] {
      core->submit_host();
      core->pool_.submit({libvirt::WorkKind::faulty_guest, std::nullopt,
                          Clock::now() + kSampleTimeout,
                          [core, run](Session& session, libvirt::Ticket& ticket) {
                            auto sample = read_sample(session, ticket, core->history_);
                            if (ticket.claim()) core->finish(run, std::move(sample));
                          },
                          [core, run] { core->finish(run, std::nullopt); }});
    });
  }

  // The host is also recorded while libvirt is down.
  void submit_host() {
    submit_record(kHostWork, [this](Session&, const libvirt::Ticket&) {
      const Readings readings = read_host_counters();
      history_.add_host(sample_time(), readings);
    });
  }

  // Requires the mutex.
  void submit_traffic(const LoadSampled& sample) {
    if (sample.domains.empty() || sample.at < next_traffic_) return;
    next_traffic_ = sample.at + kMinTrafficInterval;
    submit_record(kInterfaceWork, [this](Session& session, const libvirt::Ticket&) {
      record_interfaces(session, history_);
    });
    submit_record(kDiskWork, [this, sample](Session& session, const libvirt::Ticket& ticket) {
      record_disks(session, ticket, sample, history_);
    });
  }

  // Runs `record`, which only adds to the history, and keeps this object alive meanwhile.
  void submit_record(libvirt::WorkKind kind,
                     const std::function<void(Session&, const libvirt::Ticket&)>& record) {
    const auto run = [core = shared_from_this(), record](Session& session,
                                                         libvirt::Ticket& ticket) {
      record(session, ticket);
      (void)ticket.claim();  // there is nothing to report
    };
    pool_.submit({kind, std::nullopt, Clock::now() + kSampleTimeout, run, [] {}});
  }

  void finish(std::uint64_t run, std::optional<LoadSampled> sample) {
    const std::lock_guard lock(mutex_);
    if (run != run_) return;
    if (sample) {
      submit_traffic(*sample);
      sink_->post(std::move(*sample));
    }
    schedule(run);
  }

  const std::string uri_;
  libvirt::CallCounter calls_;
  std::mutex mutex_;
  Sink<LoadEvent>* sink_;  // null after close()
  Duration interval_{0};
  std::uint64_t run_ = 0;  // identifies the chain of samples; an older chain ends
  Duration next_traffic_{0};
  LoadHistory history_;
  libvirt::WorkerPool pool_;
};

LibvirtLoadSampler::LibvirtLoadSampler(std::string uri, std::function<void(const char*)> called,
                                       Sink<LoadEvent>& sink)
    : core_(std::make_shared<Core>(std::move(uri), std::move(called), sink)) {
  core_->set_interval(kLoadInterval);
}

LibvirtLoadSampler::~LibvirtLoadSampler() {
  core_->close();
}

void LibvirtLoadSampler::set_interval(const SetLoadInterval& request) {
  core_->set_interval(request.interval);
}

LoadCurves LibvirtLoadSampler::history(const LoadQuery& query) const {
  return core_->history().read(query, sample_time());
}

}  // namespace clusterd::load_sampler
