#include "resource-agents/load/libvirt_load_sampler.h"

#include <algorithm>
#include <charconv>
#include <fstream>
#include <mutex>
#include <span>
#include <utility>

#include "resource-agents/libvirt/connection/worker_pool.h"

namespace clusterd::load_sampler {
namespace {

using libvirt::Clock;
using libvirt::Session;

constexpr Duration kSampleTimeout{30000};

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

// Returns nullopt if libvirt fails. The Hypervisor port reports such an outage.
std::optional<LoadSampled> read_sample(Session& session) {
  if (!session.ensure(Clock::now() + kSampleTimeout)) return std::nullopt;
  virDomainStatsRecordPtr* records = nullptr;
  // A QEMU that hangs blocks one call. With NOWAIT, the later calls skip its monitor.
  const int count = session.call("virConnectGetAllDomainStats", [&] {
    return virConnectGetAllDomainStats(
        session.connection(), VIR_DOMAIN_STATS_CPU_TOTAL | VIR_DOMAIN_STATS_BALLOON, &records,
        VIR_CONNECT_GET_ALL_DOMAINS_STATS_ACTIVE | VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  });
  if (count < 0) return std::nullopt;
  const std::unique_ptr<virDomainStatsRecordPtr, decltype(&virDomainStatsRecordListFree)> owner(
      records, virDomainStatsRecordListFree);
  LoadSampled sample;
  sample.at = std::chrono::duration_cast<Duration>(Clock::now().time_since_epoch());
  sample.cpu_stall = stall_time("/proc/pressure/cpu");
  sample.memory_stall = stall_time("/proc/pressure/memory");
  for (const virDomainStatsRecord* record : std::span(records, static_cast<std::size_t>(count))) {
    const auto domain = read_domain(session, *record);
    if (domain) sample.domains[libvirt::id_of(record->dom)] = *domain;
  }
  return sample;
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
        pool_([this] { return std::make_unique<Session>(uri_, calls_); }, {}) {}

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

 private:
  // Requires the mutex.
  void schedule(std::uint64_t run) {
    pool_.call_at(Clock::now() + interval_, [core = shared_from_this(), run] {
      core->pool_.submit({libvirt::WorkKind::faulty_guest, std::nullopt,
                          Clock::now() + kSampleTimeout,
                          [core, run](Session& session, libvirt::Ticket& ticket) {
                            auto sample = read_sample(session);
                            if (ticket.claim()) core->finish(run, std::move(sample));
                          },
                          [core, run] { core->finish(run, std::nullopt); }});
    });
  }

  void finish(std::uint64_t run, std::optional<LoadSampled> sample) {
    const std::lock_guard lock(mutex_);
    if (run != run_) return;
    if (sample) sink_->post(std::move(*sample));
    schedule(run);
  }

  const std::string uri_;
  libvirt::CallCounter calls_;
  std::mutex mutex_;
  Sink<LoadEvent>* sink_;  // null after close()
  Duration interval_{0};
  std::uint64_t run_ = 0;  // identifies the chain of samples; an older chain ends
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

}  // namespace clusterd::load_sampler
