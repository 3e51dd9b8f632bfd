#include "resource-agents/load/host_counters.h"

#include <unistd.h>

#include <fstream>
#include <iterator>
#include <limits>

namespace clusterd::load_sampler {
namespace {

using Path = std::filesystem::path;
using Numbers = std::vector<std::uint64_t>;

// Returns the numbers that follow `key` at the beginning of a line, or that begin the file if `key`
// is empty.
Numbers numbers_in(const Path& path, const std::string& key = "") {
  std::ifstream file(path);
  for (std::string word; !key.empty() && file >> word && word != key;) {
    file.ignore(std::numeric_limits<std::streamsize>::max(), '\n');
  }
  return {std::istream_iterator<std::uint64_t>(file), {}};
}

// Returns no devices after an error, because the sum of only some would be wrong.
template <class Predicate>
std::vector<Path> devices_in(const Path& folder, const Predicate& counts) {
  std::vector<Path> found;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(folder, error), end; !error && entry != end;
       entry.increment(error)) {
    if (counts(entry->path())) found.push_back(entry->path());
  }
  return error ? std::vector<Path>() : found;
}

bool is_hardware(const Path& device) {
  return ::access((device / "device").c_str(), F_OK) == 0;
}

void read_processors_and_memory(const Path& proc, Readings& readings) {
  // user, nice, system, idle, iowait, irq and softirq. The first two include the guests.
  if (const Numbers ticks = numbers_in(proc / "stat", "cpu"); ticks.size() >= 7) {
    const std::uint64_t busy = ticks[0] + ticks[1] + ticks[2] + ticks[5] + ticks[6];
    readings[LoadMetric::cpu] = busy * 1000 / static_cast<std::uint64_t>(::sysconf(_SC_CLK_TCK));
  }
  const Numbers total = numbers_in(proc / "meminfo", "MemTotal:");
  const Numbers available = numbers_in(proc / "meminfo", "MemAvailable:");
  if (!total.empty() && !available.empty() && total[0] >= available[0]) {
    readings[LoadMetric::memory] = (total[0] - available[0]) * 1024;
  }
}

void read_disks(const Path& folder, Readings& readings) {
  constexpr std::uint64_t kSector = 512;
  // The paths to an NVMe namespace are hidden, and the namespace has their sum.
  const auto counts = [](const Path& disk) {
    return is_hardware(disk) && numbers_in(disk / "hidden") != Numbers{1};
  };
  for (const Path& disk : devices_in(folder, counts)) {
    const Numbers stat = numbers_in(disk / "stat");
    if (stat.size() < 7) continue;  // it has just been removed
    readings[LoadMetric::disk_read] += stat[2] * kSector;
    readings[LoadMetric::disk_written] += stat[6] * kSector;
  }
}

void read_interfaces(const Path& folder, Readings& readings) {
  std::vector<Path> interfaces = devices_in(folder, is_hardware);
  // A container has no hardware. Its uplinks are the interfaces that are linked to another one.
  if (interfaces.empty()) {
    interfaces = devices_in(folder, [](const Path& one) {
      return numbers_in(one / "iflink") != numbers_in(one / "ifindex");
    });
  }
  for (const Path& interface : interfaces) {
    const Numbers received = numbers_in(interface / "statistics/rx_bytes");
    const Numbers sent = numbers_in(interface / "statistics/tx_bytes");
    if (received.empty() || sent.empty()) continue;
    readings[LoadMetric::received] += received[0];
    readings[LoadMetric::sent] += sent[0];
  }
}

}  // namespace

Readings read_host_counters(const std::filesystem::path& root) {
  Readings readings;
  read_processors_and_memory(root / "proc", readings);
  read_disks(root / "sys/block", readings);
  read_interfaces(root / "sys/class/net", readings);
  return readings;
}

}  // namespace clusterd::load_sampler
