// The questions of a change, and the findings that follow from the answers.
#include "clusterd/config/node_findings.h"

#include "clusterd/config/nat_networks.h"
#include "clusterd/config/volume_orders.h"
#include "clusterd/domain/domain.h"
#include "clusterd/notices/config_check.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/readiness.h"
#include "tests/support/domain_text.h"
#include "tests/support/generated_change.h"

namespace node_findings_test {

using namespace clusterd;
using namespace clusterd::config;
using namespace clusterd::test;

namespace {

using Lines = std::vector<std::string>;

const Lines kBridgeError{"vms.web.networks.eth0 plan_no_node_provides"};
const Lines kBridgeWarning{"vms.web.networks.eth0 plan_no_node_provides?"};
const ImageFingerprint kFile{100, Digest(7)};

std::string vm_keys(const std::string& more = "", const std::string& disk = "size: 1GiB",
                    const std::string& network = "bridge: br0") {
  return "{ memory: 1GiB, disks: { vda: { " + disk + " } }, networks: { eth0: { " + network +
         " } }, " + more + " }";
}

std::string interface_text(const std::string& type, const std::string& source) {
  return "<interface type='" + type + "'><mac address='52:54:00:00:00:01'/><source " + source +
         "/></interface>";
}

struct Planning : GeneratedChange {
  std::vector<VolumeOrder> orders;
  std::vector<VolumeOrder> kept;
  NodeFacts facts;

  // Both nodes answer that they have everything.
  void ask() {
    orders.clear();
    for (const auto& [name, vm] : request.upsert.vms) {
      if (stored.vms.contains(name)) continue;
      for (VolumeOrder& order : volume_orders(name, vm)) orders.push_back(std::move(order));
    }
    facts = {node_questions(request, stored, orders, kept), {.origin = "n1"}};
    for (const char* node : {"n1", "n2"}) {
      Answers& answers = facts.report.nodes[node];
      for (const auto& [key, need] : facts.asked.needs) answers.needs[key] = {};
      for (const auto& [key, image] : facts.asked.images) {
        answers.images[key] = {.size = 1ULL << 31, .fingerprint = kFile};
      }
    }
  }
  void ask_web(const std::string& keys = vm_keys()) {
    declare("vms: { web: " + keys + " }");
    ask();
  }
  void ask_xml(const std::string& devices) {
    const std::string xml = domain_text('a', devices);
    request.upsert = {};
    request.upsert.vms["a"].domain = domain::read(xml, "a").facts;
    request.upsert.domain_xml.emplace(digest_of(xml), xml);
    ask();
  }
  void answer(NeedKind kind, const NeedAnswer& given, const Lines& nodes = {"n1", "n2"}) {
    for (const auto& [key, need] : facts.asked.needs) {
      for (const std::string& node : nodes) {
        if (need.kind == kind) facts.report.nodes[node].needs[key] = given;
      }
    }
  }
  NodeFindings evaluated() { return node_findings(request, stored, orders, kept, facts); }
  Lines found() { return finding_lines(evaluated().findings); }
};

}  // namespace

TEST_CASE_METHOD(Planning, "node questions: equal VMs share them, and unchanged ones have none") {
  ask_web(vm_keys("", "image: /a.qcow2"));
  const Questions one = facts.asked;
  CHECK(one.definitions.size() == 1);
  CHECK(found().empty());
  std::string many;
  for (int i = 0; i < 50; ++i) {
    many += "v" + std::to_string(i) + ": " + vm_keys("", "image: /a.qcow2") + ", ";
  }
  declare("vms: { " + many + " }");
  ask();
  CHECK(facts.asked.needs.size() == one.needs.size());
  CHECK(facts.asked.images == one.images);
  answer(NeedKind::bridge, {CheckCause::missing});
  CHECK(found() == Lines{"vms.v0.networks.eth0 plan_no_node_provides"});
  CHECK(evaluated().problems.at(0).vms.size() == 50);
  store();
  ask();
  CHECK(facts.asked.empty());
}

TEST_CASE_METHOD(Planning, "node questions: a changed VM is asked only about what is new") {
  ask_web();
  store();
  ask_web(vm_keys("isos: [/a.iso]"));
  REQUIRE(facts.asked.needs.size() == 1);
  answer(NeedKind::readable_path, {CheckCause::missing});
  CHECK(found() == Lines{"vms.web.isos plan_no_node_provides"});
}

TEST_CASE_METHOD(Planning, "node findings: a bridge that no node has is an error only if new") {
  ask_web();
  answer(NeedKind::bridge, {CheckCause::missing});
  CHECK(found() == kBridgeError);
  SECTION("a rebuild") {
    request.existed = true;
  }
  SECTION("a resource agent may create it") {
    request.upsert.resources["bridge"] = {};
    request.upsert.vms["web"].policy.resources = {"bridge"};
  }
  SECTION("a rollback") {
    request.rollback_to = ConfigVersion(1);
  }
  SECTION("a restore") {
    request.from_point = true;
  }
  SECTION("the domain runs") {
    facts.report.nodes["n2"].domains["web"] = {.active = true};
  }
  SECTION("it is unmanaged") {
    request.upsert.vms["web"].policy.state = DesiredState::unmanaged;
  }
  SECTION("the problem can pass") {
    answer(NeedKind::bridge, {CheckCause::no_uplink}, {"n2"});
  }
  CHECK(found() == kBridgeWarning);
}

TEST_CASE_METHOD(Planning, "node findings: a stopped VM needs its bridge, but not yet its ISO") {
  ask_web(vm_keys("state: stopped, isos: [/a.iso]"));
  answer(NeedKind::bridge, {CheckCause::missing});
  answer(NeedKind::readable_path, {CheckCause::missing});
  CHECK(std::ranges::count(found(), kBridgeError.front()) == 1);
  CHECK(std::ranges::count(found(), "vms.web.isos plan_no_node_provides?") == 1);
}

TEST_CASE_METHOD(Planning, "node findings: only the nodes that may run the VM count") {
  ask_web();
  answer(NeedKind::bridge, {CheckCause::missing}, {"n2"});
  CHECK(found() == Lines{"vms.web.networks.eth0 plan_nodes_lack?"});
  CHECK(evaluated().problems.at(0).nodes == std::set<std::string>{"n2"});
  request.upsert.vms["web"].policy.placement = PlacementRules{.allow = {"n2"}};
  CHECK(found() == kBridgeError);
  request.upsert.vms["web"].policy.placement = PlacementRules{.avoid = {"n2"}};
  CHECK(found().empty());
  request.upsert.vms["web"].policy.placement.reset();
  request.upsert.nodes["n2"].role = NodeRole::quorum;
  CHECK(found().empty());
}

TEST_CASE_METHOD(Planning, "node findings: a VLAN is named instead of the XML that it spoils") {
  ask_web(vm_keys("", "size: 1GiB", "bridge: br0, vlan: 20"));
  answer(NeedKind::definition, {CheckCause::rejected});
  CHECK(found() == Lines{"vms.web plan_no_node_provides"});
  answer(NeedKind::bridge, {CheckCause::insufficient, "no VLAN"});
  REQUIRE(found() == kBridgeError);
  CHECK(evaluated().findings[0].notice.contains(notice::need_unsuitable));
}

TEST_CASE_METHOD(Planning, "node findings: what is not answered is neither a pass nor an error") {
  ask_web();
  answer(NeedKind::bridge, {CheckCause::missing}, {"n1"});
  bool doubts_reserve = true;
  SECTION("a node is silent") {
    facts.report.nodes["n2"] = {};
  }
  SECTION("a check hangs") {
    answer(NeedKind::bridge, {CheckCause::timeout}, {"n2"});
  }
  SECTION("a node is down") {
    facts.report.nodes["n2"] = {};
    facts.report.absent = {"n2"};
    doubts_reserve = false;
  }
  CHECK(found() ==
        Lines{"vms.web plan_needs_unchecked?", "vms.web.networks.eth0 plan_nodes_lack?"});
  CHECK((evaluated().problems.back().problem.cause == CheckCause::undetermined) == doubts_reserve);
}

TEST_CASE_METHOD(Planning, "node findings: without an inquiry, everything is unchecked") {
  ask_web(vm_keys("", "image: /a.qcow2"));
  facts.report = {.not_asked = notice::inquiry_without_quorum()};
  CHECK(found() ==
        Lines{"vms.web plan_needs_unchecked?", "vms.web.disks.vda.image plan_image_unchecked?"});
  CHECK_FALSE(orders.at(0).fingerprint.is_set());
}

TEST_CASE_METHOD(Planning, "node findings: definitions past the limit are unchecked") {
  std::string many;
  for (std::size_t i = 1; i <= kMaxAskedDefinitions + 1; ++i) {
    many += "v" + std::to_string(i) + ": " + vm_keys("vcpus: " + std::to_string(i)) + ", ";
  }
  declare("vms: { " + many + " }");
  ask();
  CHECK(facts.asked.definitions.size() == kMaxAskedDefinitions);
  CHECK(evaluated().findings.at(0).notice.contains(notice::inquiry_over_limit));
}

TEST_CASE_METHOD(Planning, "node findings: a missing disk of own XML may still be restored") {
  ask_xml(file_disk("/srv/a.img"));
  answer(NeedKind::writable_file, {CheckCause::missing});
  CHECK(found() == Lines{"vms.a.domain plan_no_node_provides?"});
}

TEST_CASE_METHOD(Planning, "node findings: an image must exist and fit, unless its volume does") {
  ask_web(vm_keys("", "image: /a.qcow2, size: 1GiB"));
  CHECK(found() == Lines{"vms.web.disks.vda.size plan_image_too_large"});
  CHECK(orders.at(0).fingerprint == kFile);
  facts.report.nodes["n1"].images.begin()->second = {CheckCause::missing};
  facts.report.nodes["n2"].images.clear();
  CHECK(found() == Lines{"vms.web.disks.vda.image plan_image_unchecked?"});
  facts.report.absent = {"n2"};
  CHECK(found() == Lines{"vms.web.disks.vda.image image_missing"});
  orders[0].may_exist = true;
  CHECK(found() == Lines{"vms.web.disks.vda.image image_missing?"});
  CHECK((orders[0].fingerprint.is_set() && !orders[0].fingerprint.matches(kFile)));
}

TEST_CASE_METHOD(Planning, "node findings: a volume of an earlier attempt has the same image") {
  ask_web(vm_keys("", "image: /a.qcow2"));
  kept = std::exchange(orders, {});
  kept[0].fingerprint = kFile;
  CHECK(found().empty());
  kept[0].fingerprint.inode = Digest(8);
  CHECK(found() == Lines{"vms.web.disks.vda config_volume_outdated"});
}

TEST_CASE_METHOD(Planning, "NAT: an interface gets a warning by its type, bridge or network") {
  const Lines nat{"vms.a.domain config_nat_network?"};
  ask_xml(interface_text("user", ""));
  CHECK(found() == Lines{"vms.a.domain config_user_network?"});
  ask_xml(interface_text("bridge", "bridge='virbr12'"));
  CHECK(found() == nat);
  ask_xml(interface_text("bridge", "bridge='virbridge'"));
  CHECK(found().empty());
  ask_xml(interface_text("network", "network='lan'"));
  CHECK(check_nat_networks(request.upsert, "a").empty());
  answer(NeedKind::network, {.uses_nat = true}, {"n2"});
  CHECK(found() == nat);
  ask_xml(interface_text("network", "network='default'"));
  CHECK(found().empty());
  CHECK(finding_lines(check_nat_networks(request.upsert, "a")) == nat);
}

}  // namespace node_findings_test
