// The versions of generated hardware, and the keys for imported guests.
#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/config/volume_names.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/resolve.h"
#include "tests/support/catch.h"
#include "tests/support/generated_change.h"

namespace hardware_versions_test {

using namespace clusterd;
using namespace clusterd::config;
using Lines = std::vector<std::string>;
using Features = std::set<std::string>;

namespace {

constexpr const char* kSmall = "memory: 2GiB, disks: { vda: { size: 1GiB } }";

// Declares the VM `web` in a cluster whose hosts have 46 address bits.
struct Hardware : test::GeneratedChange {
  HostDefaults hosts{.cpu = "EPYC-Rome",
                     .cpu_features = {"ssbd", "-rdseed"},
                     .first_cpu = "Westmere",
                     .address_bits = 46};

  Lines apply_file(const std::string& yaml) {
    const LoadedDeclarations loaded = parse_declarations("text", yaml);
    for (const auto& error : loaded.errors) FAIL(error.str());
    request.upsert = loaded.declarations;
    const auto findings = generate_domains(request.upsert, stored, hosts);
    if (std::ranges::count(findings, Severity::error, &Finding::severity) == 0) store();
    return test::finding_lines(findings);
  }
  Lines apply(const std::string& keys, const std::string& base = kSmall) {
    return apply_file("vms: { web: { " + base + (keys.empty() ? "" : ", " + keys) + " } }");
  }
  VmDeclaration must(const std::string& keys, const std::string& base = kSmall) {
    REQUIRE(apply(keys, base) == Lines{});
    return stored.vms.at("web");
  }
  [[nodiscard]] std::string exported() const {
    return write_declarations(stored, {.section = "vms"}).at("cluster.yaml");
  }
  void forget() { stored.vms = {}; }

  // Returns the value of an XPath expression for the stored XML.
  [[nodiscard]] std::string xml(const std::string& query) const {
    pugi::xml_document document;
    const std::string text = stored.domain_xml.at(stored.vms.at("web").domain.xml).text();
    REQUIRE(document.load_string(text.c_str()));
    return pugi::xpath_query(query.c_str()).evaluate_string(document);
  }
  [[nodiscard]] std::string topology() const {
    return xml("concat(//topology/@sockets, 'x', //topology/@cores)");
  }
};

}  // namespace

TEST_CASE_METHOD(Hardware, "hardware: a new VM gets version 2, and keeps its defaults") {
  const VmDeclaration first = must("");
  CHECK(first.hardware.version == 2U);
  CHECK(first.hardware.cpu == "EPYC-Rome");
  CHECK(xml("//feature[@name='ssbd']/@policy") == "require");
  CHECK(xml("//feature[@name='rdseed']/@policy") == "disable");
  CHECK(topology() == "16x1");
  hosts = {};
  CHECK(must("") == first);
  const std::string file = exported();
  forget();
  CHECK(apply_file(file) == Lines{});
  CHECK(stored.vms.at("web") == first);
}

TEST_CASE_METHOD(Hardware, "hardware: a VM of an older feature level changes only with the key") {
  hosts.hardware_version = 1;
  const VmDeclaration first = must("os: windows");
  CHECK(level_of(first) <= 3);
  CHECK(first.hardware.cpu == "Westmere");
  CHECK(topology() == "1x16");
  const std::string file = exported();

  hosts.hardware_version = 2;
  CHECK(must("os: windows") == first);
  CHECK(must("os: windows, hardware_version: 1") == first);
  const VmDeclaration second = must("os: windows, hardware_version: 2");
  CHECK(second.hardware.cpu == "EPYC-Rome");
  CHECK(second.domain.settings.at(kDomainKey) != first.domain.settings.at(kDomainKey));
  CHECK(second.domain.devices == first.domain.devices);
  CHECK(must("os: windows") == second);

  CHECK(apply_file(file) == Lines{});
  CHECK(stored.vms.at("web") == first);
}

TEST_CASE_METHOD(Hardware, "hardware: a rebuild gives a VM of an earlier release version 1") {
  const auto version_of = [&](const std::string& keys) {
    forget();
    return must(keys, "memory: 2GiB").hardware.version;
  };
  const std::string disk = ", disks: { vda: { storage: nfs, volume: own.raw } }";
  const std::string pinned = ", cpu: EPYC, machine: pc-q35-7.2";
  const std::string chosen = "uuid: 00000000-0000-4000-8000-0000000000a1";
  CHECK(version_of(chosen + disk + pinned) == std::nullopt);  // an export
  CHECK(version_of(chosen + disk + pinned + ", hardware_version: 2") == 2U);
  CHECK(version_of(chosen + disk) == 2U);
  CHECK(version_of("uuid: " + new_identity("prod", "web", "seed").str() + disk + pinned) == 2U);
  // The original file, after assign_identities() has found the VM.
  CHECK(version_of("uuid: " + identity_from_names("prod", "web").str() + disk) == std::nullopt);
  CHECK(stored.vms.at("web").hardware.cpu == "Westmere");
  const std::string renamed =
      "renamed_from: www, uuid: " + identity_from_names("prod", "www").str();
  CHECK(version_of(renamed + disk) == std::nullopt);
}

TEST_CASE_METHOD(Hardware, "hardware: the default features go with the default CPU") {
  CHECK(must("cpu_features: [rdseed, pcid]").hardware.cpu_features ==
        Features{"pcid", "rdseed", "ssbd"});
  CHECK(must("cpu: EPYC").hardware.cpu_features == Features{});
  const Features removed = hosts.host_model_features;
  CHECK(must("cpu: host-model").hardware.cpu_features == removed);
  hosts.host_model_features = {"-other"};
  CHECK(must("cpu: host-model").hardware.cpu_features == removed);
  const Lines invalid{"vms.web.cpu_features config_invalid_cpu_feature"};
  CHECK(apply("cpu_features: ['a,b=on']") == invalid);
  CHECK(apply("cpu_features: [pcid, -pcid]") == invalid);
}

TEST_CASE_METHOD(Hardware, "hardware: by default, the vCPUs of Windows fill at most two sockets") {
  must("os: windows, vcpus: 2");
  CHECK(topology() == "16x1");
  must("os: windows, vcpus: 3");
  CHECK(topology() == "1x16");
  must("os: windows, vcpus: 3, cores_per_socket: 1");
  CHECK(topology() == "16x1");
  must("vcpus: 12, cores_per_socket: 6");
  CHECK(topology() == "3x6");
  CHECK(apply("max_vcpus: 8, cores_per_socket: 6") ==
        Lines{"vms.web.cores_per_socket config_cores_per_socket"});
}

TEST_CASE_METHOD(Hardware, "hardware: Windows gets its timers, and a time zone of its own") {
  must("os: windows");
  CHECK(xml("count(//hyperv/*[self::vpindex or self::synic or self::stimer][@state='on'])") == "3");
  CHECK(xml("//timer[@name='hypervclock']/@present") == "yes");
  const std::string clock = "concat(//clock/@offset, ' ', //clock/@timezone)";
  CHECK(xml(clock) == "timezone UTC");
  stored.cluster.time_zone = "Asia/Tokyo";
  must("os: windows");
  CHECK(xml(clock) == "timezone UTC");
  must("");
  CHECK(xml(clock) == "utc ");
  must("os: windows");
  CHECK(xml(clock) == "timezone Asia/Tokyo");
  must("os: windows, hardware_version: 1, time_zone: Europe/Berlin");
  CHECK(xml(clock) == "timezone Europe/Berlin");
  CHECK(apply("time_zone: UTC") == Lines{"vms.web.time_zone config_time_zone_unused"});
  const std::string unknown = std::string("vms: { web: { time_zone: Mars, ") + kSmall + " } }";
  CHECK(parse_declarations("text", unknown).errors.size() == 1);
}

TEST_CASE_METHOD(Hardware, "hardware: an emulated Windows gets no timer that needs KVM") {
  hosts.virt_type = "qemu";
  must("os: windows");
  CHECK(xml("count(//vpindex | //synic | //stimer)") == "0");
}

TEST_CASE_METHOD(Hardware, "hardware: the address bits cover max_memory") {
  const auto bits_of = [&](const std::string& keys) {
    const std::uint32_t of_host = resolve(stored, must(keys)).address_bits;
    return xml("//maxphysaddr/@bits") + "/" + std::to_string(of_host);
  };
  CHECK(bits_of("max_memory: 448GiB") == "/0");
  CHECK(bits_of("max_memory: 960GiB") == "/40");
  CHECK(bits_of("max_memory: 961GiB") == "42/42");
  CHECK(bits_of("max_memory: 3TiB, firmware: uefi") == "43/43");
  CHECK(xml("//feature[@name='pdpe1gb']/@policy") == "require");
  CHECK(bits_of("max_memory: 1TiB, cpu: host-passthrough") == "/42");
  CHECK(bits_of("max_memory: 1TiB, cpu: host-passthrough, hardware_version: 1") == "/0");
}

TEST_CASE_METHOD(Hardware, "hardware: a max_memory that cannot start is rejected if it is new") {
  must("hardware_version: 1, max_memory: 960GiB");
  CHECK(apply("max_memory: 1TiB") == Lines{"vms.web.max_memory config_memory_needs_version"});
  CHECK(apply("", "memory: 1TiB, disks: { vda: { size: 1GiB } }") ==
        Lines{"vms.web.memory config_memory_needs_version"});
  const Lines too_few{"vms.web.max_memory config_memory_needs_bits"};
  CHECK(apply("hardware_version: 2, max_memory: 64TiB") == too_few);
  hosts.address_bits = 39;
  CHECK(apply("hardware_version: 2, max_memory: 512GiB") == too_few);

  // An earlier release has accepted this.
  VmDeclaration old = stored.vms.at("web");
  old.hardware.max_memory = 1ULL << 40;
  stored.vms.insert_or_assign("web", old);
  const Lines warning{"vms.web.max_memory config_memory_needs_version?"};
  CHECK(apply("max_memory: 1TiB") == warning);
  const std::string file = exported();
  forget();
  CHECK(apply_file(file) == warning);
}

TEST_CASE_METHOD(Hardware, "hardware: a disk keeps its target and its source on every bus") {
  const auto disks = [](const std::string& bus) {
    const std::string disk = "{ size: 1GiB, bus: " + bus + " }";
    return "cloud_init: {}, disks: { vda: " + disk + ", vdg: " + disk + " }";
  };
  const auto address = [&](const std::string& target) {
    const std::string disk = "//disk[target/@dev='" + target + "']";
    return xml("concat(" + disk + "/target/@bus, " + disk + "/address/@controller, ':', " + disk +
               "/address/@unit)");
  };
  const VmDeclaration first = must(disks("virtio"), "memory: 2GiB");
  CHECK(must(disks("scsi"), "memory: 2GiB").domain.devices == first.domain.devices);
  CHECK(Lines{address("sda"), address("vda"), address("vdg")} ==
        Lines{"scsi0:0", "scsi0:1", "scsi0:7"});
  CHECK(apply(disks("sata"), "memory: 2GiB") ==
        Lines{"vms.web.disks.vda.bus config_sata_hangs_unseen?",
              "vms.web.disks.vdg.bus config_sata_hangs_unseen?"});
  CHECK(must(disks("sata"), "memory: 2GiB").domain.devices == first.domain.devices);
  CHECK(Lines{address("vda"), address("vdg")} == Lines{"sata1:0", "sata2:0"});
  CHECK(xml("count(//controller[@type='sata'])") == "2");
}

TEST_CASE_METHOD(Hardware, "hardware: the boot order and the network model are as declared") {
  const std::string base =
      "memory: 2GiB, isos: [/a.iso, /b.iso], disks: { vda: { size: 1GiB }, vdb: { size: 1GiB } }";
  const auto order = [&] {
    return xml(
        "concat(//disk[boot/@order=1]/target/@dev, ' ', //disk[boot/@order=2]/target/@dev, ' ', "
        "count(//boot))");
  };
  must("networks: { eth0: { bridge: br0, model: e1000e } }", base);
  CHECK(xml("//interface/model/@type") == "e1000e");
  CHECK(order() == "vda sdb 2");
  must("boot: [cdrom, vdb]", base);
  CHECK(order() == "sdb vdb 2");
  CHECK(apply("boot: [vdc]", base) == Lines{"vms.web.boot config_boot_device"});
  CHECK(apply("boot: cdrom") == Lines{"vms.web.boot config_boot_device"});
}

}  // namespace hardware_versions_test
