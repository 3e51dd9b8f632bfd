#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::empty_storage_test {
namespace {

TEST_CASE("A site with empty storage gets the directories of a VM's disks and logs") {
  test::ReplicaBench bench;
  const std::string logs = bench.path("logs");
  bench.prefix = "images/";
  bench.declare({"vda"}, "raw");
  std::string& xml = bench.kept().vm.xml;
  xml.insert(xml.find("</devices>"),
             "<serial type='file'><source path='" + logs + "/web.log'/></serial>");
  if (GENERATE(false, true)) {  // the home site, whose storage was replaced after a failover
    bench.plan.declaration.received = false;
    bench.plan.site.allow_paths.clear();
    bench.kept().origin = ReplicaOrigin::reprotected;
  }
  const std::string data = bench.noise(kDeltaBlock);
  bench.replicate({{"vda", data}});
  CHECK(std::filesystem::is_directory(logs));
  REQUIRE_FALSE(bench.activate().error);
  CHECK((bench.read_disk("vda") == data));
}

}  // namespace
}  // namespace clusterd::site::empty_storage_test
