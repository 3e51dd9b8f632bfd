#include "clusterd/domain/pair_domain.h"

#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace pair_domain_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const std::string kDeclared =
    domain_text('a', file_disk("/san/a.qcow2", "<driver name='qemu' type='qcow2'/>") +
                         disk_text("file", "<source file='/san/seed'/>", "sda") +
                         "<interface type='bridge'><mac address='52:54:00:00:00:01'/>"
                         "<source bridge='br0'/><model type='virtio'/>"
                         "<driver queues='2'/></interface>");

bool has(const std::string& xml, const char* xpath) {
  pugi::xml_document document;
  return document.load_string(xml.c_str()) && document.select_node(xpath);
}

std::string secondary_xml() {
  const std::string primary = domain::primary_domain(kDeclared, "vda").value();
  domain::PairMetadata metadata = domain::read_pair_metadata(primary).value();
  metadata.is_secondary = true;
  metadata.copy = "/san/.copy";
  return domain::secondary_domain(primary, metadata, "pc-q35-9.0");
}

}  // namespace

TEST_CASE("pair domain: a primary writes only its replicated disk, and uses no vhost") {
  const std::string xml = domain::primary_domain(kDeclared, "vda").value();
  CHECK(has(xml, "//disk[target/@dev='vda' and not(readonly)]/driver[@error_policy='stop']"));
  CHECK(has(xml, "//disk[target/@dev='sda']/readonly"));
  CHECK(has(xml, "//interface/driver[@name='qemu' and not(@queues)]"));
  CHECK(has(xml, "//*[@value='virtio-net-device.host_tunnel=off']"));
  const domain::PairMetadata metadata = domain::read_pair_metadata(xml).value();
  CHECK_FALSE(metadata.is_secondary);
  CHECK(metadata.declared == "/san/a.qcow2");
  CHECK(metadata.format == "qcow2");
  CHECK_FALSE(domain::read_pair_metadata(kDeclared));
  CHECK_FALSE(domain::primary_domain(kDeclared, "vdb"));
}

TEST_CASE("pair domain: a secondary never opens the declared disk") {
  const std::string xml = secondary_xml();
  CHECK_FALSE(has(xml, "//disk/source[@file='/san/a.qcow2']"));
  CHECK(has(xml, "//disk/source[@file='/san/.copy']"));
  CHECK(has(xml, "//os/type[@machine='pc-q35-9.0']"));
  CHECK(has(xml, "//*[@value='-incoming']"));
  CHECK(domain::read_pair_metadata(xml).value().is_secondary);
}

TEST_CASE("pair domain: after a takeover, the devices are those of the declaration") {
  pugi::xml_document document;
  REQUIRE(document.load_string(secondary_xml().c_str()));
  domain::show_declared_disks(document.child("domain"));
  const RunningDevices running = domain::read_running_devices(document.child("domain"));
  for (const auto& [key, declared] : domain::read(kDeclared).facts.signatures) {
    if (key == kVcpuKey || key == kMemoryKey) continue;
    CAPTURE(key);
    CHECK(is_same_device(&declared, &running.at(key).signature));
  }
}

}  // namespace pair_domain_test
