// One disk in two VMs is rejected however it is spelled, and different disks are accepted.
#include <algorithm>

#include "clusterd/domain/domain.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/exclusive_needs.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/host_devices.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace disk_conflicts_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

Configuration config_of(const std::vector<std::string>& domains) {
  Configuration config;
  config.nodes["n1"];
  config.cluster.reserve_host_failures = 0;
  for (const std::string& xml : domains) {
    const domain::Reading reading = domain::read(xml);
    REQUIRE(reading.problems.empty());
    config.vms[config.vms.empty() ? "a" : "b"].domain = reading.facts;
    config.domain_xml[reading.facts.xml] = xml;
  }
  return config;
}

std::vector<Finding> findings_of(const std::string& a, const std::string& b) {
  return check(config_of({domain_text('a', a), domain_text('b', b)}));
}

bool conflict(const std::string& a, const std::string& b) {
  const auto has_error = [](const std::vector<Finding>& findings) {
    return std::ranges::count(findings, Severity::error, &Finding::severity) != 0;
  };
  const bool found = has_error(findings_of(a, b));
  CHECK(has_error(findings_of(b, a)) == found);
  return found;
}

std::string block(const std::string& path) {
  return disk_text("block", "<source dev='" + path + "'/>");
}
std::string host(const std::string& name, const std::string& port = "") {
  return "<host name='" + name + (port.empty() ? "" : "' port='" + port) + "'/>";
}
std::string remote(const std::string& protocol, const std::string& name,
                   const std::string& content = "") {
  return disk_text("network", "<source protocol='" + protocol + "' name='" + name + "'>" + content +
                                  "</source>");
}
std::string overlay(const std::string& path, const std::string& base) {
  return file_disk(path, "<backingStore type='file'><source file='" + base + "'/></backingStore>");
}

const std::string kWwn = "6001405aaaabbbbccccddddeeeeffff0";
const std::string kKey =
    "<auth username='u'><secret type='ceph' uuid='11111111-2222-4333-8444-555555555555'/></auth>";

}  // namespace

TEST_CASE("disk conflicts: the query of a URL distinguishes disks, but is not shown") {
  const auto signed_url = [](const std::string& token) {
    return disk_text("network", "<source protocol='https' name='a' query='token=" + token + "'>" +
                                    host("store") + "</source>");
  };
  CHECK(conflict(signed_url("one"), signed_url("one")));
  CHECK_FALSE(conflict(signed_url("one"), signed_url("two")));
  const DomainFacts facts = domain::read(domain_text('a', signed_url("one"))).facts;
  CHECK(facts.devices.at("disk/vda").writes.find("token") == std::string::npos);
}

TEST_CASE("disk conflicts: two spellings of one disk are rejected") {
  CHECK(conflict(file_disk("/san/a"), file_disk("//san/x/.././a")));
  CHECK(conflict(file_disk("/dev/vg/a"), block("/dev/vg/a")));
  CHECK(conflict(block("/dev/my-vg/a-b"), block("/dev/mapper/my--vg-a--b")));
  CHECK(conflict(block("/dev/vg/a"), block("/dev/disk/by-id/dm-name-vg-a")));
  CHECK(conflict(block("/dev/disk/by-id/wwn-0x" + kWwn), block("/dev/mapper/3" + kWwn)));
  CHECK(conflict(block("/dev/disk/by-id/scsi-3" + kWwn),
                 block("/dev/disk/by-id/dm-uuid-mpath-3" + kWwn)));
  CHECK(conflict(remote("nbd", "e", host("Store.")), remote("nbd", "e", host("store", "10809"))));
  CHECK(conflict(remote("nbd", "", host("::1")), remote("nbd", "", host("0:0::1"))));
  CHECK(conflict(remote("iscsi", "iqn.a:T", host("p1")), remote("iscsi", "iqn.a:t/0", host("p2"))));
  CHECK(conflict(remote("iscsi", "iqn.a:t/1", host("p1")),
                 block("/dev/disk/by-path/ip-192.0.2.1:3260-iscsi-iqn.a:t-lun-1")));
  CHECK(conflict(remote("rbd", "p/i", host("a") + host("b", "3300")),
                 remote("rbd", "p/i", host("c") + host("B", "6789"))));
  CHECK(conflict(remote("rbd", "rbd/i", host("a")), remote("rbd", "i")));
  CHECK(conflict(remote("rbd", "p/i", host("a")), block("/dev/rbd/p/i")));
  CHECK(conflict(remote("rbd", "p/i", host("a") + kKey), remote("rbd", "p/i", host("b") + kKey)));
  CHECK(conflict(remote("gluster", "v/a", host("g")), remote("gluster", "v//a", host("g"))));
}

TEST_CASE("disk conflicts: different disks are accepted") {
  CHECK_FALSE(conflict(file_disk("/san/a"), file_disk("/san/A")));
  CHECK_FALSE(conflict(file_disk("/san/a at b"), file_disk("/san/a")));
  CHECK_FALSE(conflict(block("/dev/a-b/c"), block("/dev/mapper/a-b--c")));
  CHECK_FALSE(conflict(remote("nbd", "", host("s")), remote("nbd", "", host("s", "10810"))));
  CHECK_FALSE(conflict(remote("nbd", "e", host("s")), remote("nbd", "e", host("t"))));
  CHECK_FALSE(conflict(remote("iscsi", "iqn.a:t"), remote("iscsi", "iqn.a:t/1")));
  CHECK_FALSE(conflict(remote("rbd", "p/i"), remote("rbd", "q/i")));
  CHECK_FALSE(conflict(remote("rbd", "p/i"), remote("rbd", "p/i", "<snapshot name='s'/>")));
  const auto two_clusters =
      findings_of(remote("rbd", "p/i", host("a")), remote("rbd", "p/i", host("b")));
  REQUIRE(two_clusters.size() == 1);
  CHECK(two_clusters[0].notice == notice::config_disk_possibly_shared);
  CHECK(two_clusters[0].severity == Severity::warning);
}

TEST_CASE("disk conflicts: a disk is shared only if no VM writes it, or all writers agree") {
  const std::string shareable = file_disk("/a", "<shareable/>");
  const std::string readonly = file_disk("/a", "<readonly/>");
  CHECK_FALSE(conflict(shareable, shareable));
  CHECK_FALSE(conflict(readonly, readonly));
  CHECK_FALSE(conflict(shareable, readonly));
  CHECK_FALSE(conflict(overlay("/b", "/a"), overlay("/c", "/a")));
  CHECK_FALSE(conflict(file_disk("/a", "<transient/>"), readonly));
  CHECK(conflict(shareable, file_disk("/a")));
  CHECK(conflict(readonly, file_disk("/a")));
  CHECK(conflict(overlay("/b", "/a"), file_disk("/a")));
  CHECK(conflict(overlay("/b", "/a"), shareable));
}

TEST_CASE("disk conflicts: two VMs cannot have one NVRAM file") {
  const std::string memory = "<memory>1024</memory>";
  const auto findings = check(
      config_of({domain_text('a', "", memory, "<nvram>/v</nvram>"),
                 domain_text('b', "", memory, "<nvram type='file'><source file='/v'/></nvram>")}));
  REQUIRE(findings.size() == 1);
  CHECK(findings[0].notice == notice::config_duplicate_disk("/v", "a"));
}

TEST_CASE("domain warnings: a small `memory` and unrestricted hardware are reported") {
  Configuration config = config_of(
      {domain_text('a', "<hostdev type='pci'><source><address bus='1'/></source></hostdev>",
                   "<memory unit='G'>2</memory><memoryBacking><hugepages/></memoryBacking>")});
  VmPolicy& policy = config.vms["a"].policy;
  policy.memory = 1ULL << 30;
  const auto findings = check(config);
  REQUIRE(findings.size() == 3);
  CHECK(findings[0].notice == notice::config_huge_pages_unrestricted);
  CHECK(findings[1].notice == notice::config_host_device_unrestricted("0000:01:00.0"));
  CHECK(findings[2].notice == notice::config_memory_below_domain);
  CHECK(std::ranges::count(findings, Severity::warning, &Finding::severity) == 3);
  policy.memory = 3ULL << 30;
  policy.placement.emplace().allow = {"n1"};
  CHECK(check(config).empty());
}

TEST_CASE("domain warnings: pinning, and one fixed port in two VMs, are reported") {
  const std::string vnc = "<graphics type='vnc' port='5901'/>";
  Configuration config =
      config_of({domain_text('a', vnc, "<memory>1024</memory><vcpu cpuset='8'>1</vcpu>"),
                 domain_text('b', vnc)});
  const auto findings = check(config);
  REQUIRE(findings.size() == 2);
  CHECK(findings[0].notice == notice::config_pinning_unrestricted);
  CHECK(findings[1].notice == notice::config_port_twice("5901", "a"));
  config.nodes["n2"];
  config.vms["a"].policy.placement.emplace().anti_affinity = {"b"};
  CHECK(std::ranges::count(check(config, Purpose::plan), "vms.b.domain", &Finding::path) == 0);
}

TEST_CASE("domain warnings: too many VMs with one fixed port are rejected") {
  Configuration config = config_of({domain_text('a', "<graphics type='vnc' port='5901'/>")});
  const VmDeclaration model = config.vms.at("a");
  const auto is_rejected = [&] {
    return std::ranges::any_of(check(config), [](const Finding& finding) {
      return finding.notice == notice::config_too_many_rivals &&
             finding.severity == Severity::error;
    });
  };
  while (config.vms.size() < kMaxExclusiveUsers) {
    config.vms["b" + std::to_string(config.vms.size())] = model;
  }
  CHECK_FALSE(is_rejected());
  config.vms["c"] = model;
  CHECK(is_rejected());
}

}  // namespace disk_conflicts_test
