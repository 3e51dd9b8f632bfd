// The review of a change with the answers of the nodes.
#include "clusterd/engine/whatif/review.h"
#include "clusterd/model/vm/need_notice.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/readiness.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace expected_problems_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const Need kBridge{NeedKind::bridge, "br0"};

// web runs on n1, and the change declares a second VM like it, with a bridge.
struct Expecting : ClusterBuilder {
  ChangeConfiguration change;

  Expecting() {
    node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
    state().config.domain_xml[Digest{}] = "<domain/>";
    VmDeclaration& added = change.upsert.vms["new"] = declaration("web");
    added.domain.uuid = VmId{numbered_uuid(3, 99)};
    added.domain.needs = {kBridge};
  }
  ConfigurationReview lacking(const std::set<std::string>& nodes,
                              CheckCause cause = CheckCause::missing) {
    return review(state(), change, state().time, nullptr,
                  {{{"new"}, nodes, {key_of(kBridge), cause}}});
  }
};

}  // namespace

TEST_CASE_METHOD(Expecting, "expected problems: the start and the reserve avoid those nodes") {
  CHECK(lacking({}).reserve->capacity.ok);
  const ConfigurationReview one_left = lacking({"n2", "n3"});
  CHECK(one_left.consequences.at(0).step == NextStep::start);
  CHECK(one_left.consequences.at(0).node == "n1");
  CHECK_FALSE(one_left.reserve->capacity.ok);
  CHECK(first_error(one_left.validated.findings) == nullptr);
}

TEST_CASE_METHOD(Expecting, "expected problems: a VM that no node can start is pending") {
  const Consequence next = lacking({"n1", "n2", "n3"}).consequences.at(0);
  CHECK(next.step == NextStep::wait);
  CHECK(next.reason->contains(notice::need_missing));
}

TEST_CASE("need notices: only a lack of huge pages is described as one") {
  const auto text = [](NeedKind kind) {
    return describe_need({kind, "x"}, CheckCause::insufficient, "no VLAN", "web");
  };
  CHECK(text(NeedKind::huge_pages) == notice::need_insufficient);
  CHECK(text(NeedKind::bridge) == notice::need_unsuitable("bridge", "x", "no VLAN"));
}

}  // namespace expected_problems_test
