// A recovery gives a VM the disks and the domain of its point, whatever is declared (V10, V11).
#include "clusterd/domain/domain.h"
#include "clusterd/domain/recovered_domain.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::point_disks_test {
namespace {

namespace fs = std::filesystem;
using Bench = test::ReplicaBench;
using test::DiskContents;
using Sources = std::map<std::string, std::string>;  // by device key

Sources sources_of(const ReplicationTaskEnded& ended) {
  Sources sources;
  for (const auto& [key, disk] : ended.recovered.value().disks) {
    sources[key] = disk.signature.source;
  }
  return sources;
}

// The home site after a failover, with the declared disks `names`.
struct Home : Bench {
  explicit Home(const std::vector<std::string>& names) {
    declare(names, "raw");
    for (const std::string& name : names) std::ofstream(path(name)) << (own[name] = noise(kBlock));
    plan.declaration.received = false;
    plan.site.allow_paths.clear();
    kept().origin = ReplicaOrigin::reprotected;
  }

  DiskContents own;
};

TEST_CASE("A failover gives the disks and the domain of its point, not the declared ones") {
  Bench bench;
  bench.declare({"vda", "vdb"}, "raw");
  const DiskContents disks{{"vda", bench.noise(kDeltaBlock)}, {"vdb", bench.noise(512)}};
  const ClusterTime first = bench.replicate(disks);
  bench.declare({"vda", "vdc"}, "raw");
  std::string& xml = bench.kept().vm.xml;
  xml.replace(xml.find("65536"), 5, "98304");
  bench.plan.declaration.disks["/"] = "/elsewhere/";
  bench.configure();
  const ReplicationTaskEnded ended = bench.activate(first);
  CHECK(sources_of(ended) ==
        Sources{{"disk/vda", bench.path("vda")}, {"disk/vdb", bench.path("vdb")}});
  CHECK(ended.recovered->ids.at(bench.path("vdb")) == test::id_of_disk("vdb"));
  CHECK(ended.recovered->domain.value().size.memory == 64U << 20);
  CHECK((bench.read_disk("vdb") == disks.at("vdb")));
  CHECK_FALSE(fs::exists(bench.path("vdc")));
}

TEST_CASE("A test gets the domain of its point, but never more memory than is declared") {
  Bench bench;
  const std::uint64_t kib = GENERATE(32768U, 98304U);
  std::string& xml = bench.running.emplace(bench.kept().vm.xml);
  xml.replace(xml.find("65536"), 5, std::to_string(kib));
  bench.replicate({{"vda", bench.noise(kDeltaBlock)}});
  const auto pinned = bench.node->pin(bench.vm, std::nullopt, [] { return false; });
  REQUIRE(pinned);
  CHECK(domain::read(pinned.value().xml).facts.size.memory == std::min<std::uint64_t>(kib, 65536)
                                                                  << 10);
  CHECK(pinned.value().images.at("vda").path == bench.path("vda"));
}

TEST_CASE("Disks that exchange their targets are not sent again") {
  Bench bench;
  bench.declare({"vda", "vdb"}, "raw");
  const DiskContents disks{{"vda", bench.noise(kDeltaBlock)}, {"vdb", bench.noise(kDeltaBlock)}};
  const ClusterTime before = bench.replicate(disks);
  bench.targets = {{"vda", "vdb"}, {"vdb", "vda"}};
  bench.declare({"vda", "vdb"}, "raw");
  bench.configure();
  const ClusterTime after = bench.replicate(disks);
  CHECK(bench.blocks_sent == 0);
  const bool is_earlier = GENERATE(false, true);
  CHECK(sources_of(bench.activate(is_earlier ? before : after)).at("disk/vda") ==
        bench.path(is_earlier ? "vda" : "vdb"));
}

TEST_CASE("The replica of a removed disk stays exactly as long as a point has it") {
  Bench bench;
  bench.declare({"vda", "vdb"}, "raw");
  const std::string data = bench.noise(kDeltaBlock);
  const ClusterTime first = bench.replicate({{"vda", data}, {"vdb", data}});
  bench.declare({"vda"}, "raw");
  bench.configure();
  const ClusterTime second = bench.replicate({{"vda", data}});
  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  REQUIRE(fs::exists(bench.path("vdb")));
  SECTION("it is removed when that point expires") {
    bench.plan.declaration.history = Duration(1000);
    bench.configure();
    bench.time = Bench::now();
    bench.replicate({{"vda", bench.noise(kDeltaBlock)}});
    Bench::await([&] { return !fs::exists(bench.path("vdb")); });
  }
  SECTION("its loss costs only that point") {
    Bench::await([&] { return bench.content().record.applied == 1; });
    bench.stop();
    fs::remove(bench.path("vdb"));
    CHECK(bench.activate(first).error);
    CHECK(bench.ask(QueryReplica{}).code == DataCode::ok);
    CHECK(bench.activate().point == second);
  }
}

TEST_CASE("The domain of a point passes the filter for offers") {
  Bench bench;
  bench.running = bench.domain_with({"vda"});
  const auto add = [&](const std::string& device) {
    bench.running->insert(bench.running->find("</devices>"), device);
  };
  const DiskContents disks{{"vda", bench.noise(kDeltaBlock)}};
  SECTION("a device of the host is dropped") {
    add("<filesystem><source dir='/'/><target dir='root'/></filesystem>");
    bench.replicate(disks);
    const RecoveredVm vm = bench.activate().recovered.value();
    CHECK_FALSE(vm.domain.value().signatures.contains("filesystem/root"));
  }
  SECTION("with the disk of another VM, the declaration stays") {
    add("<disk type='file'><source file='" + bench.path("other") +
        "'/><target dev='vdz'/><readonly/></disk>");
    bench.plan.foreign_disks = {bench.path("other")};
    bench.replicate(disks);
    CHECK_FALSE(bench.activate().recovered.value().domain);
  }
  SECTION("no replica is created where another VM has its disk") {
    bench.plan.foreign_disks = {bench.path("vda")};
    CHECK(bench.send(disks).code == DataCode::failed);
    CHECK_FALSE(fs::exists(bench.path("vda")));
  }
}

TEST_CASE("A failback writes no disk that the other site did not have") {
  Home home({"vda", "vdb"});
  DiskContents disks{{"vda", home.noise(kDeltaBlock)}};
  home.running = home.domain_with({"vda"});
  const bool reuses_target = GENERATE(false, true);
  if (reuses_target) {
    home.targets["vdx"] = "vdb";
    home.running = home.domain_with({"vda", "vdx"});
    disks["vdx"] = home.noise(kDeltaBlock);
  }
  home.replicate(disks);
  const ReplicationTaskEnded ended = home.activate();
  const Sources sources = sources_of(ended);
  CHECK_FALSE(ended.recovered->domain);
  CHECK(sources.size() == disks.size());
  CHECK((home.read_disk("vda") == disks.at("vda")));
  CHECK((home.read_disk("vdb") == home.own.at("vdb")));
  if (!reuses_target) return;
  CHECK_FALSE(fs::exists(home.path("vdx")));  // the other site has named that path
  Bench::run({"qemu-img", "convert", "-f", "qcow2", sources.at("disk/vdb"), home.path("flat")});
  CHECK((Bench::read(home.path("flat")) == disks.at("vdx")));
}

TEST_CASE("A replica at the home site leaves a disk that has been given to another VM") {
  Home home({"vda", "vdb"});
  home.running = home.kept().vm.xml;
  DiskContents disks = home.own;
  home.replicate(disks);
  home.declare({"vda"}, "raw");
  home.plan.foreign_disks = {home.path("vdb")};
  home.configure();
  disks["vdb"] = home.noise(kDeltaBlock);
  home.replicate(disks);
  CHECK(sources_of(home.activate()).at("disk/vdb") != home.path("vdb"));
  CHECK((home.read_disk("vdb") == home.own.at("vdb")));
}

TEST_CASE("The domain of a point leaves the CPU model and the machine's version to the host") {
  const std::string running =
      "<domain><os><type machine='pc-q35-10.0'/></os><cpu mode='custom'><model>EPYC</model>"
      "<topology cores='2'/></cpu></domain>";
  const std::string declared =
      "<domain><os><type machine='q35'/></os><cpu mode='host-model'><topology cores='4'/></cpu>"
      "</domain>";
  CHECK(domain::for_any_host(running, declared) ==
        "<domain><os><type machine=\"q35\"/></os><cpu mode=\"host-model\"><topology cores=\"2\"/>"
        "</cpu></domain>");
}

}  // namespace
}  // namespace clusterd::site::point_disks_test
