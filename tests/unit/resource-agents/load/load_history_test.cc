#include "resource-agents/load/load_history.h"

#include <unistd.h>

#include <fstream>

#include "resource-agents/load/host_counters.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace load_history_test {
namespace {

using namespace clusterd;
using namespace clusterd::load_sampler;
using Curve = LoadCurves::Curve;

constexpr std::nullopt_t kNone = std::nullopt;

Duration second(std::int64_t number) {
  return Duration(number * 1000);
}

VmId vm_id(std::size_t number) {
  VmId id;
  id.uuid.bytes[0] = static_cast<std::uint8_t>(number);
  id.uuid.bytes[1] = static_cast<std::uint8_t>(number >> 8);
  return id;
}

// The load of one domain.
struct Recorded {
  void add(std::int64_t at, std::uint64_t sent, unsigned run = 1) {
    history.add_domain(vm_id(1), run, second(at), {{LoadMetric::sent, sent}});
  }
  // Returns the last `count` steps, of which the last one ends at `now`.
  Curve last(std::ptrdiff_t count, std::int64_t now, LoadMetric metric = LoadMetric::sent) const {
    const Curve all = history.read({vm_id(1), kGraphStep}, second(now))[metric];
    REQUIRE(all.size() == kGraphSteps);
    return {all.end() - count, all.end()};
  }

  LoadHistory history;
};

TEST_CASE("load history: a counter becomes a rate, and memory stays a level") {
  Recorded load;
  for (const std::uint64_t step : {1U, 2U, 3U}) {
    load.history.add_domain(vm_id(1), 1, kGraphStep * static_cast<int>(step),
                            {{LoadMetric::cpu, step * 45'000}, {LoadMetric::memory, 100 - step}});
  }
  CHECK(load.last(3, 90, LoadMetric::cpu) == Curve{kNone, 1500, 1500});
  CHECK(load.last(3, 90, LoadMetric::memory) == Curve{kNone, 98, 97});
  CHECK(load.last(3, 90, LoadMetric::sent) == Curve(3));
}

TEST_CASE("load history: an idle step is zero, and an unmeasured one is a gap") {
  Recorded load;
  load.add(0, 500);
  load.add(30, 500);
  SECTION("one missing sample is bridged") {
    load.add(90, 1100);
    CHECK(load.last(4, 120) == Curve{0, 10, 10, kNone});
  }
  SECTION("a longer pause") {
    load.add(120, 9500);
    load.add(150, 9800);
    CHECK(load.last(5, 150) == Curve{0, kNone, kNone, kNone, 10});
  }
  SECTION("a counter that was reset") {
    load.add(60, 100);
    load.add(90, 400);
    CHECK(load.last(3, 90) == Curve{0, kNone, 10});
  }
  SECTION("a restart after which the counter is higher") {
    load.add(60, 9000, 2);
    load.add(90, 9300, 2);
    CHECK(load.last(3, 90) == Curve{0, kNone, 10});
  }
  SECTION("a reading that arrives late") {
    load.add(30, 9000);
    load.add(20, 9000);
    load.add(60, 800);
    CHECK(load.last(2, 60) == Curve{0, 10});
  }
}

TEST_CASE("load history: a step has the average of the samples that overlap it") {
  Recorded load;
  load.add(0, 0);
  load.add(30, 300);
  load.add(60, 1500);
  CHECK(load.last(3, 70) == Curve{10, 20, 40});
  // The steps do not move while the last one is in progress.
  CHECK(load.history.read({vm_id(1), second(5)}, second(65)).curves ==
        load.history.read({vm_id(1), second(25)}, second(85)).curves);
}

TEST_CASE("load history: a bounded series covers the hour at any interval") {
  for (const std::int64_t interval : {1, 7, 29, 30, 31}) {
    LoadSeries series;
    std::int64_t at = 0;
    for (; at < 3 * 3600; at += interval) {
      series.add(LoadMetric::sent, second(at), static_cast<std::uint64_t>(at) * 8, 1);
    }
    CHECK(series.spans() == LoadSeries::kMaxSpans);
    CHECK(series.curve(second(at - interval)) == Curve(kGraphSteps, 8));
    CHECK(series.curve(second(at + 3600)) == Curve(kGraphSteps));
  }
}

TEST_CASE("load history: a domain that has left is kept for an hour, or until room is needed") {
  Recorded load;
  load.add(0, 0);
  load.add(30, 300);
  SECTION("time") {
    load.history.add_host(second(3600), {});
    CHECK(load.last(kGraphSteps, 3600).front() == 10U);
    load.history.add_host(second(3631), {});
    CHECK(load.history.domains() == 0);
  }
  SECTION("room") {
    for (std::size_t n = 0; n < LoadHistory::kMaxDomains; ++n) {
      load.history.add_domain(vm_id(n + 2), 1, second(60), {});
    }
    CHECK(load.history.domains() == LoadHistory::kMaxDomains);
    CHECK(load.last(kGraphSteps, 60) != Curve(kGraphSteps));  // it may still be present
    load.history.add_domain(vm_id(LoadHistory::kMaxDomains + 1), 1, second(120), {});
    CHECK(load.history.domains() == LoadHistory::kMaxDomains);
    CHECK(load.last(kGraphSteps, 120) == Curve(kGraphSteps));
  }
}

TEST_CASE("load history: the records of two nodes join, whatever the other one sends") {
  LoadCurves own{{{5, 0, kNone, kNone}}};
  own.merge({{{kNone, 7, 0, kNone, 9}, {1}}});
  own.merge(LoadCurves{std::vector<Curve>()});
  CHECK(own.curves == std::vector<Curve>{{5, 7, 0, kNone}});
}

TEST_CASE("host counters: stacked devices do not count, and what cannot be read is absent") {
  const test::TemporaryFolder root;
  const auto write = [&](const std::string& name, const std::string& text) {
    const std::filesystem::path path = root.path + name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << '\n';
  };
  CHECK(read_host_counters(root.path).empty());
  write("/proc/stat", "cpu  100 20 30 9000 800 40 10 600 90 0\ncpu0 1 1 1 1 1 1 1 1 1 1");
  write("/proc/meminfo", "MemTotal:  1000 kB\nMemFree:  100 kB\nMemAvailable:  600 kB");
  for (const std::string disk : {"sda", "nvme0n1", "nvme0c0n1", "dm-0"}) {
    write("/sys/block/" + disk + "/stat", "  1 1 10 1 1 1 30 1 0 1 1");
    write("/sys/block/" + disk + "/hidden", disk == "nvme0c0n1" ? "1" : "0");
    if (disk != "dm-0") write("/sys/block/" + disk + "/device", "");
  }
  for (const std::string name : {"eth0", "eth1", "br0", "vlan7"}) {
    const std::string folder = "/sys/class/net/" + name;
    write(folder + "/statistics/rx_bytes", "7");
    write(folder + "/statistics/tx_bytes", "9");
    write(folder + "/ifindex", "4");
    write(folder + "/iflink", name == "vlan7" ? "2" : "4");
    if (name.starts_with("eth")) write(folder + "/device", "");
  }
  const auto per_second = static_cast<std::uint64_t>(::sysconf(_SC_CLK_TCK));
  CHECK(read_host_counters(root.path) == Readings{{LoadMetric::cpu, 200'000 / per_second},
                                                  {LoadMetric::memory, 400 * 1024},
                                                  {LoadMetric::disk_read, 20 * 512},
                                                  {LoadMetric::disk_written, 60 * 512},
                                                  {LoadMetric::received, 14},
                                                  {LoadMetric::sent, 18}});
}

}  // namespace
}  // namespace load_history_test
