// The node that asks, and the nodes that answer (R44).
#include "clusterd/base/serialize.h"
#include "clusterd/engine/vm/inquiry/inquirer.h"
#include "clusterd/engine/vm/inquiry/respondent.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/inquiry.h"
#include "tests/support/component_bench.h"

namespace inquiries_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const Digest kKey(1);
const Questions kBridge{.needs = {{kKey, {NeedKind::bridge, "br0"}}}};
const Questions kImage{.images = {{kKey, {"/srv/a.qcow2"}}}};

struct Asking : ComponentBench {
  Inquirer inquirer;

  Asking() { cluster.state().feature_level = kInquiryLevel; }
  void round(Duration elapsed = Duration(0)) {
    next_step(elapsed);
    inquirer.reconcile(*this);
  }
  std::uint64_t ask() {
    inquirer.on(*this, ClientId(5), AskNodes{kBridge});
    round();
    return only<PutQuestions>().inquiry;
  }
  void answer(NodeId node, std::uint64_t inquiry, Incarnation asker = Incarnation(1)) {
    inquirer.on(*this, node, ShareAnswers{asker, inquiry, {.needs = {{kKey, {}}}}});
  }
  InquiryReport report() const {
    return from_bytes<InquiryReport>(only<Reply>().reply.payload).value();
  }
};

struct Answering : ComponentBench {
  Respondent respondent;

  void put(const Questions& questions, std::uint64_t inquiry = 1) {
    next_step();
    respondent.on_applied(*this, Incarnation(2), {inquiry, questions});
    respondent.reconcile(*this);
  }
  void round(Duration elapsed = Duration(0)) {
    next_step(elapsed);
    respondent.reconcile(*this);
  }
};

}  // namespace

TEST_CASE_METHOD(Asking, "inquirer: it replies once every member has answered this daemon") {
  const std::uint64_t inquiry = ask();
  for (const auto& [id, node] : state().nodes) answer(id, inquiry, Incarnation(2));
  round();
  CHECK(effects().empty());
  for (const auto& [id, node] : state().nodes) answer(id, inquiry);
  round();
  CHECK(report().nodes.size() == state().nodes.size());
  CHECK(report().nodes.at("n2").needs.contains(kKey));
  CHECK(report().origin == "n1");
}

TEST_CASE_METHOD(Asking, "inquirer: a silent node has no answers after the deadline") {
  answer(n1, ask());
  round(kInquiryTimeout);
  CHECK(report().nodes.at("n1").needs.contains(kKey));
  CHECK(report().nodes.at("n2") == Answers{});
  CHECK(report().absent.empty());
}

TEST_CASE_METHOD(Asking, "inquirer: it asks again in a new epoch, unless the client has left") {
  const std::uint64_t inquiry = ask();
  cluster.state().position.epoch = epoch().next();
  round();
  CHECK(only<PutQuestions>().inquiry == inquiry);
  inquirer.on(ClientGone{ClientId(5)});
  round(kInquiryTimeout);
  CHECK(effects().empty());
}

TEST_CASE_METHOD(Asking, "inquirer: nothing is sent at an older level, or past the limit") {
  cluster.state().feature_level = 3;
  inquirer.on(*this, ClientId(5), AskNodes{kBridge});
  round();
  CHECK(none<PutQuestions>());
  CHECK(report().not_asked == notice::feature_level_too_low);
  next_step();
  for (std::size_t i = 0; i <= kMaxOpenInquiries; ++i) inquirer.on(*this, ClientId(i), {kBridge});
  CHECK(report().not_asked == notice::inquiry_too_many);
}

TEST_CASE_METHOD(Answering, "respondent: a writable disk is checked without writing its marker") {
  const Need volume{NeedKind::pool_volume, "p/v", {{need_detail::kWritable, "yes"}}};
  put({.needs = {{kKey, {NeedKind::writable_file, "/a"}}, {Digest(2), volume}}});
  const std::set<Need> checks = only<CheckResources>().check;
  REQUIRE(checks.size() == 2);
  ResourcesChecked results;
  for (const Need& need : checks) {
    CHECK_FALSE(needs_same_storage(need));
    results.results[key_of(need)] = {CheckCause::missing};
  }
  respondent.on(results);
  round();
  CHECK(only<ShareAnswers>().answers.needs.at(kKey).cause == CheckCause::missing);
  CHECK(only<CheckResources>().forget.size() == 2);
}

TEST_CASE_METHOD(Answering, "respondent: a definition that awaits validation has not passed") {
  put({.needs = {{kKey, {NeedKind::definition, "web"}}}, .definitions = {{kKey, {web, "<x/>"}}}});
  const Digest check = only<CheckResources>().definitions.begin()->first;
  CHECK(check == key_of(*only<CheckResources>().check.begin()));
  respondent.on(ResourcesChecked{{{check, {.validating = true}}}});
  round();
  CHECK(none<ShareAnswers>());
  round(kAnswerTimeout);
  CHECK(only<ShareAnswers>().answers == Answers{});
}

TEST_CASE_METHOD(Answering, "respondent: inspections do not pile up behind a hung one") {
  put(kImage);
  const std::uint64_t hung = only<Inspect>().id;
  round(kAnswerTimeout);
  CHECK(only<ShareAnswers>().answers.images.empty());
  put(kImage, 2);
  CHECK(none<Inspect>());
  respondent.on(*this, Inspected{hung, {.images = {{kKey, {CheckCause::missing}}}}});
  round();
  respondent.on(*this, Inspected{only<Inspect>().id, {.images = {{kKey, {}}}}});
  round();
  CHECK(only<ShareAnswers>().answers.images.at(kKey).cause == CheckCause::none);
}

TEST_CASE_METHOD(Answering, "respondent: a listing leaves out the recorded volumes") {
  cluster.state().volumes.records[{"nfs", "known"}] = {};
  put({.storages = {{"nfs", {{.directory = "/srv"}}}}});
  respondent.on(*this,
                Inspected{only<Inspect>().id, {.storages = {{"nfs", {"", {"known", "x"}}}}}});
  round();
  CHECK(only<ShareAnswers>().answers.storages.at("nfs").volumes == std::set<std::string>{"x"});
}

}  // namespace inquiries_test
