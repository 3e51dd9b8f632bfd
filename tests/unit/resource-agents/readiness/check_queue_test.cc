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
                      return CheckQueue::Route{one.name.substr(0, 1), one.name.substr(0, 2)};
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

}  // namespace check_queue_test
