// Tests the undo deltas, the deltas that exceed the journal, and the minimum age of points.
#include <fcntl.h>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/retention.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::journal_history_test {
namespace {

namespace fs = std::filesystem;
using test::DiskContents;
constexpr std::uint64_t kBlock = kDeltaBlock;

// Remembers each point. Its points are 11 s apart, so that every fourth one ends a batch.
struct Recorded : test::ReplicaBench {
  explicit Recorded(const std::string& format = "raw") : ReplicaBench(format) {
    plan.declaration.history = std::chrono::hours(2);
    time = now() + -std::chrono::hours(1);
  }

  void add(const DiskContents& disks, std::size_t per_part = 64) {
    times.push_back(replicate(disks, per_part));
    versions.push_back(disks);
    time = time + Duration(10'000);
  }
  // Adds points that each replace the first blocks of a disk of eight blocks.
  void add_changes(int count) {
    for (; count > 0; --count) add({{"vda", noise(2 * kBlock) + std::string(6 * kBlock, 'x')}});
  }
  void await_applied(std::uint64_t number) {
    await([&] { return content().record.applied >= number; });
  }
  // Compares outside of CHECK, which would print the disks.
  [[nodiscard]] bool has(std::size_t version) const {
    return std::ranges::all_of(versions.at(version), [&](const auto& disk) {
      return read_disk(disk.first) == disk.second;
    });
  }
  [[nodiscard]] bool recovers(std::size_t version) {
    return activate(times.at(version)).point == times.at(version) && has(version);
  }
  // Returns whether a test of the point would read its disks. The replica disks are raw.
  [[nodiscard]] bool test_reads(std::size_t version) {
    const auto pinned = node->pin(vm, times.at(version), [] { return false; });
    REQUIRE(pinned);
    ReplicaDisks copies;
    for (const auto& [target, size] : pinned.value().sizes) {
      const std::string copy = folder.path + "/tested-" + target;
      fs::copy_file(path(target), copy, fs::copy_options::overwrite_existing);
      fs::resize_file(copy, size);
      const nlohmann::json file = {{"driver", "file"}, {"filename", copy}};
      copies[pinned.value().ids.at(target)].image = {
          target, "raw", copy, {{"driver", "raw"}, {"file", file}}};
    }
    libvirt::CallCounter calls;
    libvirt::Session session(options.uri, calls);
    const auto apply = [&](block::JobContext& context) {
      CHECK(with_served_disks(context, copies, DiskAccess::write, [&](const DiskSockets& sockets) {
        return pinned.value().deltas.apply(context, sockets);
      }));
    };
    const auto never = [] { return false; };
    REQUIRE(runner->run_job(session, never, apply));
    return std::ranges::all_of(versions.at(version), [&](const auto& disk) {
      return read(folder.path + "/tested-" + disk.first) == disk.second;
    });
  }
  // Returns a lock of QEMU's protocol, which keeps qemu-nbd from writing the disk.
  [[nodiscard]] Descriptor forbid_writes() const {
    Descriptor disk(::open(path("vda").c_str(), O_RDWR | O_CLOEXEC));
    const struct flock lock = {F_RDLCK, SEEK_SET, 201, 1, 0};
    REQUIRE(::fcntl(disk.get(), F_OFD_SETLK, &lock) == 0);
    return disk;
  }
  // Returns a part of a delta that overwrites the blocks from `first`.
  [[nodiscard]] PutPart part_of(const std::string& disk, std::uint32_t index, std::uint64_t first,
                                std::uint64_t count) {
    PartBuilder builder;
    for (std::uint64_t at = first * kBlock; at < (first + count) * kBlock; at += kBlock) {
      builder.add_block(0, at, disk.substr(at, kBlock));
    }
    const DeltaManifest manifest{"large", content().newest().name, time, {{"vda", disk.size()}}};
    return {manifest, index, builder.take()};
  }

  std::vector<ClusterTime> times;
  std::vector<DiskContents> versions;
};

void overwrite(const std::string& path, std::streamoff offset) {
  std::fstream file(path);
  file.seekp(offset, offset < 0 ? std::ios::end : std::ios::beg);
  file << "damage";
}

TEST_CASE("Every point of a random history can be tested and recovered") {
  const std::string format = GENERATE("raw", "qcow2");
  Recorded bench(format);
  bench.declare({"vda", "vdb"}, format);
  DiskContents disks{{"vda", bench.noise(6 * kBlock)}, {"vdb", bench.noise(3 * kBlock)}};
  for (int round = 0; round < 15; ++round) {
    bench.add(disks, 2);
    if (round % 5 == 1) disks.erase("vdb");
    if (round % 5 == 3) disks["vdb"] = bench.noise(kBlock) + std::string(kBlock, '\0');
    std::string& disk = disks.at("vda");
    if (round % 3 == 0) disk.resize(3 * kBlock + 512 * bench.random.below(600));
    for (int write = 0; write < 3; ++write) {
      const std::size_t at = bench.random.below(disk.size() / kBlock) * kBlock;
      disk.replace(at, kBlock, write == 0 ? std::string(kBlock, '\0') : bench.noise(kBlock));
    }
  }
  bench.await_applied(12);
  bench.stop();
  bench.configure();
  for (std::size_t version = 0; format == "raw" && version < bench.times.size(); ++version) {
    CAPTURE(version);
    CHECK(bench.test_reads(version));
  }
  CHECK(bench.recovers(1));
}

TEST_CASE("The replica disks follow the newest point, and an idle VM causes no work") {
  Recorded bench;
  bench.add_changes(5);
  bench.await_applied(5);
  CHECK(bench.has(4));
  CHECK(bench.observed()->oldest == bench.times[0]);
  for (int count = 0; count < 10; ++count) bench.add(DiskContents(bench.versions[4]));
  CHECK(bench.content().last() == 6);
  CHECK(bench.content().record.applied == 5);
  SECTION("undo deltas expire with their points") {
    bench.plan.declaration.history = Duration(1000);
    bench.configure();
    bench.add(DiskContents(bench.versions[4]));
    Recorded::await([&] { return !fs::exists(bench.journal() + "/deltas/5.undo"); });
    CHECK(bench.activate(bench.times[3]).error);
  }
  SECTION("a failover to the newest point needs no undo delta") {
    for (const char* number : {"2", "3", "4", "5"}) {
      overwrite(bench.journal() + "/deltas/" + number + ".undo", 100);
    }
    CHECK(bench.recovers(14));
  }
}

TEST_CASE("A damaged undo delta costs only the points before it") {
  Recorded bench;
  bench.add_changes(5);
  bench.await_applied(5);
  bench.stop();
  overwrite(bench.journal() + "/deltas/3.undo", GENERATE(100, -12));
  CHECK(bench.activate(bench.times[1]).error);
  CHECK(bench.has(4));
  CHECK(bench.recovers(2));
}

TEST_CASE("An earlier point has its own firmware state after the disks have passed it") {
  Recorded bench;
  for (const std::string variables : {"first", "second", "", "third", "fourth"}) {
    bench.firmware.clear();
    if (!variables.empty()) bench.firmware[FirmwareKind::uefi] = pack_firmware(variables).value();
    bench.add_changes(1);
  }
  bench.await_applied(5);
  CHECK(bench.recovers(1));
  CHECK(Recorded::read(bench.path("vars")) == "second");
}

TEST_CASE("An application that has failed halfway costs no point") {
  Recorded bench;
  bench.add_changes(4);
  bench.await_applied(1);
  {
    const Descriptor lock = bench.forbid_writes();
    bench.add_changes(1);
    Recorded::await([&] { return !bench.observed()->error.empty(); });
    REQUIRE(bench.content().record.touched == 5);
    overwrite(bench.path("vda"), kBlock);
    CHECK(bench.test_reads(0));
    CHECK(bench.test_reads(2));
    if (GENERATE(false, true)) REQUIRE(bench.activate(bench.times[4]).error);
    bench.stop();
  }
  bench.kept().receives = GENERATE(false, true);
  CHECK(bench.recovers(GENERATE(0U, 2U, 4U)));
}

TEST_CASE("An interrupted return to an earlier point is completed before anything else") {
  Recorded bench;
  bench.add_changes(6);
  bench.await_applied(5);
  bench.stop();
  {
    DeltaLog log = DeltaLog::open(bench.journal()).value();
    REQUIRE(log.begin_rewind(3, DeltaRange(log, 3).as_rewind()));
  }
  overwrite(bench.path("vda"), kBlock);
  bench.add(DiskContents(bench.versions[2]));
  CHECK(bench.blocks_sent == 0);
  CHECK(bench.recovers(1));
}

TEST_CASE("The check of a replica finds what makes its activation fail, and costs no point") {
  Recorded bench("qcow2");
  bench.add_changes(3);
  Recorded::await([&] { return bench.observed()->checks != 0; });
  CHECK_FALSE(bench.observed()->obstacle);
  bench.stop();
  Descriptor lock;
  const std::string image = Recorded::read(bench.path("vda"));
  SECTION("another program has locked the disk") {
    lock = bench.forbid_writes();
  }
  SECTION("the header is damaged") {
    overwrite(bench.path("vda"), 0);
  }
  SECTION("QEMU has marked the image as corrupt") {
    std::fstream(bench.path("vda")).seekp(79).put(2);  // in the incompatible features of qcow2
  }
  bench.forget_observed();
  bench.configure();
  Recorded::await([&] { return bench.observed() && bench.observed()->checks != 0; });
  CHECK(bench.observed()->obstacle);
  CHECK(bench.activate().error);
  lock = Descriptor();
  std::fstream(bench.path("vda")) << image;
  Recorded::await([&] { return !bench.observed()->obstacle; });  // without any request
  CHECK(bench.recovers(0));
}

TEST_CASE("The check of a replica finds a missing read-only disk that only the point has") {
  Recorded bench;
  std::string& running = bench.running.emplace(bench.kept().vm.xml);
  running.insert(running.find("</devices>"),
                 "<disk type='file'><driver type='raw'/><source file='" + bench.path("tables") +
                     "'/><target dev='vdc'/><readonly/></disk>");
  bench.add({{"vda", bench.noise(kBlock)}});
  Recorded::await([&] { return bench.observed()->obstacle.has_value(); });
  std::ofstream(bench.path("tables")) << "copied";
  Recorded::await([&] { return !bench.observed()->obstacle; });
  CHECK(bench.recovers(0));
}

TEST_CASE("A delta whose undo would not fit waits, and the history stays") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.add({{"vda", bench.noise(40 * kBlock)}}, 4);
  for (int count = 0; count < 6; ++count) bench.add({{"vda", std::string(40 * kBlock, '\0')}});
  CHECK(bench.ask_hashes("vda", 1).code == DataCode::ok);  // waits for the work that is due
  CHECK(bench.observed()->error.empty());
  CHECK(bench.recovers(0));
}

TEST_CASE("A delta may be larger than the journal, and continues after a restart") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.add({{"vda", bench.noise(60 * kBlock)}}, 4);
  const std::string disk = bench.noise(60 * kBlock);
  for (std::uint32_t index = 0; index < 5; ++index) {
    PutPart put = bench.part_of(disk, index, index * 10, 10);
    put.resume = std::to_string(index);
    REQUIRE(bench.ask(put).code == DataCode::ok);
  }
  bench.stop();
  std::ofstream(bench.journal() + "/deltas/upload", std::ios::app) << "a part that was cut off";
  const ReplicaStatus status = bench.ask(QueryReplica{}).status;
  CHECK(status.upload == "large");
  REQUIRE(status.next_part > 0);
  CHECK(status.resume == std::to_string(status.next_part - 1));
  if (GENERATE(false, true)) {
    for (std::uint32_t index = status.next_part; index < 5; ++index) {
      REQUIRE(bench.ask(bench.part_of(disk, index, index * 10, 10)).code == DataCode::ok);
    }
    PutPart put = bench.part_of(disk, 5, 50, 10);
    put.last = true;
    REQUIRE(bench.ask(put).code == DataCode::ok);
    bench.times[0] = bench.time;
    bench.versions[0] = {{"vda", disk}};
  }
  CHECK(bench.recovers(0));
}

TEST_CASE("A delta cannot grow without limit") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.add({{"vda", bench.noise(10 * kBlock)}});
  const std::string disk = bench.noise(10 * kBlock);
  std::uint32_t index = 0;
  while (index < 10 && bench.ask(bench.part_of(disk, index, 0, 10)).code == DataCode::ok) ++index;
  CHECK(index == 3);
  CHECK_FALSE(fs::exists(bench.journal() + "/deltas/upload"));
  CHECK(bench.recovers(0));
}

TEST_CASE("A hostile sender cannot discard a point before its minimum age") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.plan.site.min_point_age = std::chrono::hours(1);
  bench.declare({"vda", "vdb"}, "raw");
  bench.add({{"vda", bench.noise(40 * kBlock)}, {"vdb", bench.noise(kBlock)}}, 4);
  bench.await_applied(1);
  bench.plan.declaration.history = Duration(0);
  bench.configure();
  SECTION("by a short history and forged times") {
    bench.time = ClusterTime{1};
    bench.add_changes(2);
    bench.time = Recorded::now() + std::chrono::hours(48);
    bench.add_changes(2);
  }
  SECTION("by a flood of deltas, or by a huge one") {
    const std::size_t blocks = GENERATE(3U, 40U);
    DiskContents disks = bench.versions[0];
    DataCode code = DataCode::ok;
    for (int round = 0; round < 10 && code == DataCode::ok; ++round) {
      disks["vda"].replace(0, blocks * kBlock, bench.noise(blocks * kBlock));
      code = bench.send(disks, 4).code;
      bench.time = bench.time + Duration(20'000);
    }
    CHECK(code == DataCode::journal_full);
    CHECK(bench.ask(QueryReplica{}).code == DataCode::journal_full);
    CHECK_FALSE(bench.observed()->error.empty());
  }
  SECTION("by shrinking and removing disks") {
    for (int round = 0; round < 5; ++round) bench.add({{"vda", bench.noise(512)}});
  }
  SECTION("by declaring another format") {
    bench.declare({"vda", "vdb"}, "qcow2");
    bench.add(DiskContents(bench.versions[0]));
    REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  }
  bench.stop();
  CHECK(bench.recovers(0));
}

TEST_CASE("Replication continues when the points have reached their minimum age") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.plan.site.min_point_age = std::chrono::hours(1);
  for (int round = 0; round < 2; ++round) bench.add({{"vda", bench.noise(20 * kBlock)}}, 4);
  REQUIRE(bench.send({{"vda", bench.noise(20 * kBlock)}}).code == DataCode::journal_full);
  bench.plan.site.min_point_age = Duration(1);
  bench.configure();
  bench.add({{"vda", bench.noise(20 * kBlock)}});
  CHECK(bench.recovers(2));
}

TEST_CASE("An incomplete point displaces no complete one") {
  Recorded bench;
  bench.plan.declaration.history = Duration(0);
  bench.declare({"vda", "vdb"}, "raw");
  bench.add({{"vda", bench.noise(kBlock)}, {"vdb", bench.noise(kBlock)}});
  bench.await_applied(1);
  bench.missing = {"vdb"};
  for (int round = 0; round < 4; ++round) bench.add({{"vda", bench.noise(kBlock)}});
  bench.await_applied(2);
  CHECK(missing_targets(bench.observed()->disks) == bench.missing);
  CHECK(bench.observed()->complete == bench.times[0]);
  CHECK(bench.recovers(0));
}

TEST_CASE("An ejected disk does not stop replication, and its replica stays") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.declare({"vda", "vdb"}, "raw");
  for (int round = 0; round < 2; ++round) {
    bench.add({{"vda", std::string(20 * kBlock, 'x')}, {"vdb", bench.noise(kBlock)}});
  }
  bench.missing = {"vdb"};
  for (int round = 0; round < 4; ++round) bench.add({{"vda", bench.noise(20 * kBlock)}}, 4);
  CHECK_FALSE(has_content(bench.content(), test::key_of_disk("vdb")));
  SECTION("a failover leaves its last content") {
    CHECK(bench.recovers(5));
    CHECK((bench.read_disk("vdb") == bench.versions[1].at("vdb")));
  }
  SECTION("a restart gives the guest its disk again") {
    bench.missing.clear();
    bench.add({{"vda", bench.noise(20 * kBlock)}, {"vdb", bench.noise(kBlock)}}, 4);
    CHECK(bench.recovers(6));
  }
  SECTION("the replica is removed when the disk is no longer declared") {
    bench.missing.clear();
    bench.declare({"vda"}, "raw");
    bench.add({{"vda", bench.noise(20 * kBlock)}}, 4);
    bench.await([&] { return !fs::exists(bench.path("vdb")); });
  }
}

TEST_CASE("A disk that has become read-only is not recovered from its former replica") {
  Recorded bench;
  bench.declare({"vda", "vdb"}, "raw");
  bench.add({{"vda", bench.noise(kBlock)}, {"vdb", bench.noise(kBlock)}});
  std::string& xml = bench.kept().vm.xml;
  xml.insert(xml.find("<target dev='vdb'/>"), "<readonly/>");
  bench.configure();
  bench.add({{"vda", bench.noise(kBlock)}});
  const std::string aside =
      bench.folder.path + "/replicas/moved-" + test::key_of_disk("vdb") + "-vdb";
  SECTION("the replica makes way") {
    CHECK(bench.recovers(1));
    CHECK_FALSE(fs::exists(bench.path("vdb")));
  }
  SECTION("an earlier point keeps the disk") {
    CHECK(bench.activate(bench.times[0]).point == bench.times[0]);
    CHECK((Recorded::read(aside) == bench.versions[0].at("vdb")));
  }
}

TEST_CASE("A read-only disk whose former replica cannot make way prevents the activation") {
  Recorded bench;
  bench.declare({"vda", "vdb"}, "raw");
  bench.add({{"vda", bench.noise(kBlock)}, {"vdb", bench.noise(kBlock)}});
  fs::create_directory(bench.folder.path + "/replicas/moved-" + test::key_of_disk("vdb") + "-vdb");
  std::string& xml = bench.kept().vm.xml;
  xml.insert(xml.find("<target dev='vdb'/>"), "<readonly/>");
  bench.configure();
  bench.add({{"vda", bench.noise(kBlock)}});
  CHECK(bench.activate().error.has_value());
  CHECK(bench.recovers(0));
}

TEST_CASE("A missing disk that no point has does not stop replication") {
  Recorded bench;
  bench.plan.site.journal_size = 1;
  bench.plan.declaration.history = Duration(0);
  bench.add({{"vda", bench.noise(20 * kBlock)}}, 4);
  bench.await_applied(1);
  bench.missing = {"vdb"};
  for (int round = 0; round < 3; ++round) bench.add({{"vda", bench.noise(20 * kBlock)}}, 4);
  CHECK(bench.recovers(3));
}

TEST_CASE("Deltas without room are discarded ever more rarely, until a point arrives") {
  using namespace std::chrono_literals;
  DiscardBackoff backoff;
  DiscardBackoff::Time now;
  const auto pause = [&](const std::string& base, std::uint64_t bytes) {
    const auto refused = now;
    while (now - refused < 24h && !backoff.is_due(base, bytes, 15s, now)) now += 1s;
    return (now - refused) / 1s;
  };
  for (const int seconds : {15, 30, 60, 120}) CHECK(pause("first", 0) == seconds);
  CHECK(pause("second", 0) == 15);
  CHECK(pause("third", 1000U << 20) == 115);
}

}  // namespace
}  // namespace clusterd::site::journal_history_test
