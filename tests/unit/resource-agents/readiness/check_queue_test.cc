#include "resource-agents/readiness/check_queue.h"
#include "tests/support/catch.h"

namespace check_queue_test {

using namespace clusterd;
using readiness::CheckQueue;

namespace {

// The first letter of a name is its lane, and the first two are its place.
struct Bench {
  std::vector<Digest> started;
  std::map<Digest, std::vector<CheckCause>> reported;
  CheckQueue queue{{[](const Need& one) {
                      return CheckQueue::Route{one.name.substr(0, 1), one.name.substr(0, 2), true};
                    },
                    [this](Digest key, const Need&) { started.push_back(key); },
                    [this](Digest key, const ResourceResult& result) {
                      reported[key].push_back(result.cause);
                    }}};
  Instant now;

  static Need need(const std::string& name) { return {NeedKind::readable_path, name}; }
  void request(const std::string& name) {
    queue.request({{need(name)}, {}});
    pass(Duration(0));
  }
  void pass(Duration time) { std::ignore = queue.advance(now = now + time); }
  void repeat() {
    queue.repeat([](const Need&) { return true; });
    pass(kResourceCheckInterval);
  }
};

// One file system with ten samples' worth of disks, which have all been checked once.
struct ManyDisks : Bench {
  static constexpr std::size_t kSample = CheckQueue::kSampleSize;
  static constexpr std::size_t kDisks = 10 * kSample;
  std::function<CheckCause(Digest)> cause = [](Digest) { return CheckCause::none; };

  ManyDisks() {
    for (std::size_t i = 0; i < kDisks; ++i) request("aa" + std::to_string(i));
    finish_all();
  }
  // Returns the needs that were checked.
  std::set<Digest> finish_all() {
    std::set<Digest> checked;
    for (pass(Duration(0)); !started.empty(); pass(Duration(0))) {
      for (const Digest key : std::exchange(started, {})) {
        CHECK(checked.insert(key).second);
        queue.finish(key, {cause(key)});
      }
    }
    return checked;
  }
  std::set<Digest> round() {
    queue.begin_round();
    return finish_all();
  }
  [[nodiscard]] std::size_t count(CheckCause latest) const {
    return static_cast<std::size_t>(std::ranges::count_if(
        reported, [&](const auto& one) { return one.second.back() == latest; }));
  }
};

}  // namespace

TEST_CASE_METHOD(Bench, "check queue: a hung mount takes few threads and delays no other mount") {
  for (int number = 10; number < 100; ++number) request("a" + std::to_string(number));
  for (int round = 0; round < 5; ++round) repeat();
  CHECK(started.size() == CheckQueue::kChecksPerLane);
  CHECK(reported.size() == 90);
  for (const auto& [key, causes] : reported) CHECK(causes == std::vector{CheckCause::timeout});
  request("b1");
  CHECK(started.back() == key_of(need("b1")));
}

TEST_CASE_METHOD(Bench, "check queue: a request is not answered by a check that began earlier") {
  const Digest key = key_of(need("a1"));
  request("a1");
  request("a1");
  queue.finish(key, {CheckCause::missing});
  pass(Duration(0));
  queue.finish(key, {});
  repeat();
  queue.finish(key, {});
  CHECK(started.size() == 3);
  CHECK(reported[key] == std::vector{CheckCause::none});
}

TEST_CASE_METHOD(Bench, "check queue: a request goes before the repetitions of all places") {
  const auto finish_one = [&] {
    queue.finish(started.front(), {});
    started.erase(started.begin());
    pass(Duration(0));
  };
  for (const char* name : {"aa", "ab", "ac", "ad", "ae", "af", "az1", "az2", "az3"}) request(name);
  while (!started.empty()) finish_one();
  queue.repeat([](const Need&) { return true; });
  pass(Duration(0));
  request("az2");
  finish_one();
  CHECK(started.back() == key_of(need("az2")));
}

TEST_CASE_METHOD(ManyDisks, "check queue: the rounds reach every disk, one sample at a time") {
  std::set<Digest> all;
  for (std::size_t i = 0; i < kDisks / kSample; ++i) {
    std::set<Digest> checked = round();
    CHECK(checked.size() == kSample);
    all.merge(checked);
  }
  CHECK(all.size() == kDisks);
}

TEST_CASE_METHOD(ManyDisks, "check queue: one round finds a fault of all disks, and its repair") {
  cause = [](Digest) { return CheckCause::read_only; };
  round();
  CHECK(count(CheckCause::read_only) == kDisks);
  CHECK(round().size() == kSample);
  cause = [](Digest) { return CheckCause::none; };
  round();
  CHECK(count(CheckCause::none) == kDisks);
}

TEST_CASE_METHOD(ManyDisks, "check queue: a sample that hangs stands for all disks") {
  queue.begin_round();
  pass(Duration(0));
  now = now + kResourceCheckTimeout;
  CHECK(queue.advance(now) == now);
  pass(Duration(0));
  CHECK(count(CheckCause::timeout) == kDisks);
  CHECK(started.size() == 1);
}

TEST_CASE_METHOD(ManyDisks, "check queue: a single disk with a problem is in every round") {
  const Digest missing = key_of(need("aa300"));
  cause = [&](Digest key) { return key == missing ? CheckCause::missing : CheckCause::none; };
  request("aa300");
  finish_all();
  CHECK(round().contains(missing));
  CHECK(round().contains(missing));
}

}  // namespace check_queue_test
