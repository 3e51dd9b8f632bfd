// A recovery site derives its declarations from an offer that may be hostile.

#include "clusterd/base/digest.h"
#include "clusterd/base/prng.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/standby.h"
#include "clusterd/notices/plans.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"
#include "tests/support/notices.h"

namespace standby_declarations_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const std::string kMemory = "<memory unit='GiB'>2</memory>";

std::string nic(const std::string& type, const std::string& content) {
  return "<interface type='" + type + "'><mac address='52:54:00:00:00:01'/>" + content +
         "</interface>";
}

struct Offered {
  Site site;
  RecoveryPlan plan;
  VmPolicy policy;
  DeviceChanges changes;

  Offered() {
    site.journal_dir = "/replicas/journal";
    site.allow_paths = {"/replicas/", "/dev/replicas/", "rbd:replicas/"};
    site.allow_bridges = {"br-south", "default"};
    plan.site = "south";
    plan.vms = {"a"};
    plan.disks = {
        {"/vms/", "/replicas/"}, {"/vms/fast/", "/dev/replicas/"}, {"rbd:vms/", "rbd:replicas/"}};
    plan.bridges = {{"br0", "br-south"}};
  }

  StandbyPlan derive(const std::string& xml) const {
    PlanOffer offer{"shop", Digest(1), {}};
    offer.declarations.recovery_plans["shop"] = plan;
    offer.declarations.vms["a"].policy = policy;
    offer.declarations.domain_xml[Digest{}] = xml;
    if (!changes.empty()) offer.changes["a"] = changes;
    return domain::receive_offers("north", site, {{}, offer}).offer.value();
  }
  StandbyPlan accepted(const std::string& xml) const {
    StandbyPlan standby = derive(xml);
    REQUIRE(standby.problems == std::vector<Notice>{});
    return standby;
  }
  Notice refusal(const std::string& xml) const {
    const StandbyPlan standby = derive(xml);
    REQUIRE(standby.problems.size() == 1);
    CHECK(standby.declarations == Declarations{});
    return standby.problems.front();
  }
};

std::string xml_of(const StandbyPlan& standby) {
  return standby.declarations.domain_xml.begin()->second.text();
}
const Devices& devices_of(const StandbyPlan& standby) {
  return standby.declarations.vms.at("a").domain.devices;
}

}  // namespace

TEST_CASE("standby: disks, UEFI variables and bridges are mapped") {
  Offered offered;
  offered.site.ceph_secret = "00000000-0000-4000-8000-000000000077";
  const StandbyPlan standby = offered.accepted(domain_text(
      'a',
      file_disk("/vms/a.img") + disk_text("file", "<source file='/vms/fast/a'/>", "vdb") +
          disk_text("network",
                    "<source protocol='rbd' name='vms/a'><host name='mon.north'/></source>",
                    "vdc") +
          nic("bridge", "<source bridge='br0'/>"),
      kMemory,
      "<loader type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader><nvram>/vms/a.fd</nvram>"));
  const Devices& devices = devices_of(standby);
  CHECK(devices.at("disk/vda").writes == "/replicas/a.img");
  CHECK(devices.at("disk/vdb").needs.contains({NeedKind::writable_device, "/dev/replicas/a"}));
  CHECK(devices.at("disk/vdc").writes == "rbd:replicas/a");
  CHECK(devices.at("disk/vdc").needs.contains({NeedKind::secret, offered.site.ceph_secret}));
  CHECK(devices.at("nvram").writes == "/replicas/a.fd");
  CHECK(devices.at("interface/52:54:00:00:00:01").needs.contains({NeedKind::bridge, "br-south"}));
  CHECK(standby.omissions.empty());
  const RecoveryPlan& plan = standby.declarations.recovery_plans.at("shop");
  CHECK((plan.received && plan.site == "north"));
}

TEST_CASE("standby: the replica of an encrypted disk has the key of this site") {
  const std::string key = "<encryption format='luks'><secret usage='EVIL'/></encryption>";
  const std::string plain = "<source file='/vms/a'/>";
  const std::string inside = "<source file='/vms/b'>" + key + "</source>";
  for (const std::string& content :
       {inside, plain + key, plain + "<backingStore type='file'>" + inside + "</backingStore>"}) {
    Offered offered;
    const std::string xml = domain_text('a', disk_text("file", content));
    const StandbyPlan standby = offered.accepted(xml);
    CHECK(encrypted_disks(devices_of(standby)) == std::set<std::string>{"vda"});
    CHECK_THAT(xml_of(standby), Catch::Contains("usage=\"/clusterd/sites/north\""));
    CHECK_THAT(xml_of(standby), !Catch::Contains("EVIL"));
    CHECK(standby.omissions.empty());
    offered.plan.storage_adapter = "rbd-mirror";
    CHECK(offered.refusal(xml) == notice::offer_encrypted("a", "disk/vda"));
  }
}

TEST_CASE("standby: a screen keeps its Unix socket, at a path that libvirt chooses") {
  const StandbyPlan standby = Offered().accepted(domain_text(
      'a', "<graphics type='vnc'><listen type='socket' socket='/etc/x'/></graphics>", kMemory));
  CHECK_THAT(xml_of(standby),
             Catch::Contains("<listen type=\"socket\"") && !Catch::Contains("/etc/x"));
}

TEST_CASE("standby: the elements that restrict a guest are kept") {
  const StandbyPlan standby = Offered().accepted(domain_text(
      'a',
      nic("bridge",
          "<source bridge='br0'/><port isolated='yes'/><filterref filter='clean-traffic'>"
          "<parameter name='IP' value='192.0.2.9'/></filterref><rom enabled='no'/>") +
          "<graphics type='spice'><clipboard copypaste='no'/></graphics>",
      kMemory + "<cputune><quota>5000</quota></cputune><seclabel type='dynamic' model='dac'/>"
                "<memoryBacking><nosharepages/></memoryBacking>"));
  for (const char* kept : {"isolated=\"yes\"", "192.0.2.9", "copypaste=\"no\"", ">5000<",
                           "\"dynamic\"", "nosharepages", "<rom enabled=\"no\""}) {
    CHECK_THAT(xml_of(standby), Catch::Contains(kept));
  }
  CHECK(devices_of(standby)
            .at("interface/52:54:00:00:00:01")
            .needs.contains({NeedKind::nwfilter, "clean-traffic"}));
  CHECK(standby.omissions.empty());
  const std::string macvtap = nic("direct", "<source dev='br0' mode='private'/>");
  CHECK_THAT(xml_of(Offered().accepted(domain_text('a', macvtap))), Catch::Contains("isolated"));
}

TEST_CASE("standby: every dropped element, attribute and setting is reported") {
  Offered offered;
  offered.policy.requires_.emplace().insert("san");
  offered.policy.health.emplace().networks = {"192.0.2.0/24"};
  const StandbyPlan standby = offered.accepted(
      domain_text('a',
                  file_disk("/vms/a.img", "<driver type='raw' future='1'/><future/>") +
                      nic("bridge", "<source bridge='br0'/><future/><mtu size='9000' path='x'/>") +
                      "<graphics type='vnc' passwd='x'/><rng><backend "
                      "model='random'>/dev/hwrng</backend></rng>",
                  kMemory + "<future/>", "<future/>"));
  const std::set<std::string> expected{"disk/vda/driver@future",
                                       "disk/vda/future",
                                       "future",
                                       "graphics@passwd",
                                       "health.networks",
                                       "interface/52:54:00:00:00:01/future",
                                       "interface/52:54:00:00:00:01/mtu@path",
                                       "os/future",
                                       "requires",
                                       "rng//dev/hwrng/backend"};
  CHECK(standby.omissions == std::vector{notice::offer_omitted("a", expected)});
}

TEST_CASE("standby: the drops of many devices and VMs do not hide another one") {
  Offered offered;
  offered.plan.vms.clear();
  std::string interfaces;
  for (int number = 10; number < 50; ++number) {
    interfaces +=
        "<interface type='bridge'><mac address='52:54:00:00:00:" + std::to_string(number) +
        "'/><source bridge='br0'/><future/></interface>";
  }
  PlanOffer offer{"shop", Digest(1), {}};
  for (char letter = 'a'; letter <= 't'; ++letter) {
    const std::string name(1, letter);
    std::string xml = domain_text('a', interfaces, letter == 't' ? kMemory + "<rare/>" : kMemory);
    xml.at(xml.find("</name>") - 1) = letter;
    offered.plan.vms.insert(name);
    offer.declarations.vms[name].domain.xml = digest_of(xml);
    offer.declarations.domain_xml[digest_of(xml)] = xml;
  }
  offer.declarations.recovery_plans["shop"] = offered.plan;
  const StandbyPlan standby =
      domain::receive_offers("north", offered.site, {{}, offer}).offer.value();
  REQUIRE(standby.problems == std::vector<Notice>{});
  const std::set<std::string> expected{"interface/*/future", "rare"};
  CHECK(standby.omissions.at(0) == notice::offer_omitted_summary(expected));
}

TEST_CASE("standby: nothing is reported for a domain as libvirt prints it") {
  const std::string address = "<address type='pci' domain='0x0000' bus='0x00' slot='0x03'/>";
  const StandbyPlan standby = Offered().accepted(domain_text(
      'a',
      "<emulator>/usr/bin/qemu-system-x86_64</emulator>"
      "<disk type='file' device='disk'><driver name='qemu' type='qcow2' cache='none'/>"
      "<source file='/vms/a.qcow2'/><backingStore/><target dev='vda' bus='virtio'/>" +
          address +
          "</disk>"
          "<disk type='file' device='cdrom'><driver name='qemu' type='raw'/>"
          "<target dev='sda' bus='sata'/><readonly/></disk>"
          "<controller type='pci' index='0' model='pci-root'/>" +
          nic("bridge", "<source bridge='br0'/><model type='virtio'/>" + address) +
          "<serial type='file'><source path='/vms/a.log'/><target type='isa-serial' port='0'>"
          "<model name='isa-serial'/></target></serial>"
          "<console type='file'><source path='/vms/a.log'/><target type='serial' "
          "port='0'/></console>"
          "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
          "<graphics type='vnc' port='-1' autoport='yes'><listen type='address'/></graphics>"
          "<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>"
          "<input type='mouse' bus='ps2'/><audio id='1' type='none'/><memballoon model='none'/>",
      kMemory +
          "<vcpu placement='static'>1</vcpu><resource><partition>/machine</partition></resource>",
      "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>"
      "<nvram>/var/lib/libvirt/qemu/nvram/a_VARS.fd</nvram><boot dev='hd'/><boot dev='cdrom'/>"));
  CHECK(standby.omissions == std::vector<Notice>{});
}

TEST_CASE("standby: the VM starts without a CD-ROM image that this site lacks") {
  const StandbyPlan standby = Offered().accepted(domain_text(
      'a', file_disk("/vms/a.img") +
               "<disk type='file' device='cdrom'><source file='/vms/a.iso'/><target dev='sda'/>"
               "</disk>"));
  const DeviceSignature& drive = standby.declarations.vms.at("a").domain.signatures.at("disk/sda");
  CHECK(drive.source == "/replicas/a.iso");
  CHECK(drive.optional);
}

TEST_CASE("standby: the VM needs no medium on RBD, on a device or in a floppy drive") {
  const std::string drive =
      GENERATE(as<std::string>{},
               "<disk type='network' device='cdrom'><source protocol='rbd' name='vms/iso'/>",
               "<disk type='file' device='cdrom'><source file='/vms/fast/iso'/>",
               "<disk type='file' device='floppy'><source file='/vms/drivers'/><readonly/>");
  const StandbyPlan standby = Offered().accepted(
      domain_text('a', file_disk("/vms/a.img") + drive + "<target dev='sda'/></disk>"));
  CHECK(devices_of(standby).at("disk/sda").needs.empty());
}

TEST_CASE("standby: a disk that was attached to the running VM is included") {
  Offered offered;
  pugi::xml_document running;
  running.load_string(domain_text('a', file_disk("/vms/late.img")).c_str());
  for (const auto& [key, device] : domain::read_running_devices(running.child("domain"))) {
    if (key.starts_with(kDiskKey)) offered.changes[key] = device;
  }
  CHECK(devices_of(offered.accepted(domain_text('a', ""))).at("disk/vda").writes ==
        "/replicas/late.img");
}

TEST_CASE("standby: a disk outside of the allowed paths refuses the offer") {
  const std::string path =
      GENERATE("/etc/shadow", "/vms/../etc/shadow", "/replicas//a", "/replicas/", "/replicas2/a",
               "/replicas/journal/a", "/replicas/.marker", "replicas/a", "rbd:replicas/a:id=admin");
  CAPTURE(path);
  CHECK(Offered().refusal(domain_text('a', file_disk(path))) == notice::offer_path_not_allowed);
}

TEST_CASE("standby: whatever cannot be replicated or is not allowed refuses the offer") {
  const Offered offered;
  const auto with_disk = [&](const std::string& more) {
    return offered.refusal(domain_text('a', file_disk("/vms/a.img", more)));
  };
  CHECK(with_disk("<shareable/>") == notice::offer_disk_shareable);
  CHECK(with_disk("<driver type='vmdk'/>") == notice::offer_disk_format);
  CHECK(offered.refusal(domain_text('a', nic("bridge", "<source bridge='br-mgmt'/>"))) ==
        notice::offer_bridge_not_allowed("a", "br-mgmt"));
  for (const char* os : {"<kernel>/boot/vmlinuz</kernel>", "<loader>/etc/shadow</loader>",
                         "<nvram template='/usr/share/OVMF/../../../etc/shadow'/>"}) {
    CHECK(offered.refusal(domain_text('a', "", kMemory, os)) == notice::offer_path_not_allowed);
  }
  CHECK(offered.refusal(domain_text('b', "")) == notice::offer_domain_invalid);
  CHECK(offered.refusal("<domain") == notice::offer_domain_invalid);
}

TEST_CASE("standby: no resource of the host survives") {
  const std::string devices =
      "<emulator>/secret</emulator>" +
      file_disk("/vms/a.img",
                "<driver type='qcow2'/><backingStore type='file'><source file='/secret'/>"
                "</backingStore><mirror file='/secret'/>") +
      disk_text("file", "<source file='/secret'/><readonly/>", "vdb") +
      disk_text("file", "<driver type='qcow2'/><source file='/replicas/secret'/><readonly/>",
                "vdc") +
      "<disk type='file' device='cdrom'><source file='/secret'/><target dev='sda'/></disk>" +
      nic("network",
          "<source network='default'/><script path='/secret'/><rom file='/secret'/>"
          "<target dev='secret'/>") +
      "<interface type='ethernet'><script path='/secret'/></interface>"
      "<hostdev type='pci'><source><address bus='secret'/></source></hostdev>"
      "<filesystem><source dir='/secret'/><target dir='x'/></filesystem>"
      "<serial type='file'><source path='/secret'/><log file='/secret'/></serial>"
      "<serial type='tcp'><source mode='connect' host='secret' service='22'/></serial>"
      "<channel type='unix'><source mode='connect' path='/secret'/>"
      "<target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
      "<rng model='virtio'><backend model='random'>/secret</backend></rng>"
      "<tpm><backend type='passthrough'><device path='/secret'/></backend></tpm>"
      "<graphics type='vnc' socket='/secret' listen='secret'/>"
      "<input type='evdev'><source dev='/secret'/></input><shmem name='secret'/>"
      "<video><model type='virtio'><acceleration rendernode='/secret'/></model></video>"
      "<memory model='nvdimm'><source><path>/secret</path></source></memory>";
  const std::string settings =
      kMemory +
      "<q:commandline xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'><q:arg value='secret'/>"
      "</q:commandline><seclabel type='static'><label>secret</label></seclabel>"
      "<sysinfo type='fwcfg'><entry name='x' file='/secret'/></sysinfo>"
      "<features><acpi/><future file='secret'>/secret</future></features>"
      "<metadata><secret/></metadata>";
  const std::string os = "<acpi><table type='slic'>/secret</table></acpi><nvram>/secret</nvram>";
  const StandbyPlan standby = Offered().accepted(domain_text('a', devices, settings, os));
  CHECK_THAT(xml_of(standby), !Catch::Contains("secret"));
  CHECK_THAT(xml_of(standby), Catch::Contains("org.qemu.guest_agent.0"));
  CHECK(standby.omissions.size() == 1);
  CHECK(standby.declarations.recovery_plans.at("shop").files.empty());
}

TEST_CASE("standby: a file whose bytes the peer controls is never opened as qcow2") {
  Offered offered;
  const auto disk = [&](const std::string& path, const std::string& format) {
    const StandbyPlan standby =
        offered.accepted(domain_text('a', file_disk(path, "<driver type='" + format + "'/>")));
    const bool is_qcow2 = xml_of(standby).find("type=\"qcow2\"") != std::string::npos;
    return devices_of(standby).at("disk/vda").writes + (is_qcow2 ? " qcow2" : " raw");
  };
  CHECK(disk("/vms/a.img", "raw") == "/replicas/a.img raw");
  CHECK(disk("/vms/a.img", "qcow2") == "/replicas/a.img.qcow2 qcow2");
  CHECK(disk("/vms/a.qcow2", "raw") == "/replicas/a.qcow2.raw raw");
  CHECK(disk("/vms/a.qcow2", "qcow2") == "/replicas/a.qcow2 qcow2");
  CHECK(disk("/vms/fast/a.qcow2", "qcow2") == "/dev/replicas/a.qcow2 raw");
  const StandbyPlan others = offered.accepted(
      domain_text('a', "<serial type='file'><source path='/vms/a.qcow2'/></serial>", kMemory,
                  "<nvram>/vms/b.qcow2</nvram>"));
  CHECK_THAT(xml_of(others), !Catch::Contains("qcow2"));
  offered.plan.storage_adapter = "mirror";
  CHECK(disk("/vms/a.img", "qcow2") == "/replicas/a.img qcow2");
}

TEST_CASE("standby: libvirt finds nothing in the domain that clusterd does not read") {
  const std::string settings =
      GENERATE(kMemory + "<devices/><devices>" + file_disk("/vms/secret") + "</devices>",
               kMemory + "<os><type>hvm</type></os><os><nvram>/vms/secret</nvram></os>",
               kMemory + "<cpu><model><entry>a,b=/secret</entry></model></cpu>",
               std::string("<memory>1024<more>secret</more></memory>"));
  CAPTURE(settings);
  CHECK_THAT(xml_of(Offered().accepted(domain_text('a', "", settings))),
             !Catch::Contains("secret"));
}

TEST_CASE("standby: a protected console gets no port, and a guest causes no dumps") {
  const StandbyPlan standby = Offered().accepted(
      domain_text('a', "<graphics type='vnc' passwd='x'/><watchdog model='ib700' action='dump'/>",
                  kMemory + "<on_crash>coredump-restart</on_crash>"));
  CHECK_THAT(xml_of(standby), Catch::Contains("<listen type=\"none\"") &&
                                  !Catch::Contains("127.0.0.1") && !Catch::Contains("dump"));
  const StandbyPlan disguised =
      Offered().accepted(domain_text('a', "<watchdog model='ib700' action='/' action='dump'/>",
                                     kMemory + "<on_crash><a>coredump-restart</a></on_crash>"));
  CHECK_THAT(xml_of(disguised), !Catch::Contains("dump"));
}

TEST_CASE("standby: deeply nested XML is refused before changes are applied to it") {
  std::string nested;
  for (const char* tag : {"<a>", "</a>"}) {
    for (int level = 0; level < 5000; ++level) nested += tag;
  }
  Offered offered;
  offered.changes["rng/0"].emplace().xml = "<rng/>";
  CHECK(offered.refusal(domain_text('a', nested)) == notice::offer_domain_invalid);
  offered.changes["rng/0"]->xml = nested;
  CHECK(offered.refusal(domain_text('a', "")) == notice::offer_domain_invalid);
}

TEST_CASE("standby: a kernel and a console log keep their mapped files") {
  const StandbyPlan standby = Offered().accepted(
      domain_text('a', "<serial type='file'><source path='/vms/a.log' append='on'/></serial>",
                  kMemory, "<kernel>/vms/kernel</kernel><cmdline>root=/dev/vda</cmdline>"));
  CHECK(standby.declarations.recovery_plans.at("shop").files ==
        std::set<std::string>{"/replicas/a.log", "/replicas/kernel"});
  CHECK_THAT(xml_of(standby), Catch::Contains("root=/dev/vda") && Catch::Contains("append"));
}

TEST_CASE("standby: a time zone and SMBIOS strings may have slashes") {
  const auto derived = [](const std::string& settings) {
    return xml_of(Offered().accepted(domain_text('a', "", kMemory + settings)));
  };
  CHECK_THAT(derived("<clock timezone='Europe/Paris'/>"), Catch::Contains("Europe/Paris"));
  CHECK_THAT(derived("<clock timezone='a/../../secret'/>"), !Catch::Contains("secret"));
  CHECK_THAT(derived("<sysinfo type='smbios'><bios><entry>01/02/2020</entry></bios></sysinfo>"),
             Catch::Contains("01/02/2020"));
}

TEST_CASE("standby: the policy keeps the order and the checks, and nothing that runs on a host") {
  Offered offered;
  VmPolicy& policy = offered.policy;
  policy.priority = 900;
  policy.state = DesiredState::unmanaged;
  policy.start_after.emplace().insert("outsider");
  policy.resources.emplace().push_back("fs");
  policy.requires_.emplace().insert("san");
  policy.memory = 1 << 20;
  policy.backup.emplace().repository = "vault";
  policy.placement = PlacementRules{{"n1"}, {}, {"outsider"}, {}, {.nodes = {{"n1"}}}};
  policy.health.emplace().address = "192.0.2.1";
  policy.health->probes = {{.name = "s", .kind = ProbeKind::script, .command = {"/bin/sh"}},
                           {.name = "h", .kind = ProbeKind::http, .port = 80, .required = true}};
  VmPolicy expected;
  expected.priority = 900;
  expected.start_after.emplace();
  expected.placement.emplace();
  expected.health.emplace().probes = {{.name = "h", .kind = ProbeKind::http, .port = 80}};
  CHECK(offered.accepted(domain_text('a', "")).declarations.vms.at("a").policy == expected);
}

TEST_CASE("standby: rules and backups get the names of this site, and only losses are reported") {
  Offered offered;
  offered.plan.placement.nodes = {{"n1", "r1"}, {"n2", "r2"}};
  offered.plan.placement.labels = {{"disk", "tier"}, {"disk=ssd", "fast"}};
  offered.plan.repositories = {{"vault", "south-vault"}};
  offered.policy.group = "web";
  offered.policy.memory = 1 << 20;  // the XML has the size
  offered.policy.placement = PlacementRules{
      .allow = {"n1"}, .avoid = {"n2", "n3"}, .node_selector = {{"disk", {"nvme", "ssd"}}}};
  offered.policy.backup = BackupPolicy{.repository = "vault", .keep = {.last = 1}, .copy_to = "x"};
  const StandbyPlan standby = offered.accepted(domain_text('a', ""));
  const VmPolicy& policy = standby.declarations.vms.at("a").policy;
  CHECK(policy.group == "web");
  CHECK(policy.placement == PlacementRules{.allow = {"r1"},
                                           .avoid = {"r2"},
                                           .node_selector = {{"tier", {"fast", "nvme"}}}});
  CHECK(policy.backup == BackupPolicy{.repository = "south-vault"});
  const std::set<std::string> lost{"backup.copy_to", "placement.avoid"};
  CHECK(standby.omissions == std::vector{notice::offer_omitted("a", lost)});
}

TEST_CASE("standby: damaged XML never yields a disk outside of the allowed paths") {
  const Offered offered;
  const std::string intact =
      domain_text('a', file_disk("/vms/a.img") + nic("bridge", "<source bridge='br0'/>"));
  Prng prng(1);
  for (int round = 0; round < 2000; ++round) {
    std::string xml = intact;
    const std::size_t at = prng.below(xml.size());
    const std::size_t from = prng.below(intact.size());
    const std::size_t length = prng.below(12);
    xml.replace(at, prng.below(4), intact.substr(from, length));
    const StandbyPlan standby = offered.derive(xml);
    for (const auto& [name, vm] : standby.declarations.vms) {
      for (const std::string& disk : exclusive_disks(vm.domain.devices)) {
        REQUIRE(allows_path(offered.site, disk));
      }
    }
  }
}

}  // namespace standby_declarations_test
