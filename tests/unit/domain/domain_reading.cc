// Sizes, devices and needs, as they are read from domain XML.

#include "clusterd/domain/domain.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/model/config/exclusive_needs.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace domain_reading_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

constexpr std::uint64_t kGiB = 1ULL << 30;
const std::string kMemory = "<memory unit='GiB'>2</memory>";
const std::string kCells =
    "<vcpu>2</vcpu><cpu><numa><cell id='0' cpus='0' memory='3' unit='GiB'/>"
    "<cell id='1' cpus='1' memory='1048576'/></numa></cpu>";
const std::string kDimm =
    "<memory model='dimm'><target><size unit='G'>1</size><node>1</node></target></memory>";

DomainFacts facts_of(const std::string& xml) {
  const domain::Reading reading = domain::read(xml);
  for (const auto& problem : reading.problems) FAIL(problem.message);
  return reading.facts;
}

Resources size_of(const std::string& elements, const std::string& devices = "") {
  return facts_of(domain_text('a', devices, elements)).size;
}

bool is_rejected(const std::string& elements, const std::string& devices = "") {
  return !domain::read(domain_text('a', devices, elements)).problems.empty();
}

std::set<Need> device_needs(const std::string& devices) {
  std::set<Need> needs;
  for (const auto& [key, device] : facts_of(domain_text('a', devices)).devices) {
    needs.insert(device.needs.begin(), device.needs.end());
  }
  return needs;
}

std::string interface_text(const std::string& type, const std::string& content) {
  return "<interface type='" + type + "'><mac address='52:54:00:AA:00:01'/>" + content +
         "</interface>";
}

}  // namespace

TEST_CASE("domain: memory is computed by libvirt's rules") {
  CHECK(size_of("<memory>1024</memory>").memory == 1 << 20);
  CHECK(size_of("<memory unit='gib'>2</memory>").memory == 2 * kGiB);
  CHECK(size_of("<memory unit='g'>2</memory>").memory == 2 * kGiB);
  CHECK(size_of("<memory unit='Gb'>2</memory>").memory == 2'000'000'000);
  CHECK(size_of("<memory unit='BYTE'>4096</memory>").memory == 4096);
  CHECK(size_of(kMemory + "<currentMemory>1024</currentMemory>").memory == 2 * kGiB);
  CHECK(size_of(kMemory + "<maxMemory slots='2' unit='T'>1</maxMemory>").memory == 2 * kGiB);
  CHECK(size_of(kMemory + kCells).memory == 4 * kGiB);
  CHECK(size_of(kCells).memory == 4 * kGiB);
  CHECK(size_of("<memory unit='GiB'>64</memory>" + kCells, kDimm).memory == 5 * kGiB);
  CHECK(size_of(kMemory, kDimm).memory == 2 * kGiB);
  CHECK(is_rejected(""));
  CHECK(is_rejected("<memory>0</memory>"));
  CHECK(is_rejected("<memory unit='EiB'>16</memory>"));
  CHECK(is_rejected("<memory unit='Gi'>1</memory>"));
}

TEST_CASE("domain: only the vCPUs that are online count") {
  CHECK(size_of(kMemory).vcpus == 1);
  CHECK(size_of(kMemory + "<vcpu current='2'>64</vcpu>").vcpus == 2);
  CHECK(size_of(kMemory + "<vcpu current='1'>4</vcpu><vcpus><vcpu id='0' enabled='yes'/>" +
                "<vcpu id='1' enabled='no'/><vcpu id='2' enabled='yes'/></vcpus>")
            .vcpus == 2);
  const std::string topology = "<cpu><topology sockets='2' cores='2' threads='2'/></cpu>";
  CHECK(size_of(kMemory + "<vcpu current='3'>8</vcpu>" + topology).vcpus == 3);
  CHECK(is_rejected(kMemory + "<vcpu>4</vcpu>" + topology));
  CHECK(is_rejected(kMemory + "<vcpu current='3'>2</vcpu>"));
}

TEST_CASE("domain: a disk has its source and its backing chain") {
  const Devices devices = facts_of(domain_text('a', file_disk("/san/./top",
                                                              "<backingStore type='block'>"
                                                              "<source dev='/dev/mapper/vg-base'/>"
                                                              "<backingStore/></backingStore>")))
                              .devices;
  CHECK(devices == Devices{{"disk/vda",
                            {"/san/top",
                             {"/dev/vg/base"},
                             false,
                             {{NeedKind::writable_file, "/san/./top"},
                              {NeedKind::readable_path, "/dev/mapper/vg-base"}}}}});
  const std::string optional = disk_text("file", "<source file='/a' startupPolicy='optional'/>");
  CHECK(facts_of(domain_text('a', optional)).devices == Devices{{"disk/vda", {"/a"}}});
  CHECK(is_rejected(kMemory, file_disk("/a") + file_disk("/b")));
  CHECK(is_rejected(kMemory, file_disk("/a") + disk_text("block", "<source dev='//a'/>", "vdb")));
}

TEST_CASE("domain: a network disk has what is needed to open it") {
  const std::string uuid = "11111111-2222-4333-8444-555555555555";
  CHECK(device_needs(disk_text(
            "network", "<auth username='vm'><secret type='ceph' uuid='" + uuid +
                           "'/></auth><source protocol='rbd' name='p/i'><host name='B' "
                           "port='6789'/><host name='2001:db8:0::1'/><encryption format='luks'>"
                           "<secret type='passphrase' usage='key'/></encryption></source>")) ==
        std::set<Need>{{NeedKind::network_disk,
                        "rbd:p/i at [2001:db8::1],b",
                        {{need_detail::kProtocol, "rbd"},
                         {need_detail::kImage, "p/i"},
                         {need_detail::kHosts, "b:6789,[2001:db8::1]"},
                         {need_detail::kUser, "vm"},
                         {need_detail::kSecretUuid, uuid},
                         {need_detail::kWritable, "yes"}}},
                       {NeedKind::secret, uuid},
                       {NeedKind::secret,
                        "key",
                        {{need_detail::kUsage, "volume"}, {need_detail::kDecrypts, "yes"}}}});
}

TEST_CASE("domain: each kind of device has its needs") {
  const std::vector<std::pair<std::string, std::set<Need>>> cases{
      {interface_text("bridge", "<source bridge='br0'/><filterref filter='f'/>"),
       {{NeedKind::bridge, "br0"}, {NeedKind::nwfilter, "f"}}},
      {interface_text("bridge", "<source network='lan' bridge='br0'/>"),
       {{NeedKind::network, "lan"}}},
      {interface_text("direct", "<source dev='eth0'/>"), {{NeedKind::host_interface, "eth0"}}},
      {"<hostdev type='pci'><source><address bus='0x41' slot='010' function='1'/></source>"
       "</hostdev>",
       {{NeedKind::pci_device, "0000:41:08.1"}}},
      {"<hostdev type='usb'><source><vendor id='0x46D'/><product id='0xc52b'/></source></hostdev>",
       {{NeedKind::usb_device, "046d:c52b"}}},
      {"<hostdev type='usb'><source startupPolicy='optional'><vendor id='1'/></source></hostdev>",
       {}},
      {"<filesystem><source dir='/srv'/><target dir='t'/></filesystem>",
       {{NeedKind::directory, "/srv"}}},
      {"<tpm><backend type='emulator'/></tpm>", {{NeedKind::program, "swtpm"}}},
      {"<graphics type='vnc' port='5901'/>", {{NeedKind::tcp_port, "5901"}}},
      {"<graphics type='vnc' port='5901' autoport='yes'/><graphics type='spice' port='-1'/>", {}},
      {"<disk type='file' device='cdrom'><source file='/a.iso'/><target dev='sda'/></disk>",
       {{NeedKind::readable_path, "/a.iso"}}},
      {"<disk type='file' device='cdrom'><target dev='sda'/></disk>", {}}};
  for (const auto& [device, needs] : cases) {
    INFO(device);
    CHECK(device_needs(device) == needs);
  }
}

TEST_CASE("domain: only the types kvm and qemu are accepted") {
  const auto problems = [](const std::string& type) {
    std::string xml = domain_text('a', "");
    return domain::read(xml.replace(xml.find("kvm"), 3, type)).problems.size();
  };
  for (const char* type : {"kvm", "qemu"}) CHECK(problems(type) == 0);
  for (const char* type : {"test", "xen", "lxc", "KVM", ""}) CHECK(problems(type) == 1);
}

TEST_CASE("domain: devices collide if only one guest on a host can have them") {
  const auto collide = [](const std::string& one, const std::string& other) {
    const auto mine = exclusive_needs(facts_of(domain_text('a', one)).devices);
    const auto theirs = exclusive_needs(facts_of(domain_text('b', other)).devices);
    return !mine.empty() && !theirs.empty() && needs_collide(*mine.begin(), *theirs.begin());
  };
  const auto usb = [](const std::string& address) {
    return "<hostdev type='usb'><source><vendor id='1'/><product id='2'/>" + address +
           "</source></hostdev>";
  };
  const auto scsi = [](const std::string& more) {
    return "<hostdev type='scsi'><source><adapter name='scsi_host2'/></source>" + more +
           "</hostdev>";
  };
  const auto vnc = [](const std::string& address) {
    return "<graphics type='vnc' port='5901' listen='" + address + "'/>";
  };
  const auto tpm = [](const std::string& path) {
    return "<tpm><backend type='passthrough'><device path='" + path + "'/></backend></tpm>";
  };
  const std::string pci = "<source><address type='pci' bus='0x41'/></source>";
  CHECK(collide("<hostdev type='pci'>" + pci + "</hostdev>", interface_text("hostdev", pci)));
  CHECK(collide(usb(""), usb("<address bus='1' device='2'/>")));
  CHECK_FALSE(collide(usb("<address bus='1' device='3'/>"), usb("<address bus='1' device='2'/>")));
  CHECK(collide(vnc("0.0.0.0"), vnc("192.0.2.1")));
  CHECK_FALSE(collide(vnc("192.0.2.2"), vnc("192.0.2.1")));
  for (const std::string& device :
       {scsi(""), tpm("/dev/tpm0"), interface_text("vdpa", "<source dev='/dev/vhost-vdpa-0'/>"),
        interface_text("direct", "<source dev='eth0' mode='passthrough'/>")}) {
    CHECK(collide(device, device));
  }
  for (const std::string& device : {scsi("<shareable/>"), tpm("/dev/tpmrm0"),
                                    interface_text("direct", "<source dev='eth0'/>")}) {
    CHECK_FALSE(collide(device, device));
  }
}

TEST_CASE("domain: firmware, huge pages and pinning are needs, but the NVRAM file is not") {
  const DomainFacts facts = facts_of(
      domain_text('a', kDimm,
                  kCells + "<memoryBacking><hugepages><page size='1' unit='G' nodeset='0-1,^1'/>"
                           "<page size='2048'/></hugepages></memoryBacking>"
                           "<cputune><vcpupin vcpu='0' cpuset='4-5'/></cputune>",
                  "<loader>/code</loader><nvram template='/vars'>/nvram/a</nvram>"));
  CHECK(facts.needs == std::set<Need>{{NeedKind::readable_path, "/code"},
                                      {NeedKind::readable_path, "/vars"},
                                      {NeedKind::huge_pages, "1048576", {}, 3 * kGiB},
                                      {NeedKind::huge_pages, "2048", {}, 2 * kGiB},
                                      {NeedKind::host_cpus, "4-5"},
                                      {NeedKind::definition, ""}});
  CHECK(facts.devices == Devices{{"nvram", {"/nvram/a"}}});
  CHECK(exclusive_disks(facts.devices).empty());
}

TEST_CASE("xml diff: changed lines are shown with their context, and layout is ignored") {
  CHECK(domain::xml_diff("<a y='1' x=\"2\"><!-- c --><b> t </b></a>",
                         "<a x='2' y='1'>\n\t<b>t</b>\n</a>")
            .empty());
  CHECK(domain::xml_diff("<a><b/><c v='1'/></a>", "<a><b/><c v='2'/></a>") ==
        "@@ -1,4 +1,4 @@\n <a>\n   <b/>\n-  <c v='1'/>\n+  <c v='2'/>\n </a>\n");
  CHECK(domain::xml_diff("", "<a/>").ends_with("@@\n+<a/>\n"));
}

TEST_CASE("xml diff: a changed credential is a changed line, but is not shown") {
  const auto [prefix, suffix] = GENERATE(table<std::string, std::string>(
      {{"<graphics passwd='", "'/>"},
       {"<cookies><cookie name='a'>", "</cookie></cookies>"},
       {"<qemu:commandline><qemu:arg value='", "'/></qemu:commandline>"},
       {"<sysinfo type='fwcfg'><entry name='opt/a'>", "</entry></sysinfo>"},
       {"<description>root password: ", "</description>"},
       {"<graphics passwd='", ""}}));
  const std::string diff = domain::xml_diff(prefix + "zzz1" + suffix, prefix + "zzz2" + suffix);
  CHECK(diff.find("\n+") != std::string::npos);
  CHECK(diff.find("zzz") == std::string::npos);
}

}  // namespace domain_reading_test
