#include "clusterd/site/storage/storage_adapter.h"
#include "tests/support/catch.h"

namespace clusterd::test::storage_adapter_contract {
namespace {

const ClusterTime kNow = ClusterTime{} + Duration(1'000'000);

TEST_CASE("The reply of a storage adapter is validated") {
  CHECK_FALSE(site::parse_adapter_reply("\n", kNow).value().point);
  CHECK_FALSE(site::parse_adapter_reply(R"({"point_time_ms": null})", kNow).value().point);
  const auto reply =
      site::parse_adapter_reply(R"({"point_time_ms": 1000000, "disks": {"vda": "x"}})", kNow);
  CHECK(reply.value().point == kNow);
  CHECK(reply.value().disks.at("vda") == "x");
  for (const char* text :
       {"done", "[]", R"({"point_time_ms": -1})", R"({"point_time_ms": "1"})",
        R"({"point_time_ms": 2000000})", R"({"point_time_ms": 18446744073709551615})",
        R"({"disks": []})", R"({"disks": {"vda": 1}})"}) {
    CAPTURE(text);
    CHECK_FALSE(site::parse_adapter_reply(text, kNow).ok());
  }
}

TEST_CASE("A storage adapter receives all that it needs to open an RBD image") {
  const auto options = nlohmann::json::parse(R"({"file": {
    "driver": "rbd", "pool": "p", "image": "i", "user": "u", "key-secret": "secret0",
    "server": [{"host": "::1", "port": "6789"}, {"host": "mon", "port": "0"}]}})");
  CHECK(site::describe_disk({"vda", "raw", "", options, {{"secret0", "a2V5"}}}) ==
        nlohmann::json::parse(R"({"target": "vda", "format": "raw", "rbd": {
    "pool": "p", "image": "i", "user": "u", "key": "a2V5", "monitors": ["[::1]:6789", "mon"]}})"));
}

}  // namespace
TEST_CASE("The owner also replicates a disk whose removal or replacement is pending") {
  const auto domain_with = [](const std::map<std::string, std::string>& images) {
    std::string xml =
        "<domain type='qemu'><name>web</name><uuid>00000000-0000-4000-8000-000000000001</uuid>"
        "<memory>65536</memory><os><type machine='pc'>hvm</type></os><devices>";
    for (const auto& [target, image] : images) {
      xml += "<disk type='network'><driver type='raw'/><source protocol='rbd' name='vms/" + image +
             "'/><target dev='" + target + "'/></disk>";
    }
    return xml + "</devices></domain>";
  };
  const std::string running = domain_with({{"vda", "a"}, {"vdb", "b"}, {"vdc", "c"}});
  const std::string next = domain_with({{"vdb", "new"}, {"vdd", "a"}});
  const std::set<std::string> outgoing{"vdb", "vdc"};
  CHECK(site::outgoing_disks(running, next) == outgoing);
  CHECK(site::outgoing_disks("", next).empty());
}

}  // namespace clusterd::test::storage_adapter_contract
