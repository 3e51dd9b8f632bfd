// The samples are the fuzz corpus: shortened output of libvirt 9.0 with QEMU 7.2.
#include "resource-agents/libvirt/inventory/host_capabilities.h"

#include <fstream>
#include <iterator>

#include "clusterd/base/serialize.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace host_capabilities_test {

using namespace clusterd;
using namespace clusterd::libvirt;

namespace {

using Names = std::set<std::string>;

std::string sample(const std::string& name) {
  std::ifstream in(test::source_file("tests/fuzz/corpus/host_capabilities/" + name));
  std::string text{std::istreambuf_iterator<char>(in), {}};
  REQUIRE_FALSE(text.empty());
  return text;
}

HostFacts facts_of(const std::string& virt_type) {
  HostFacts facts;
  facts.virt_type = virt_type;
  return facts;
}

HostFacts read(const std::string& virt_type, const std::string& host, const std::string& domain) {
  HostFacts facts = facts_of(virt_type);
  read_capabilities(host, facts);
  read_domain_capabilities(domain, facts);
  return facts;
}

std::string host_model(const std::string& inside) {
  return "<domainCapabilities><domain>kvm</domain><cpu><mode name='host-model' supported='yes'>"
         "<model>EPYC</model><vendor>AMD</vendor>" +
         inside + "</mode></cpu></domainCapabilities>";
}

Digest features(const std::string& inside) {
  HostFacts facts = facts_of("kvm");
  read_domain_capabilities(host_model(inside), facts);
  return facts.cpu_features;
}

}  // namespace

TEST_CASE("host capabilities: the KVM and emulation capabilities of a real host are read") {
  const HostFacts kvm = read("kvm", sample("host.xml"), sample("domain-kvm.xml"));
  CHECK(kvm.cpu_vendor == "AMD");
  CHECK(kvm.cpu_model == "EPYC-Milan");
  CHECK(kvm.cpu_features != Digest{});
  CHECK(kvm.cpu_models == Names{"486", "pentium", "pentium2", "pentium3"});
  CHECK(kvm.machines.size() == 60);
  CHECK(kvm.machines.contains("pc-i440fx-7.2"));
  CHECK(kvm.machines.contains("q35"));
  CHECK_FALSE(kvm.machines.contains("pc-i440fx-7.3"));
  const HostFacts qemu = read("qemu", sample("host.xml"), sample("domain-qemu.xml"));
  CHECK(qemu.cpu_model == "EPYC");
  CHECK(qemu.cpu_models.contains("qemu64"));
  CHECK_FALSE(qemu.cpu_models.contains("EPYC"));
  CHECK(qemu.machines == kvm.machines);
  CHECK(qemu.cpu_features != kvm.cpu_features);
}

TEST_CASE("host capabilities: the replicated facts of a host are small") {
  StringSink sink;
  write(sink, read("qemu", sample("host.xml"), sample("domain-qemu.xml")));
  CHECK(std::move(sink).take().size() < 2048);  // 64 such hosts: 128 KiB at most
}

TEST_CASE("host capabilities: XML for another domain type is ignored") {
  const HostFacts facts = read("qemu", sample("test-driver.xml"), sample("domain-kvm.xml"));
  CHECK(facts == facts_of("qemu"));
  CHECK(read("xen", sample("host.xml"), "").machines.empty());
}

TEST_CASE("host capabilities: without host-model, the host CPU is used and has no digest") {
  const HostFacts facts = read("kvm", sample("host.xml"), "");
  CHECK(facts.cpu_model == "kvm64");
  CHECK(facts.cpu_vendor == "AMD");
  CHECK(facts.cpu_features == Digest{});
}

TEST_CASE("host capabilities: only CPU models that are marked as usable count") {
  const HostFacts facts = read("kvm", "", sample("maxphysaddr.xml"));
  CHECK(facts.cpu_model == "Skylake-Server");
  CHECK(facts.cpu_models == Names{"Skylake-Server"});
}

TEST_CASE("host capabilities: the digest depends on the features but not on their order") {
  const std::string ss = "<feature policy='require' name='ss'/>";
  const std::string no_vme = "<feature policy='disable' name='vme'/>";
  CHECK(features(ss + no_vme) == features(no_vme + ss));
  CHECK(features(ss) != features(ss + no_vme));
  CHECK(features(ss) != features("<feature policy='disable' name='ss'/>"));
  CHECK(features("") != Digest{});
  CHECK(features("<maxphysaddr mode='passthrough' limit='46'/>") !=
        features("<maxphysaddr mode='passthrough' limit='39'/>"));
}

TEST_CASE("host capabilities: the machine types of other domain types are omitted") {
  HostFacts facts = facts_of("kvm");
  read_capabilities(
      "<capabilities><guest><arch name='x86_64'><machine>pc</machine><domain type='qemu'>"
      "<machine>old</machine></domain><domain type='kvm'><machine> new </machine></domain></arch>"
      "</guest><guest><arch name='arm'><machine>virt</machine><domain type='qemu'/></arch></guest>"
      "</capabilities>",
      facts);
  CHECK(facts.machines == Names{"new", "pc"});
}

TEST_CASE("host capabilities: invalid and unrelated XML leave the facts unchanged") {
  for (const char* xml : {"", "junk", "<domain/>", "<capabilities/>", "<domainCapabilities/>",
                          "<domainCapabilities><domain>kvm</domain><cpu><mode supported='yes' "
                          "name='host-model'/></cpu></domainCapabilities>"}) {
    CAPTURE(xml);
    CHECK(read("kvm", xml, xml) == facts_of("kvm"));
  }
}

TEST_CASE("host capabilities: the processor has a signature and address bits") {
  const HostFacts facts = read("kvm",
                               "<capabilities><host><cpu><signature family='25' model='17' "
                               "stepping='1'/><maxphysaddr mode='emulate' bits='52'/></cpu></host>"
                               "</capabilities>",
                               "");
  CHECK(facts.cpu_signature == "25/17");
  CHECK(facts.address_bits == 52);
}

TEST_CASE("host capabilities: the features do not depend on the base model") {
  const auto feature = [](const std::string& policy, const std::string& name) {
    return "<feature policy='" + policy + "' name='" + name + "'/>";
  };
  const auto on_x86 = [](const std::string& inside) {
    return host_model(inside).insert(std::string("<domainCapabilities>").size(),
                                     "<arch>x86_64</arch>");
  };
  const std::string older = "<cpu>" + feature("require", "avx2") + "</cpu>";
  const std::string newer = "<cpu>" + feature("require", "avx2") + feature("require", "gfni") +
                            feature("require", "la57") + feature("disable", "mpx") + "</cpu>";
  const Names expected{"avx2", "gfni"};
  CHECK(host_model_features(on_x86(feature("require", "gfni")), older) == expected);
  CHECK(host_model_features(on_x86("<maxphysaddr limit='52'/>" + feature("disable", "la57")),
                            newer) == expected);
  CHECK(host_model_features(on_x86(feature("require", "gfni")), "<cpu").empty());
  CHECK(base_model_query(on_x86("")) == "<cpu><arch>x86_64</arch><model>EPYC</model></cpu>");
  CHECK(base_model_query(host_model("")).empty());
}

}  // namespace host_capabilities_test
