#include "resource-agents/load/libvirt_load_sampler.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <vector>

#include "tests/support/catch.h"

namespace libvirt_load_sampler_test {
namespace {

using namespace clusterd;

struct SampleSink final : Sink<LoadEvent> {
  void on_posted(LoadEvent event) override {
    const std::lock_guard lock(mutex);
    samples.push_back(std::get<LoadSampled>(std::move(event)));
    posted.notify_all();
  }

  std::mutex mutex;
  std::condition_variable posted;
  std::vector<LoadSampled> samples;
};

TEST_CASE("load sampler: the stall time is the total of the first line") {
  CHECK(load_sampler::parse_stall_time("some avg10=2.67 avg60=0.25 avg300=5.62 total=24886645245\n"
                                       "full avg10=0.00 avg60=0.00 avg300=0.00 total=7\n") ==
        Duration(24886645));
  for (const char* text : {"", "some total=", "some total=-1", "some \nfull total=7"}) {
    CHECK_FALSE(load_sampler::parse_stall_time(text));
  }
}

TEST_CASE("load sampler: the counters of the domain of libvirt's test driver grow") {
  SampleSink sink;
  load_sampler::LibvirtLoadSampler sampler("test:///default", {}, sink);
  sampler.set_interval({Duration(10)});
  std::unique_lock lock(sink.mutex);
  REQUIRE(sink.posted.wait_for(lock, Duration(20000), [&] { return sink.samples.size() >= 2; }));
  const LoadSampled& first = sink.samples[0];
  const LoadSampled& second = sink.samples[1];
  CHECK(second.at > first.at);
  REQUIRE_FALSE(first.domains.empty());
  const auto& [vm, counters] = *first.domains.begin();
  CHECK(second.domains.at(vm).cpu > counters.cpu);
  const LoadCurves::Curve cpu = sampler.history({vm, Duration(1)})[LoadMetric::cpu];
  CHECK(std::ranges::max(cpu) > 0U);
}

}  // namespace
}  // namespace libvirt_load_sampler_test
