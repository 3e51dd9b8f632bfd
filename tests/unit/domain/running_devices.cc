#include "clusterd/domain/running_devices.h"

#include "clusterd/domain/domain.h"
#include "clusterd/domain/live_steps.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "tests/support/catch.h"

namespace running_devices_test {

using namespace clusterd;

namespace {

std::string domain_with(const std::string& devices, const std::string& vcpu = "") {
  return "<domain type='kvm'><name>g</name><uuid>11111111-2222-3333-4444-555555555555</uuid>"
         "<memory>65536</memory>" +
         vcpu + "<os><type>hvm</type></os><devices>" + devices + "</devices></domain>";
}

RunningDevices devices_of(const std::string& xml) {
  pugi::xml_document document;
  REQUIRE(document.load_string(xml.c_str()));
  return domain::read_running_devices(document.child("domain"));
}

DeviceChanges changes_from(const std::string& declared, const std::string& live) {
  return changes_between(domain::read(declared).facts.signatures, devices_of(live));
}

// Returns the declaration with the changes, which must leave no difference to `live`.
std::string follow(const std::string& declared, const std::string& live) {
  const std::string xml = domain::apply_changes(declared, changes_from(declared, live)).value();
  CAPTURE(xml);
  CHECK(domain::read(xml).problems.empty());
  CHECK(changes_from(xml, live).empty());
  return xml;
}

bool has(const std::string& xml, const char* xpath) {
  pugi::xml_document document;
  return document.load_string(xml.c_str()) && document.select_node(xpath);
}

const std::string kDisk =
    "<disk type='file'><driver name='qemu' cache='none'/><source file='/san//base'/>"
    "<target dev='vda'/></disk>";
const std::string kNic =
    "<interface type='network'><mac address='52:54:00:AA:00:01'/><source network='lan'/>"
    "</interface>";
const std::string kOneCpu = "<vcpu placement='static'>1</vcpu>";

// Returns a domain with two NUMA cells, of which the first has 1 GiB.
std::string with_cells(int second_gib, const std::string& devices = "") {
  return domain_with(devices, kOneCpu +
                                  "<maxMemory slots='4' unit='GiB'>16</maxMemory><cpu><numa>"
                                  "<cell memory='1048576'/><cell unit='GiB' memory='" +
                                  std::to_string(second_gib) + "'/></numa></cpu>");
}

// Returns the steps for a change of the declaration from `before` to `after`.
auto steps_for(const std::string& key, const std::string& before, const std::string& after,
               const std::string& live) {
  DeclaredChange change;
  if (devices_of(before).contains(key)) change.from = devices_of(before).at(key).signature;
  if (devices_of(after).contains(key)) change.to = devices_of(after).at(key).signature;
  return domain::live_steps(live, after, key, change);
}

}  // namespace

TEST_CASE("running devices: what libvirt adds at a start is not a change") {
  const std::string declared = domain_with(
      kDisk + kNic + "<rng model='virtio'/>" +
      "<disk type='network'><source protocol='iscsi' name='iqn.2026-01.example:a'><host name='s'/>"
      "</source><target dev='sda'/></disk>"
      "<disk type='file' device='cdrom'><source file='/no.iso' startupPolicy='optional'/>"
      "<target dev='hdc'/></disk>");
  const std::string live = domain_with(
      "<disk type='file' device='disk'><driver name='qemu' type='raw'/>"
      "<source file='/san//base' index='1'/><backingStore/><mirror type='file' file='/copy'/>"
      "<target dev='vda' bus='virtio'/></disk>"
      "<disk type='network' device='disk'><source protocol='iscsi' name='iqn.2026-01.example:a/0'>"
      "<host name='s' port='3260'/></source><target dev='sda' bus='scsi'/></disk>"
      "<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/><readonly/></disk>"
      "<controller type='scsi' index='0'/><input type='mouse' bus='ps2'/>"
      "<interface type='network'><mac address='52:54:00:aa:00:01'/><source network='lan'/>"
      "<target dev='vnet3'/><model type='rtl8139'/></interface>"
      "<rng model='virtio'><backend model='random'>/dev/random</backend></rng>"
      "<watchdog model='itco'/><memballoon model='virtio'/>",
      kOneCpu);
  CHECK(changes_from(declared, live).empty());
}

TEST_CASE("running devices: a switched disk has its chain and format, and its declared settings") {
  const std::string overlay =
      "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
      "<source file='/san/top' index='2'><privateData/></source>";
  const std::string target = "<target dev='vda' bus='virtio'/></disk>";
  const std::string xml =
      follow(domain_with(kDisk),
             domain_with(overlay +
                             "<backingStore type='file' index='1'><format type='raw'/>"
                             "<source file='/san/base'/><backingStore/></backingStore>" +
                             target,
                         kOneCpu));
  CHECK(has(xml, "//disk[driver/@type='qcow2' and driver/@cache='none']/source[@file='/san/top']"));
  CHECK(has(xml, "//disk/backingStore[format/@type='raw']/source[@file='/san/base']"));
  CHECK_FALSE(has(xml, "//*[@index] | //privateData"));
  const std::string pulled =
      follow(xml, domain_with(overlay + "<backingStore/>" + target, kOneCpu));
  CHECK_FALSE(has(pulled, "//backingStore/source"));
}

TEST_CASE("running devices: another disk under a declared target has its own settings") {
  const auto with_disk = [](const std::string& file, const std::string& settings) {
    return domain_with("<disk type='file' device='disk'><source file='" + file +
                           "'/><target dev='vda'/>" + settings + "</disk>",
                       kOneCpu);
  };
  const std::string declared =
      with_disk("/scratch", "<serial>old</serial><blockio logical_block_size='4096'/><transient/>");
  std::string xml = follow(declared, with_disk("/data", "<serial>new</serial><boot order='1'/>"));
  CHECK(has(xml, "//disk[serial='new' and boot/@order='1' and not(blockio | transient)]"));
  xml = follow(declared, with_disk("/top",
                                   "<backingStore type='file'><source file='/scratch'/>"
                                   "</backingStore>"));
  CHECK(has(xml, "//disk[serial='old' and blockio]"));
}

TEST_CASE("running devices: the overlay of a transient disk is neither recorded nor in a point") {
  const std::string rest = "<target dev='vda'/><transient/></disk>";
  const std::string declared =
      domain_with("<disk type='file'><source file='/base'/>" + rest, kOneCpu);
  const std::string live = domain_with(
      "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
      "<source file='/base.TRANSIENT-g'/><backingStore type='file'><format type='raw'/>"
      "<source file='/base'/><backingStore/></backingStore>" +
          rest,
      kOneCpu);
  CHECK(changes_from(declared, live).empty());
  CHECK(has(domain::running_domain(declared, live, true, {}).value(),
            "//disk[driver/@type='raw' and source/@file='/base' and not(backingStore/source)]"));
  CHECK(domain::transient_overlays(declared) == std::vector<std::string>{"/base.TRANSIENT-g"});
  const std::string lasting = "<disk type='file'><source file='/a'/><target dev='vda'/></disk>";
  CHECK(domain::transient_overlays(domain_with(lasting, kOneCpu)).empty());
}

TEST_CASE("running devices: an added disk loses the settings that the declaration contradicts") {
  const std::string taken = "<boot order='1'/><alias name='ua-data'/>";
  const std::string drive =
      "<disk type='file' device='cdrom'><target dev='hdc'/><readonly/>" + taken + "</disk>";
  const DeviceChanges changes{
      {"disk/sda",
       devices_of(domain_with("<disk type='file'><source file='/new'/><target dev='sda' "
                              "bus='scsi'/>" +
                              taken +
                              "</disk><controller type='scsi' index='0' model='virtio-scsi'>"
                              "<driver iothread='2'/></controller>"))
           .at("disk/sda")}};
  std::string xml = domain::apply_changes(domain_with(drive), changes).value();
  CHECK(has(xml, "//disk[target/@dev='sda' and boot/@order='2' and not(alias)]"));
  CHECK(has(xml, "//controller[@model='virtio-scsi' and not(driver/@iothread)]"));
  std::string declared = domain_with("", "<iothreads>2</iothreads>");
  declared.insert(declared.find("</os>"), "<boot dev='hd'/>");
  xml = domain::apply_changes(declared, changes).value();
  CHECK(has(xml, "//disk[alias and not(boot)]"));
  CHECK(has(xml, "//controller/driver[@iothread='2']"));
}

TEST_CASE("running devices: attached devices are added without what belongs to one run") {
  const std::string slot = "<address type='pci' bus='0x00' slot='0x05' function='0x0'/>";
  const std::string live = domain_with(
      "<disk type='network' device='disk'><source protocol='https' name='a'><host name='h'/>"
      "<cookies><cookie name='k'>secret</cookie></cookies></source><target dev='sdb' bus='scsi'/>"
      "<address type='drive' controller='1'/></disk>"
      "<controller type='scsi' index='1' model='virtio-scsi'/>"
      "<interface type='bridge'><mac address='52:54:00:aa:00:02'/><source bridge='br1'/>"
      "<target dev='vnet7'/><alias name='net1'/>" +
          slot + "</interface><rng model='virtio'/>",
      "<vcpu current='3'>4</vcpu>");
  const std::string xml = follow(
      domain_with(kDisk + kNic + "<video>" + slot + "</video>", "<vcpu current='1'>4</vcpu>"),
      live);
  CHECK(has(xml, "//controller[@model='virtio-scsi' and @index='1']"));
  CHECK_FALSE(has(xml, "//cookie | //alias | //interface/target | //interface/address"));
  CHECK_FALSE(has(xml, "//target[@dev='vda'] | //source[@network]"));
  CHECK(domain::read(xml).facts.size.vcpus == 3);
  CHECK(devices_of(domain::write_running_devices(devices_of(live))) == devices_of(live));
}

TEST_CASE("running devices: memory that cannot be resized is followed too") {
  const DeviceChanges changes =
      changes_from(domain_with(""), "<domain><memory unit='GiB'>4</memory></domain>");
  CHECK(changes.at(kMemoryKey).value().signature.memory == 4ULL << 30);
  CHECK(changes.at(kMemoryKey).value().signature.maximum == 0);
}

TEST_CASE("running devices: a writable disk without XML fails the start") {
  const DeviceChanges changes{{"disk/vda", RunningDevice{{.source = "/san/top", .written = true}}}};
  CHECK_FALSE(domain::apply_changes(domain_with(kDisk), changes).ok());
}

TEST_CASE("live steps: a cell grows by a module, which counts as part of the cell") {
  const std::string module =
      steps_for("memory", with_cells(1), with_cells(3), with_cells(1)).value().at(0).subject;
  CHECK(has(module, "memory/target[size=2097152 and node=1]"));
  const std::string grown = with_cells(1, module);
  CHECK(changes_from(with_cells(3), grown).empty());
  CHECK(devices_of(domain::write_running_devices(devices_of(grown))) == devices_of(grown));
  CHECK(steps_for("memory", with_cells(1), with_cells(3), grown).value().empty());
  CHECK(steps_for("memory", grown, with_cells(1), grown).value().at(0).kind ==
        domain::LiveStep::Kind::detach);
  CHECK_FALSE(steps_for("memory", grown, with_cells(2), grown));
}

TEST_CASE("live steps: a device that another program has changed is left alone") {
  const std::string before = domain_with(kDisk);
  const std::string switched =
      domain_with("<disk type='file'><source file='/overlay'/><target dev='vda'/></disk>");
  CHECK(steps_for("disk/vda", before, domain_with(""), before).value().size() == 1);
  CHECK_FALSE(steps_for("disk/vda", before, domain_with(""), switched));
}

TEST_CASE("running devices: the settings cover what is not a size or a device") {
  const auto settings = [](const std::string& xml) {
    return domain::read(xml).facts.settings.at(kDomainKey);
  };
  CHECK(settings(with_cells(1)) == settings(with_cells(2, " <!-- new --> " + kDisk + kNic)));
  CHECK(settings(with_cells(1)) != settings(with_cells(1, "<sound model='ich9'/>")));
}

TEST_CASE("running devices: the domain of a run is the declared one unless they differ") {
  const std::string system = "<disk type='file'><source file='/a'/><target dev='vda'/></disk>";
  const std::string declared = domain_with(system + "<graphics type='vnc' passwd='secret'/>");
  const std::string display = "<graphics type='vnc' port='5900'/>";
  const std::string larger = domain_with(system + display, "<vcpu>2</vcpu>");
  CHECK(domain::running_domain(declared, larger, false).value() == declared);
  const std::string pending = domain::running_domain(declared, larger, true).value();
  CHECK(domain::read(pending).facts.size.vcpus == 2);
  CHECK_THAT(pending, Catch::Contains("secret") && !Catch::Contains("5900"));
  const std::string ejected = domain::running_domain(declared, domain_with(""), false).value();
  CHECK_FALSE(devices_of(ejected).contains("disk/vda"));
  const std::string random = domain_with(system + "<rng model='virtio'/>");
  const RunningDevices left = devices_of(
      domain::running_domain(random, domain_with(""), true, {"rng/0", "disk/vda"}).value());
  CHECK((left.contains("rng/0") && !left.contains("disk/vda")));
}

}  // namespace running_devices_test
