#include "resource-agents/readiness/definition_queue.h"

#include <vector>

#include "tests/support/catch.h"

namespace definition_queue_test {

using namespace clusterd;
using namespace clusterd::readiness;
using Names = std::vector<std::string>;
using Results = std::map<Digest, CheckCause>;

namespace {

Digest key(const std::string& vm) {
  return key_of({NeedKind::definition, vm});
}

struct Validations {
  Instant now;
  Names started;
  Results reported;
  DefinitionQueue queue{
      {[this](const std::string& name, const DomainDefinition&) { started.push_back(name); },
       [this](Digest need, const ResourceResult& result) { reported[need] = result.cause; }}};

  void request(const std::string& vm) {
    CheckResources request{{{NeedKind::definition, vm}, {NeedKind::bridge, "br0"}}, {}};
    request.definitions[key(vm)] = {};
    queue.take(request, now);
    CHECK(request.check == std::set<Need>{{NeedKind::bridge, "br0"}});
    wait(Duration(0));
  }
  void finish(Validation::Kind kind) {
    queue.finish({kind}, now);
    wait(Duration(0));
  }
  void wait(Duration time) {
    now = now + time;
    std::ignore = queue.advance(now);
  }
};

}  // namespace

TEST_CASE_METHOD(Validations,
                 "definitions: an accepted one is validated again only by an upgrade") {
  request("web");
  CHECK(reported.empty());
  finish(Validation::Kind::accepted);
  reported.clear();
  request("web");
  CHECK(reported == Results{{key("web"), CheckCause::none}});
  CHECK(queue.advance(now) == std::nullopt);
  CHECK(started == Names{"web"});
  queue.repeat_all(false);
  wait(Duration(0));
  finish(Validation::Kind::rejected);
  CHECK(reported == Results{{key("web"), CheckCause::rejected}});
  request("web");
  finish(Validation::Kind::accepted);
  CHECK(reported == Results{{key("web"), CheckCause::none}});
}

TEST_CASE_METHOD(Validations, "definitions: a request can have an accepted one validated again") {
  request("web");
  finish(Validation::Kind::accepted);
  CheckResources again{{{NeedKind::definition, "web"}}, {}, {{key("web"), {}}}, {key("web")}};
  queue.take(again, now);
  wait(Duration(0));
  CHECK(started == Names{"web", "web"});
  reported.clear();
  finish(Validation::Kind::accepted);
  CHECK(reported == Results{{key("web"), CheckCause::none}});  // this ends the wait of `doctor`
}

TEST_CASE_METHOD(Validations, "definitions: a slow libvirt does not hold up the replies") {
  request("web");
  request("db");
  CHECK(started == Names{"web"});
  wait(DefinitionQueue::kReplyTimeout);
  CHECK(reported == Results{{key("web"), CheckCause::none}, {key("db"), CheckCause::none}});
  finish(Validation::Kind::accepted);
  finish(Validation::Kind::rejected);
  CHECK(reported.at(key("db")) == CheckCause::rejected);
}

TEST_CASE("definitions: a reply before the validation is marked, and is followed by the result") {
  std::vector<bool> validating;
  DefinitionQueue queue{
      {[](const std::string&, const DomainDefinition&) {},
       [&](Digest, const ResourceResult& result) { validating.push_back(result.validating); }}};
  CheckResources request{{{NeedKind::definition, "web"}}, {}};
  request.definitions[key("web")] = {};
  queue.take(request, Instant{});
  std::ignore = queue.advance(Instant{} + DefinitionQueue::kReplyTimeout);
  queue.finish({Validation::Kind::accepted}, Instant{} + DefinitionQueue::kReplyTimeout);
  CHECK(validating == std::vector{true, false});
}

TEST_CASE_METHOD(Validations, "definitions: a rejection remains while libvirt is unavailable") {
  request("web");
  finish(Validation::Kind::rejected);
  reported.clear();
  request("web");
  finish(Validation::Kind::unavailable);
  CHECK(reported == Results{{key("web"), CheckCause::rejected}});
  CHECK(queue.advance(now) == now + kResourceCheckInterval);
}

TEST_CASE_METHOD(Validations, "definitions: one that ends libvirt twice waits for an upgrade") {
  request("web");
  finish(Validation::Kind::interrupted);
  wait(kResourceCheckInterval);
  finish(Validation::Kind::interrupted);
  CHECK(reported == Results{{key("web"), CheckCause::undetermined}});
  queue.repeat_all(false);
  request("web");
  request("db");
  CHECK(queue.advance(now) == now + 2 * kResourceCheckInterval);
  wait(2 * kResourceCheckInterval);
  finish(Validation::Kind::accepted);
  CHECK(started == Names{"web", "web", "db"});
  queue.repeat_all(true);
  wait(Duration(0));
  finish(Validation::Kind::accepted);
  finish(Validation::Kind::accepted);
  CHECK(reported.at(key("web")) == CheckCause::none);
}

}  // namespace definition_queue_test
