// Declarations that would expose the secret of a fence device, or the connection of a mirror.
#include "clusterd/config/exposure_findings.h"

#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/config/node_facts.h"
#include "clusterd/config/node_findings.h"
#include "clusterd/domain/domain.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_exposure.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/vm/volume.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"
#include "tests/support/generated_change.h"

namespace exposure_findings_test {

using clusterd::FenceDevice;
using clusterd::KgInput;
using clusterd::LinkAnswer;

namespace {

using Lines = std::vector<std::string>;

constexpr const char* kKeyFile = "/etc/clusterd/secrets/kg";

struct Exposing : clusterd::test::GeneratedChange {
  LinkAnswer link{{"br0"}, true, {"lan"}, {"direct"}};  // of n2 to 10.0.0.1 and 10.0.0.3
  KgInput key = KgInput::any;                           // of n2
  std::set<std::string> running;

  Exposing() { request.upsert = {}; }

  void add_mirror(const std::string& name, const std::string& address) {
    clusterd::MirrorDeclaration& mirror = request.upsert.mirrors[name];
    mirror.nodes = {"n1", "n2"};
    mirror.existing["n1"].address = address;
    mirror.existing["n2"].address = "10.0.0.2";
  }
  void add_vm(const std::string& type, const std::string& children) {
    const std::string xml = clusterd::test::domain_text(
        'a', "<interface type='" + type + "'><mac address='52:54:00:00:00:01'/>" + children +
                 "</interface>");
    request.upsert.vms["a"].domain = clusterd::domain::read(xml, "a").facts;
    request.upsert.domain_xml.emplace(clusterd::digest_of(xml), xml);
  }

  // Returns the findings about exposures, from the answers to what the plan has asked.
  Lines found() {
    std::vector<clusterd::VolumeOrder> orders;
    clusterd::config::NodeFacts facts{clusterd::config::node_questions(request, stored, {}, {})};
    facts.report.nodes["n1"] = {};
    clusterd::Answers& answers = facts.report.nodes["n2"];
    for (const char* address : {"10.0.0.1", "10.0.0.3"}) {
      if (facts.asked.addresses.contains(address)) answers.links[address] = link;
    }
    for (const std::string& file : facts.asked.kg_files) answers.kg_files[file] = key;
    for (const std::string& name : running) answers.domains[name].active = true;
    Lines lines = clusterd::test::finding_lines(
        clusterd::config::node_findings(request, stored, orders, {}, facts).findings);
    std::erase_if(lines, [](const auto& line) { return line.find("_exposed") == line.npos; });
    return lines;
  }
  bool rejects(const std::string& type, const std::string& children) {
    add_vm(type, children);
    return found() == Lines{"vms.a.domain config_mirror_exposed"};
  }
  bool rejects(const FenceDevice& device) {
    request.upsert.fence_devices["d"] = device;
    return found() == Lines{"fence_devices.d config_fence_secret_exposed"};
  }
};

}  // namespace

TEST_CASE_METHOD(Exposing, "exposure: a new guest that escapes a mirror's filter is rejected") {
  add_mirror("m", "10.0.0.1");
  store();
  CHECK(rejects("direct", "<source dev='br0'/>"));
  CHECK(rejects("bridge", "<source bridge='br0'/><target dev='web0'/>"));
  CHECK(rejects("network", "<source network='lan'/><target dev='web0'/>"));
  CHECK(rejects("network", "<source network='direct'/>"));
  for (const char* harmless :
       {"<source bridge='br0'/>", "<source bridge='br0'/><target dev='vnet3'/>",
        "<source bridge='br1'/><target dev='web0'/>"}) {
    add_vm("bridge", harmless);
    CHECK(found().empty());
  }
  link.is_bridged = false;  // Open vSwitch
  CHECK(rejects("bridge", "<source bridge='br0'/><virtualport type='openvswitch'/>"));
  CHECK(rejects("network", "<source network='lan'/>"));
  add_vm("bridge", "<source bridge='br0'/><vlan><tag id='7'/></vlan>");
  CHECK(found() == Lines{"vms.a.domain config_mirror_exposed?"});
}

TEST_CASE_METHOD(Exposing, "exposure: a guest that has worked, or runs elsewhere, is accepted") {
  const Lines warning{"vms.a.domain config_mirror_exposed?"};
  add_mirror("m", "10.0.0.1");
  REQUIRE(rejects("direct", "<source dev='br0'/>"));
  SECTION("a restore") {
    request.existed = true;
    CHECK(found() == warning);
  }
  SECTION("an adoption") {
    running = {"a"};
    CHECK(found() == warning);
  }
  SECTION("a rule") {
    request.upsert.vms["a"].policy.placement.emplace().allow = {"n1"};
    CHECK(found().empty());
  }
  SECTION("an edit of the VM, and another address of a copy") {
    store();
    add_vm("direct", "<source dev='br0'/><model type='virtio'/>");
    add_mirror("m", "10.0.0.3");
    CHECK(found().empty());
  }
}

TEST_CASE_METHOD(Exposing,
                 "exposure: the first mirror on the network of such a guest is rejected") {
  add_vm("direct", "<source dev='br0'/>");
  store();
  request.upsert = {};
  add_mirror("m", "10.0.0.1");
  CHECK(found() == Lines{"vms.a.domain config_mirror_exposed"});
}

TEST_CASE_METHOD(Exposing, "exposure: a new fence device must hide its secrets") {
  CHECK(rejects({"fence_vmware"}));
  CHECK_FALSE(rejects({"fence_vmware_rest"}));
  CHECK(rejects({"fence_apc_snmp", {{"snmpset-path", "/usr/local/bin/snmpset"}}}));
  CHECK_FALSE(rejects({"fence_apc_snmp", {{"snmpset_path", "/usr/bin/snmpset"}}}));
  FenceDevice bmc{"fence_ipmilan", {}, {{"hexadecimal_kg", kKeyFile}}};
  key = KgInput::none;
  CHECK(rejects(bmc));
  key = KgInput::environment;
  CHECK_FALSE(rejects(bmc));
  bmc.options = {{"use_sudo", "1"}};
  CHECK(rejects(bmc));
  bmc.options = {{"ipmitool_path", "/usr/local/bin/wrapper"}};
  CHECK(rejects(bmc));
  key = KgInput::any;
  CHECK_FALSE(rejects(bmc));
}

TEST_CASE_METHOD(Exposing, "exposure: a fence device that has worked stays editable") {
  const Lines warning{"fence_devices.d config_fence_secret_exposed?"};
  key = KgInput::none;
  REQUIRE(rejects({"fence_ipmilan", {}, {{"hexadecimal_kg", kKeyFile}}}));
  request.existed = true;
  CHECK(found() == warning);
  request.existed = false;
  store();
  CHECK(found().empty());
  request.upsert.fence_devices["d"].options["ip"] = "10.0.0.9";
  CHECK(found() == warning);
}

TEST_CASE("exposure: only whole bytes of an IPMI key count, and not its padding") {
  CHECK(clusterd::kg_input_of("1001f0a1") == KgInput::any);
  CHECK(clusterd::kg_input_of("11220000") == KgInput::any);
  CHECK(clusterd::kg_input_of("110A22") == KgInput::environment);
  CHECK(clusterd::kg_input_of("0a0022") == KgInput::none);
}

}  // namespace exposure_findings_test
