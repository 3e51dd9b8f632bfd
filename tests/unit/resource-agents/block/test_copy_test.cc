#include "resource-agents/block/copy/test_copy.h"

#include "resource-agents/block/copy/test_network.h"
#include "resource-agents/libvirt/inventory/helper_domains.h"
#include "tests/support/catch.h"

namespace clusterd::test_copy_test {
namespace {

// Every name of a production resource contains PROD.
constexpr const char* kProduction = R"(<domain type='kvm' id='7' xmlns:qemu='urn:qemu'>
  <name>PROD</name><uuid>PROD</uuid><genid>PROD</genid>
  <metadata><operation>PROD</operation></metadata>
  <memory unit='MiB'>512</memory><vcpu cpuset='PROD'>2</vcpu>
  <memoryBacking><hugepages><page size='PROD'/></hugepages></memoryBacking>
  <sysinfo type='smbios'><system><entry name='uuid'>PROD</entry></system></sysinfo>
  <sysinfo type='fwcfg'><entry name='opt/a' file='/PROD'/></sysinfo>
  <os><type machine='q35'>hvm</type><loader type='pflash' readonly='yes'>/code.fd</loader>
    <nvram template='/vars.fd' type='file'><source file='/PROD'/></nvram></os>
  <seclabel type='static'><label>PROD</label></seclabel>
  <qemu:commandline><qemu:arg value='PROD'/></qemu:commandline>
  <future>PROD</future>
  <devices>
    <disk type='network' device='lun'><driver name='qemu' type='raw' iothread='PROD'/>
      <source protocol='rbd' name='PROD'/><auth username='PROD'/><mirror file='PROD'/>
      <backingStore type='file'><source file='/PROD'/></backingStore>
      <target dev='vda' bus='virtio'/><shareable/></disk>
    <disk type='block'><source dev='/PROD'/><target dev='vdb'/></disk>
    <disk type='file' device='cdrom'><source file='/PROD'/><target dev='sda'/><readonly/></disk>
    <interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='PROD'/>
      <target dev='PROD'/><script path='/PROD'/><filterref filter='PROD'/></interface>
    <interface type='hostdev'><source><address bus='PROD'/></source></interface>
    <hostdev mode='subsystem'><source>PROD</source></hostdev>
    <filesystem><source dir='/PROD'/></filesystem>
    <serial type='dev'><source path='/PROD'/><log file='/PROD'/><target port='0'/></serial>
    <channel type='unix'><source path='/PROD'/><target name='org.qemu.guest_agent.0'/></channel>
    <channel type='tcp'><source host='PROD'/><target name='other'/></channel>
    <input type='evdev'><source dev='/PROD'/></input>
    <graphics type='vnc' port='PROD'/>
    <video><model type='virtio'><acceleration rendernode='/PROD'/></model></video>
    <rng model='virtio'><backend model='random'>/PROD</backend></rng>
    <memory model='nvdimm'><source><path>/PROD</path></source></memory>
    <tpm><backend type='passthrough'><device path='/PROD'/></backend></tpm>
    <tpm><backend type='emulator' version='2.0' persistent_state='yes'>
      <source type='dir' path='/PROD'/></backend></tpm>
    <shmem name='PROD'/><vsock><cid address='PROD'/></vsock><lease><key>PROD</key></lease>
    <future path='PROD'/>
  </devices></domain>)";

block::TestCopyPlan plan(const std::string& declared = kProduction) {
  const std::map<std::string, block::TestDisk> disks{{"vda", {"/own/vda.qcow2", "/own/vda.sock"}}};
  return {"copy", VmId{}, "qemu", disks, "/own/nvram", "t", declared};
}

}  // namespace

TEST_CASE("test copy: it names no resource of the production VM") {
  const auto copy = block::make_test_copy(kProduction, plan());
  REQUIRE(copy.ok());
  for (const char* absent : {"PROD", "persistent_state", "shareable", "lun", "kvm", "vdb"}) {
    CHECK_THAT(copy.value().xml, !Catch::Contains(absent));
  }
}

TEST_CASE("test copy: it keeps what the guest needs, and lists what it lacks") {
  const auto copy = block::make_test_copy(kProduction, plan()).value();
  for (const char* kept : {"/own/vda.qcow2", "/own/vda.sock", "/own/nvram", "/code.fd", "/vars.fd",
                           "52:54:00:00:00:01", "q35", ">512<", ">2<", "cdrom", "\"2.0\""}) {
    CHECK_THAT(copy.xml, Catch::Contains(kept));
  }
  CHECK(copy.taps == std::vector<std::string>{"t0", "t1"});
  CHECK(copy.has_agent);
  CHECK_THAT(copy.omitted, Catch::VectorContains(std::string("disk/vdb")));
  CHECK_THAT(copy.omitted, Catch::VectorContains(std::string("future")));
}

TEST_CASE("test copy: encrypted overlays have the secret of the test") {
  block::TestCopyPlan encrypted = plan();
  encrypted.secret = "own-secret";
  CHECK_THAT(block::make_test_copy(kProduction, encrypted).value().xml,
             Catch::Contains(R"(<secret type="passphrase" uuid="own-secret")"));
}

TEST_CASE("test copy: automatically selected firmware gets its own variables") {
  const auto copy =
      block::make_test_copy(kProduction, plan("<domain><os firmware='efi'/></domain>"));
  CHECK_THAT(copy.value().xml, Catch::Contains("/own/nvram"));
}

TEST_CASE("test copy: a point cannot choose files of the host") {
  const auto copy = block::make_test_copy(
      "<domain type='kvm'><os><loader>/EVIL</loader><nvram template='/EVIL'/><kernel>/EVIL</kernel>"
      "<initrd>/EVIL</initrd><dtb>/EVIL</dtb><acpi><table>/EVIL</table></acpi></os>"
      "<devices><emulator>/EVIL</emulator><tpm><backend type='emulator'>"
      "<encryption secret='EVIL'/></backend></tpm></devices></domain>",
      plan());
  CHECK_THAT(copy.value().xml, !Catch::Contains("EVIL"));
}

TEST_CASE("test copy: a writable firmware image and invalid XML are rejected") {
  const auto writable = plan("<domain><os><loader type='pflash'>/both.fd</loader></os></domain>");
  CHECK_FALSE(block::make_test_copy(kProduction, writable).ok());
  CHECK_FALSE(block::make_test_copy("<network/>", plan()).ok());
}

TEST_CASE("test network: the probes' address is a host address in the guest's smallest subnet") {
  for (unsigned last = 0; last < 256; ++last) {
    const auto guest = IpAddress::parse("192.0.2." + std::to_string(last)).value();
    const unsigned neighbor = block::neighbor_of(guest).bytes.back();
    CHECK(neighbor != last);
    CHECK(neighbor / 4 == last / 4);
    CHECK((neighbor % 4 == 1 || neighbor % 4 == 2));
  }
}

TEST_CASE("helper domains: both the UUID and the name must match") {
  const auto helper = libvirt::new_helper_identity("test");
  CHECK(libvirt::is_helper_domain(helper.uuid, helper.name));
  CHECK_FALSE(libvirt::is_helper_domain(helper.uuid, "db1"));
  CHECK_FALSE(libvirt::is_helper_domain(VmId{}, helper.name));
}

}  // namespace clusterd::test_copy_test
