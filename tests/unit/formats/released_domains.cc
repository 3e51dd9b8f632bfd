// The same YAML must give the same hardware in every release
// (docs/design/configuration.md#generated-xml). That includes the UUID, the MAC addresses and the
// names of the volumes, by which a rebuilt cluster finds its disks.
#include <fmt/core.h>

#include <sstream>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/generate_domains.h"
#include "tests/support/catch.h"
#include "tests/unit/formats/releases.h"

namespace released_domains_test {

using namespace clusterd;
using namespace clusterd::test;

// Do not change these VMs after a release. Add another one for a new key.
constexpr const char* kDeclarations = R"(
cluster: { name: prod }
storage:
  nfs: { directory: /srv/vms }
  ceph:
    rbd:
      pool: vms
      monitors: [192.0.2.21, "192.0.2.22:3300", "fd00::23", "[fd00::24]:6789"]
      user: libvirt
      secret: 00000000-0000-4000-8000-0000000000c1
  san: { luns: { one: /dev/disk/by-id/one } }
  local: { mirrors: { nodes: [n1, n2] } }
vms:
  minimal:
    memory: 1GiB
    disks: { vda: { size: 1GiB, storage: nfs } }
  full:
    memory: 8GiB
    vcpus: 4
    max_memory: 64GiB
    max_vcpus: 8
    cpu: EPYC
    machine: pc-q35-8.2
    os: windows
    firmware: secure_boot
    tpm: true
    disks:
      vda: { image: /images/a.qcow2, storage: nfs }
      vdb: { volume: data.raw, storage: nfs }
      vdc: { size: 1GiB, storage: ceph }
      vdd: { volume: one, storage: san }
      vdp: { size: 1GiB, storage: local }
    isos: [/srv/vms/setup.iso, /srv/vms/drivers.iso]
    networks:
      eth0: { bridge: br0, address: 192.0.2.10/24 }
      eth1: { bridge: br1, vlan: 20, mac: "52:54:00:AB:CD:EF" }
      eth7: { bridge: ovs0, openvswitch: true, vlan: 30 }
  large:
    memory: 512GiB
    vcpus: 20
    uuid: 00000000-0000-4000-8000-0000000000a1
    cpu: host-passthrough
    firmware: uefi
    isos: [/srv/vms/live.iso]
  second:
    hardware_version: 2
    memory: 1GiB
    disks: { vda: { size: 1GiB, storage: nfs } }
  imported:
    hardware_version: 2
    memory: 8GiB
    vcpus: 4
    max_memory: 1TiB
    cpu: EPYC
    cpu_features: [ibpb, -rdseed]
    os: windows
    time_zone: Europe/Berlin
    disks: { vda: { size: 1GiB, storage: nfs }, vdb: { size: 1GiB, storage: nfs, bus: scsi } }
    isos: [/srv/vms/rescue.iso]
    boot: [cdrom, vdb]
    networks: { eth0: { bridge: br0, model: e1000e } }
)";

TEST_CASE("formats: the generated XML of a VM never changes") {
  config::LoadedDeclarations loaded = config::parse_declarations("text", kDeclarations);
  REQUIRE(loaded.errors.empty());
  Declarations& files = loaded.declarations;
  REQUIRE(config::generate_domains(files, {}, {.hardware_version = 1}).empty());
  SampleLines lines;
  for (const auto& [name, vm] : files.vms) {
    std::istringstream xml(files.domain_xml.at(vm.domain.xml).text());
    int number = 0;
    for (std::string line; std::getline(xml, line);) {
      lines.insert(fmt::format("{} {:03} {}", name, ++number, line));
    }
  }
  check_kept("domains.txt", lines);
}

}  // namespace released_domains_test
