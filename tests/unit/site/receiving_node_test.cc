#include <fcntl.h>

#include <future>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/rules/disk_steps.h"
#include "resource-agents/block/image/disk_image.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::receiving_node_test {
namespace {

namespace fs = std::filesystem;
using Bench = test::ReplicaBench;
constexpr std::uint64_t kBlock = kDeltaBlock;

// Sends three versions of one disk. The first is applied, and the others stay in the journal.
struct History {
  explicit History(Bench& bench) {
    std::string disk = bench.noise(4 * kBlock) + std::string(4 * kBlock, '\0');
    for (std::uint64_t version = 0; version < 3; ++version) {
      disk.replace(version * kBlock, kBlock, std::string(kBlock, '\0'));
      disk.replace((4 + version) * kBlock, 100, bench.noise(100));
      disks.push_back(disk);
      times.push_back(bench.replicate({{"vda", disk}}));
    }
    Bench::await([&] { return bench.content().record.applied == 1; });
  }
  // Compares outside of CHECK, which would print the disks.
  [[nodiscard]] bool matches(const Bench& bench, std::size_t version) const {
    return bench.read_disk("vda") == disks.at(version);
  }

  std::vector<std::string> disks;
  std::vector<ClusterTime> times;
};

bool has(const Bench& bench, const std::string& target, const std::string& data) {
  return bench.read_disk(target) == data;
}

void damage(const std::string& path, std::streamoff offset) {
  std::fstream file(path);
  file.seekp(offset, offset < 0 ? std::ios::end : std::ios::beg);
  file << "damage";
}

TEST_CASE("An activation gives the disks of the chosen recovery point, also after a restart") {
  Bench bench(GENERATE("raw", "qcow2"));
  const History history(bench);
  const std::size_t version = GENERATE(0U, 1U, 2U);
  CHECK(bench.observed()->oldest == history.times[0]);
  CHECK(bench.observed()->newest == history.times[2]);
  bench.stop();
  CHECK(bench.activate(history.times[0] + Duration(-1)).error);
  CHECK(bench.activate(history.times[version] + Duration(500)).point == history.times[version]);
  CHECK(history.matches(bench, version));
}

TEST_CASE("Activated disks are never written again in their term") {
  Bench bench;
  const History history(bench);
  REQUIRE_FALSE(bench.activate(history.times[1]).error);
  bench.stop();
  CHECK(bench.send({{"vda", history.disks[0]}}).code == DataCode::refused);
  CHECK(bench.activate(history.times[0]).error);
  CHECK(bench.activate().point == history.times[1]);
  CHECK(history.matches(bench, 1));
}

TEST_CASE("Deltas are accepted only from the plan's site, in its generation, on the newest point") {
  Bench bench;
  const History history(bench);
  PutPart put{{"next", "p3", bench.time, {{"vda", 8 * kBlock}}}, 0, PartBuilder().take(), true};
  const auto code = [&](const std::string& peer, std::uint64_t generation) {
    const std::string body =
        encode_data_request({"shop", generation, bench.vm, bench.described(put)});
    return decode_data_reply(bench.node->serve(peer, body)).value().code;
  };
  CHECK(code("west", 0) == DataCode::not_receiving);
  CHECK(code("north", 2) == DataCode::refused);
  put.index = 1;
  CHECK(code("north", 0) == DataCode::wrong_part);
  put.index = 0;
  put.manifest.base = "p2";
  CHECK(code("north", 0) == DataCode::wrong_base);
  put.manifest.base = "p3";
  bench.kept().receives = false;
  bench.configure();
  CHECK(code("north", 0) == DataCode::refused);
  CHECK(bench.content().last() == 3);
  bench.kept().receives = true;
  bench.configure();
  CHECK(code("north", 0) == DataCode::ok);
  CHECK(code("north", 0) == DataCode::ok);  // the confirmation was lost
  CHECK(bench.content().last() == 4);
}

TEST_CASE("An unfinished delta is no recovery point") {
  Bench bench;
  const History history(bench);
  PartBuilder builder;
  builder.add_block(0, 0, bench.noise(kBlock));
  const DataReply reply =
      bench.ask(PutPart{{"next", "p3", bench.time, {{"vda", 8 * kBlock}}}, 0, builder.take()});
  CHECK(reply.status.next_part == 1);
  if (GENERATE(false, true)) bench.stop();
  CHECK(bench.activate().point == history.times[2]);
  CHECK(history.matches(bench, 2));
}

TEST_CASE("The end of a delta is not confirmed if a late one has taken its place") {
  Bench bench;
  const History history(bench);
  PutPart put{{"next", "p3", bench.time, {{"vda", 8 * kBlock}}}, 0, PartBuilder().take()};
  REQUIRE(bench.ask(put).code == DataCode::ok);
  put.index = 1;
  put.last = true;
  REQUIRE(bench.ask(put).code == DataCode::ok);
  PartBuilder builder;
  builder.add_block(0, 0, bench.noise(kBlock));
  put.part = builder.take();
  CHECK(bench.ask(put).code == DataCode::wrong_part);
}

TEST_CASE("An idle VM does not fill the journal, and a fast clock does not make it seem fresh") {
  Bench bench;
  const History history(bench);
  PutPart put{{"p3", "p3", {}, {{"vda", 8 * kBlock}}}, 0, PartBuilder().take(), true};
  put.manifest.time = Bench::now() + std::chrono::hours(1);
  put.age = Duration(5000);
  for (int count = 0; count < 5; ++count) REQUIRE(bench.ask(put).code == DataCode::ok);
  CHECK(bench.content().last() == 4);
  CHECK(bench.observed()->newest > history.times[2]);
  CHECK(bench.observed()->newest <= Bench::now() + Duration(-5000));
  const ClusterTime asked = Bench::now();
  const auto clock = bench.ask(QueryReplica{}).clock;
  CHECK(clock >= asked);
  CHECK(clock <= Bench::now());
}

TEST_CASE("Points that are older than the history expire") {
  Bench bench("qcow2");
  History history(bench);
  bench.plan.declaration.history = Duration(60'000);
  bench.configure();
  bench.time = Bench::now();
  bench.replicate({{"vda", history.disks[0]}});
  Bench::await([&] { return bench.observed()->oldest == history.times[2]; });
  CHECK(history.matches(bench, 2));
  CHECK_FALSE(fs::exists(bench.journal() + "/deltas/3"));
}

TEST_CASE("The history remains when the other site is lost, and during a failover") {
  Bench bench;
  const History history(bench);
  if (GENERATE(false, true)) {
    bench.time = Bench::now();
    bench.replicate({{"vda", history.disks[0]}});
    bench.kept().receives = false;
  }
  bench.stop();
  bench.plan.declaration.history = Duration(60'000);
  // A job that has ended reports the journal.
  bench.forget_observed();
  bench.configure();
  Bench::await([&] { return bench.observed().has_value(); });
  CHECK(bench.activate(history.times[1]).point == history.times[1]);
}

TEST_CASE("Disks may be added, removed, grown and shrunk") {
  const std::string format = GENERATE("raw", "qcow2");
  Bench bench(format);
  const std::string data = bench.noise(3 * kBlock);
  const std::vector<test::DiskContents> versions = {
      {{"vda", data}},
      {{"vda", data.substr(0, kBlock + 512)}, {"vdb", bench.noise(kBlock)}},
      {{"vda", data.substr(0, 2 * kBlock) + std::string(2 * kBlock, '\0')}},
      {{"vda", data}, {"vdb", std::string(2 * kBlock, '\0')}}};
  std::vector<ClusterTime> times{bench.replicate(versions[0])};
  CHECK(bench.send(versions[1]).code == DataCode::corrupt);  // its domain lacks the disk
  bench.declare({"vda", "vdb"}, format);
  bench.configure();
  for (std::size_t next = 1; next < versions.size(); ++next) {
    times.push_back(bench.replicate(versions[next]));
  }
  const std::size_t version = GENERATE(1U, 2U, 3U);
  REQUIRE_FALSE(bench.activate(times[version]).error);
  for (const auto& [target, content] : versions[version]) CHECK(has(bench, target, content));
}

TEST_CASE("A long journal of a huge sparse disk is applied, and the image stays small") {
  Bench bench("qcow2");
  constexpr std::uint64_t kSize = 1ULL << 40;
  const std::string block = bench.noise(kBlock);
  std::string base = bench.ask(QueryReplica{}).status.base;
  for (int number = 0; number < 100; ++number) {
    PartBuilder builder;
    if (number == 0) builder.add_zeros(0, 0, kSize / 2);
    builder.add_block(0, kSize - (1 + number) * kBlock, block);
    const std::string point = "p" + std::to_string(number);
    const DeltaManifest manifest{point, std::exchange(base, point), bench.time, {{"vda", kSize}}};
    REQUIRE(bench.ask(PutPart{manifest, 0, builder.take(), true}).code == DataCode::ok);
  }
  const HashPage page = bench.ask_hashes("vda", kSize / kBlock).page;
  CHECK(std::ranges::count_if(page.hashes, [&](const auto& one) {
          return one.second == hash_block(block, page.key);
        }) == 100);
  CHECK(page.end == kSize / kBlock);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(fs::file_size(bench.path("vda")) < 120 * kBlock);
}

TEST_CASE("The replica of a linked clone marks its zeros") {
  Bench bench("qcow2");
  constexpr std::uint64_t kSize = 1ULL << 34;
  std::string& xml = bench.running.emplace(bench.kept().vm.xml);
  xml.insert(xml.find("<target"),
             "<backingStore type='file'><format type='raw'/><source file='/template'/>"
             "</backingStore>");
  const std::string base = bench.ask(QueryReplica{}).status.base;
  const DeltaManifest manifest{"p", base, bench.time, {{"vda", kSize}}};
  PartBuilder builder;
  REQUIRE(bench.ask(PutPart{manifest, 0, builder.take(), true}).code == DataCode::ok);
  CHECK(fs::file_size(bench.path("vda")) >= kSize / 8192);  // 8 bytes for each 64 KiB
}

TEST_CASE("Hashes show the real disk together with deltas that change parts of its blocks") {
  Bench bench;
  std::string disk = bench.noise(4 * kBlock + 512);
  bench.replicate({{"vda", disk}});
  Bench::await([&] { return bench.content().record.applied == 1; });
  std::string base = bench.content().newest().name;
  for (int number = 0; number < 20; ++number) {
    const std::uint64_t offset = bench.random.below(3 * kBlock / kExtentUnit) * kExtentUnit;
    const std::uint64_t length =
        std::min((bench.random.below(16) + 1) * kExtentUnit, 3 * kBlock - offset);
    const std::string data = number % 3 == 0 ? std::string(length, '\0') : bench.noise(length);
    disk.replace(offset, length, data);
    PartBuilder builder;
    builder.add_block(0, offset, data);
    const std::string point = "q" + std::to_string(number);
    const DeltaManifest manifest{
        point, std::exchange(base, point), bench.time, {{"vda", disk.size()}}};
    REQUIRE(bench.ask(PutPart{manifest, 0, builder.take(), true}).code == DataCode::ok);
  }
  const auto check_hashes = [&] {
    HashPage page = bench.ask_hashes("vda", 5).page;
    CHECK(page.end == 5);
    for (std::uint64_t block = 0; block < 5; ++block) {
      CHECK(page.hashes[block] == hash_block(disk.substr(block * kBlock, kBlock), page.key));
    }
  };
  check_hashes();
  disk[3 * kBlock] ^= 1;
  std::fstream(bench.path("vda")).seekp(3 * kBlock).put(disk[3 * kBlock]);
  check_hashes();
}

TEST_CASE("A part that overtakes the one before it waits for it") {
  Bench bench;
  const History history(bench);
  PutPart put{{"next", "p3", bench.time, {{"vda", 8 * kBlock}}}, 0, PartBuilder().take()};
  REQUIRE(bench.ask(put).code == DataCode::ok);
  put.index = 2;
  const std::string early = encode_data_request({"shop", 0, bench.vm, bench.described(put)});
  auto reply = std::async(std::launch::async, [&] { return bench.node->serve("north", early); });
  CHECK((reply.wait_for(Duration(50)) == std::future_status::timeout));
  put.index = 1;
  CHECK(bench.ask(put).status.next_part == 2);
  CHECK(decode_data_reply(reply.get()).value().status.next_part == 3);
}

TEST_CASE("A guest cannot predict the hash of a block") {
  Bench bench;
  bench.replicate({{"vda", bench.noise(kBlock)}});
  const BlockHash first = bench.ask_hashes("vda", 1).page.hashes.at(0);
  CHECK((bench.ask_hashes("vda", 1).page.hashes.at(0) != first));
}

TEST_CASE("Not every part is synced, and a delta continues from the last one that was") {
  Bench bench;
  constexpr std::uint32_t kParts = 40;
  bench.replicate({{"vda", std::string(kParts * kBlock, '\0')}});
  const std::string disk = bench.noise(kParts * kBlock);
  PutPart put{{"next", "p1", bench.time, {{"vda", disk.size()}}}};
  const auto send = [&](std::uint32_t index) {
    PartBuilder builder;
    builder.add_block(0, index * kBlock, disk.substr(index * kBlock, kBlock));
    put.index = index;
    put.part = builder.take();
    put.resume = std::to_string(index);
    put.last = index + 1 == kParts;
    REQUIRE(bench.ask(put).code == DataCode::ok);
  };
  std::set<std::string> notes;
  for (std::uint32_t index = 0; index + 1 < kParts; ++index) {
    send(index);
    notes.insert(Bench::read(bench.journal() + "/upload"));
  }
  CHECK(notes.size() < kParts - 1);
  bench.stop();
  const ReplicaStatus status = bench.ask(QueryReplica{}).status;
  REQUIRE(status.next_part > 0);
  CHECK(status.resume == std::to_string(status.next_part - 1));
  for (std::uint32_t index = status.next_part; index < kParts; ++index) send(index);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(has(bench, "vda", disk));
}

TEST_CASE("A first copy may be larger than the journal") {
  Bench bench;
  bench.plan.site.journal_size = 1;
  const std::string disk = bench.noise(40 * kBlock);
  bench.replicate({{"vda", disk}}, 4);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(has(bench, "vda", disk));
}

TEST_CASE("An interrupted first copy is no recovery point, and is continued") {
  Bench bench;
  bench.plan.site.journal_size = 1;
  const std::string disk = bench.noise(12 * kBlock);
  PartBuilder builder;
  for (std::uint64_t at = 0; at < 10 * kBlock; at += kBlock) {
    builder.add_block(0, at, disk.substr(at, kBlock));
  }
  const std::string base = bench.ask(QueryReplica{}).status.base;
  const PutPart put{{"first", base, bench.time, {{"vda", disk.size()}}}, 0, builder.take()};
  REQUIRE(bench.ask(put).code == DataCode::ok);
  if (GENERATE(false, true)) bench.stop();
  CHECK(bench.ask(QueryReplica{}).status.next_part == 1);
  CHECK(bench.ask(put).code == DataCode::wrong_base);
  CHECK(bench.activate().error);
  bench.replicate({{"vda", disk}});
  CHECK(bench.blocks_sent == 2);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(has(bench, "vda", disk));
}

TEST_CASE("A full journal gives up history, but never the newest point") {
  Bench bench;
  bench.plan.site.journal_size = 1;
  std::string disk(40 * kBlock, '\0');
  ClusterTime newest;
  for (int round = 0; round < 5; ++round) {
    disk.replace(0, 6 * kBlock, bench.noise(6 * kBlock));
    newest = bench.replicate({{"vda", disk}});
  }
  CHECK(bench.content().last() - bench.content().first() <= 2);
  CHECK(bench.activate().point == newest);
  CHECK(has(bench, "vda", disk));
}

TEST_CASE("The last good point survives a damaged delta, but a switchover does not use it") {
  Bench bench;
  bench.is_final = true;
  const History history(bench);
  bench.stop();
  const int kind = GENERATE(0, 1, 2);
  if (kind < 2) damage(bench.journal() + "/deltas/3", kind == 0 ? 100 : -12);
  if (kind == 2) fs::remove(bench.journal() + "/deltas/2");
  CHECK(bench.activate({}, true).error);
  CHECK(bench.activate({}, true).error);
  const std::size_t good = kind == 2 ? 0 : 1;
  CHECK(bench.activate().point == history.times[good]);
  CHECK(history.matches(bench, good));
}

TEST_CASE("A switchover needs the final delta") {
  Bench bench;
  const History history(bench);
  CHECK(bench.activate({}, true).error);
  bench.is_final = true;
  bench.replicate({{"vda", history.disks[1]}});
  bench.is_final = false;
  bench.replicate({{"vda", history.disks[1]}});
  CHECK_FALSE(bench.activate({}, true).error);
  CHECK(history.matches(bench, 1));
}

TEST_CASE("An interrupted application is repeated, and the points before it are gone") {
  Bench bench;
  const History history(bench);
  bench.stop();
  {
    DeltaLog log = DeltaLog::open(bench.journal()).value();
    ReplicaRecord record = log.content().record;
    begin_step(record, {DiskStep::Kind::overwrite, 2});
    REQUIRE(log.save(record));
  }
  damage(bench.path("vda"), kBlock);  // in a block of the second delta
  CHECK(bench.activate(history.times[0]).error);
  CHECK(bench.activate().point == history.times[2]);
  CHECK(history.matches(bench, 2));
}

TEST_CASE("A replica is never created over a foreign file, or outside of the allowed paths") {
  Bench bench;
  const std::string foreign = bench.folder.path + "/other/vda";
  fs::create_directory(bench.folder.path + "/other");
  std::ofstream(foreign) << "precious";
  SECTION("a file") {
    fs::create_hard_link(foreign, bench.path("vda"));
  }
  SECTION("a link") {
    fs::create_symlink(foreign, bench.path("vda"));
  }
  SECTION("a file that the other site names for a reprotect") {
    fs::create_hard_link(foreign, bench.path("vda"));
    bench.kept().origin = ReplicaOrigin::reprotected;
  }
  SECTION("a linked directory") {
    fs::create_symlink(bench.folder.path + "/other", bench.path("link"));
    bench.prefix = "link/new-";
  }
  SECTION("a directory in which other users could place a link") {
    fs::permissions(bench.folder.path + "/replicas", fs::perms::group_write, fs::perm_options::add);
  }
  SECTION("such a directory with the sticky bit") {
    fs::permissions(bench.folder.path + "/replicas", fs::perms::all | fs::perms::sticky_bit);
  }
  SECTION("a path that leaves") {
    bench.prefix = "../other/new-";
  }
  bench.declare({"vda"}, "raw");
  CHECK(bench.send({{"vda", bench.noise(kBlock)}}).code == DataCode::failed);
  CHECK_FALSE(bench.observed()->error.empty());
  CHECK(Bench::read(foreign) == "precious");
  CHECK_FALSE(fs::exists(bench.folder.path + "/other/new-vda"));
}

TEST_CASE("A replica has no recovery point while one of its disks is missing") {
  Bench bench;
  const History history(bench);
  bench.stop();
  fs::rename(bench.path("vda"), bench.path("away"));
  CHECK(bench.ask(QueryReplica{}).code == DataCode::failed);
  CHECK_FALSE(bench.observed()->newest);
  CHECK(bench.activate(history.times[0]).error);
  fs::rename(bench.path("away"), bench.path("vda"));
  CHECK(bench.activate().point == history.times[2]);
  CHECK(history.matches(bench, 2));
}

TEST_CASE("The disks of a recovery point are not written while its journal is missing") {
  Bench bench;
  const History history(bench);
  bench.stop();
  const std::string away = bench.folder.path + "/away";
  fs::rename(bench.journal(), away);
  bench.plan.declaration.received = false;  // the home site owns its disks without a claim
  bench.kept().origin = ReplicaOrigin::reprotected;
  bench.kept().has_point = true;
  CHECK(bench.send({{"vda", history.disks[2]}}).code == DataCode::failed);
  CHECK(history.matches(bench, 0));
  bench.stop();
  SECTION("the points return with the journal") {
    REQUIRE_FALSE(fs::exists(bench.journal()));
    fs::rename(away, bench.journal());
    CHECK(bench.activate(history.times[1]).point == history.times[1]);
  }
  SECTION("the VM is copied again after an operator has removed the disks") {
    fs::remove(bench.path("vda"));
    const ClusterTime point = bench.replicate({{"vda", history.disks[1]}});
    CHECK(bench.activate().point == point);
  }
  CHECK(history.matches(bench, 1));
}

TEST_CASE("A journal that other users can replace is not used") {
  Bench bench;
  fs::create_directory(bench.plan.site.journal_dir);
  fs::permissions(bench.plan.site.journal_dir, fs::perms::all);
  CHECK(bench.ask(QueryReplica{}).code == DataCode::failed);
}

TEST_CASE("A raw replica is never opened as qcow2") {
  Bench bench;
  const std::string secret = bench.folder.path + "/secret";
  std::ofstream(secret) << std::string(kBlock, 's');
  Bench::run({"qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", secret, secret + ".qcow2"});
  std::string image = Bench::read(secret + ".qcow2");
  image.resize(block_count(image.size()) * kBlock);
  bench.replicate({{"vda", image}});
  Bench::await([&] { return bench.content().record.applied == 1; });
  bench.declare({"vda"}, "qcow2");
  bench.replicate({{"vda", image}});
  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(has(bench, "vda", image));
}

TEST_CASE("A disk that moves keeps its recovery points, and can move back") {
  Bench bench;
  const History history(bench);
  const std::string former = bench.path("vda");
  bench.prefix = "web/disks/";
  bench.declare({"vda"}, GENERATE("raw", "qcow2"));
  bench.replicate({{"vda", history.disks[2]}});
  if (GENERATE(false, true)) bench.stop();
  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  CHECK_FALSE(fs::exists(former));
  bench.prefix = "";
  bench.declare({"vda"}, "raw");
  bench.replicate({{"vda", history.disks[2]}});
  CHECK(bench.blocks_sent == 0);
  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  REQUIRE_FALSE(bench.activate(history.times[1]).error);
  CHECK(history.matches(bench, 1));
}

TEST_CASE("A foreign file at a disk's new location costs neither that file nor a failover") {
  Bench bench;
  const History history(bench);
  const std::string former = bench.path("vda");
  bench.prefix = "new-";
  std::ofstream(bench.path("vda")) << "precious";
  bench.declare({"vda"}, "raw");
  bench.replicate({{"vda", history.disks[2]}});
  CHECK(bench.ask(QueryReplica{}).code == DataCode::failed);
  bench.stop();
  bench.forget_observed();
  bench.kept().has_point = true;
  bench.configure();
  Bench::await([&] { return bench.observed() && bench.observed()->checks != 0; });
  CHECK_FALSE(bench.observed()->error.empty());
  CHECK_FALSE(bench.observed()->obstacle);
  CHECK(bench.activate().recovered.value().ids.contains(former));
  CHECK(Bench::read(bench.path("vda")) == "precious");
  CHECK((Bench::read(former) == history.disks[2]));
}

TEST_CASE("Two disks that exchange their locations keep their content") {
  Bench bench;
  bench.declare({"vda", "vdb"}, "raw");
  const test::DiskContents disks{{"vda", bench.noise(kBlock)}, {"vdb", bench.noise(2 * kBlock)}};
  bench.replicate(disks);
  Bench::await([&] { return bench.content().record.applied == 1; });
  std::string& xml = bench.kept().vm.xml;
  std::swap(xml[xml.find("dev='vda") + 7], xml[xml.find("dev='vdb") + 7]);
  bench.replicate(disks);
  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  REQUIRE_FALSE(bench.activate().error);
  CHECK(has(bench, "vdb", disks.at("vda")));
  CHECK(has(bench, "vda", disks.at("vdb")));
}

TEST_CASE("Disks that were live become a replica by their differences") {
  const std::string format = GENERATE("raw", "qcow2");
  Bench bench(format);
  const History history(bench);
  REQUIRE_FALSE(bench.activate().error);
  if (GENERATE(false, true)) {  // at the home site, which has never had a journal
    bench.stop();
    fs::remove_all(bench.journal());
    bench.plan.declaration.received = false;
    bench.plan.site.allow_paths.clear();
  }
  bench.kept().term = bench.plan.generation = PlanGeneration(2);
  bench.kept().since = history.times[2] + Duration(1);
  bench.kept().live_disks = {bench.path("vda")};
  SECTION("after a switchover, they are a recovery point") {
    bench.kept().origin = ReplicaOrigin::handed_over;
    bench.configure();
    CHECK(bench.activate().point == bench.kept().since);
    CHECK(history.matches(bench, 2));
  }
  SECTION("so is an overlay that this site has added, and it moves with its backing file's data") {
    const std::string base = bench.path("vda");
    const std::string top = bench.path("top");
    Bench::run({"qemu-img", "create", "-f", "qcow2", "-b", base, "-F", format, top});
    bench.kept().vm.changes["disk/vda"].emplace().xml =
        "<disk><driver type='qcow2'/><source file='" + top + "'/><backingStore><format type='" +
        format + "'/><source file='" + base + "'/></backingStore><target dev='vda'/></disk>";
    bench.kept().live_disks = {top};
    bench.kept().origin = ReplicaOrigin::handed_over;
    bench.configure();
    bench.replicate({{"vda", history.disks[1]}});
    bench.kept().vm.changes.clear();
    bench.prefix = "new-";
    bench.declare({"vda"}, "qcow2");
    bench.configure();
    bench.replicate({{"vda", history.disks[1]}});
    REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
    REQUIRE_FALSE(bench.activate(bench.kept().since).error);
    CHECK((fs::remove(base) && history.matches(bench, 2)));
  }
  SECTION("an overlay or a copy stays in place, although the point names the former file") {
    const std::string base = bench.path("vda");
    const std::string top = bench.path("top");
    const bool is_copy = GENERATE(false, true);
    if (is_copy) {
      Bench::run({"qemu-img", "convert", "-f", format, "-O", "qcow2", base, top});
    } else {
      Bench::run({"qemu-img", "create", "-f", "qcow2", "-b", base, "-F", format, top});
    }
    bench.running = bench.kept().vm.xml;
    bench.kept().vm.changes["disk/vda"].emplace().xml =
        "<disk><driver type='qcow2'/><source file='" + top + "'/><target dev='vda'/></disk>";
    bench.kept().live_disks = {top};
    bench.kept().origin = ReplicaOrigin::handed_over;
    bench.configure();
    bench.replicate({{"vda", history.disks[1]}});
    bench.kept().vm.changes.clear();  // as when the new file is declared
    bench.configure();
    bench.replicate({{"vda", history.disks[0]}});
    REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
    // The home site's own declaration names the former file, so a copy returns to it.
    const bool returns = is_copy && !bench.plan.declaration.received;
    CHECK(bench.activate().recovered.value().ids.contains(returns ? base : top));
  }
  SECTION("after a failover, they are not") {
    bench.kept().origin = ReplicaOrigin::reprotected;
    bench.configure();
    CHECK(bench.activate().error);
    bench.replicate({{"vda", history.disks[1]}});
    CHECK(bench.blocks_sent == 2);
    REQUIRE_FALSE(bench.activate().error);
    CHECK(history.matches(bench, 1));
  }
}

TEST_CASE("The journal of a deleted plan does not count for a plan that is declared later") {
  Bench bench;
  bench.kept().term = bench.plan.generation = PlanGeneration(GENERATE(1U, 3U));
  const History history(bench);
  REQUIRE_FALSE(bench.activate().error);
  if (GENERATE(false, true)) bench.stop();
  bench.kept().term = bench.plan.generation = PlanGeneration(1);
  bench.kept().since = history.times[2] + Duration(1);
  bench.kept().origin = ReplicaOrigin::handed_over;
  bench.configure();
  const ClusterTime point = bench.replicate({{"vda", history.disks[1]}});
  CHECK(bench.activate().point == point);
  CHECK(history.matches(bench, 1));
}

TEST_CASE("A journal that is later than the cluster's state is not used") {
  Bench bench;
  bench.kept().since = bench.time;
  const History history(bench);
  REQUIRE_FALSE(bench.activate().error);
  bench.kept().since = bench.kept().since + Duration(-1);
  bench.kept().origin = ReplicaOrigin::reprotected;
  bench.configure();
  CHECK(bench.send({{"vda", history.disks[0]}}).code == DataCode::failed);
  CHECK(history.matches(bench, 2));
}

TEST_CASE("Disks that were live are not overwritten without consent") {
  Bench bench;
  const History history(bench);
  REQUIRE_FALSE(bench.activate().error);
  bench.kept().term = bench.plan.generation = PlanGeneration(2);
  bench.configure();
  CHECK(bench.send({{"vda", history.disks[0]}}).code == DataCode::failed);
  CHECK(history.matches(bench, 2));
}

TEST_CASE("An activation installs the firmware state of its point") {
  Bench bench;
  const test::DiskContents disks{{"vda", bench.noise(kBlock)}};
  std::vector<ClusterTime> times;
  for (const std::string variables : {"first", "second", "", "third"}) {
    bench.firmware.clear();
    if (!variables.empty()) bench.firmware[FirmwareKind::uefi] = pack_firmware(variables).value();
    times.push_back(bench.replicate(disks));
  }
  const ReplicationTaskEnded ended = bench.activate(times[2]);
  REQUIRE_FALSE(ended.error);
  CHECK(Bench::read(bench.path("vars")) == "second");
  CHECK_FALSE(ended.firmware.at(FirmwareKind::uefi).content.empty());
}

TEST_CASE("A pinned point is read through an overlay while the replica stays unchanged") {
  Bench bench("qcow2");
  const History history(bench);
  auto pinned = std::optional(bench.node->pin(bench.vm, history.times[1], [] { return false; }));
  REQUIRE(*pinned);
  bench.plan.declaration.history = Duration(0);
  bench.configure();
  bench.replicate({{"vda", history.disks[1]}});
  const std::string overlay = bench.path("overlay");
  Bench::run(
      {"qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", bench.path("vda"), overlay});
  const ReplicaDisks disks{
      {test::key_of_disk("vda"),
       {{"vda",
         "qcow2",
         overlay,
         {{"driver", "qcow2"}, {"file", {{"driver", "file"}, {"filename", overlay}}}}}}}};
  libvirt::CallCounter calls;
  libvirt::Session session(bench.options.uri, calls);
  const auto apply = [&](block::JobContext& context) {
    CHECK(with_served_disks(context, disks, DiskAccess::write, [&](const DiskSockets& sockets) {
      return pinned->value().deltas.apply(context, sockets);
    }));
  };
  REQUIRE(bench.runner->run_job(
      session, [] { return false; }, apply));
  CHECK(has(bench, "overlay", history.disks[1]));
  CHECK(history.matches(bench, 0));
  pinned.reset();
  bench.time = Bench::now();
  bench.replicate({{"vda", history.disks[2]}});
  Bench::await([&] { return bench.content().record.applied > 1; });
}

TEST_CASE("The journal is removed only when its VM has left the plan, and the disks stay") {
  Bench bench;
  const History history(bench);
  const auto let_go = [&] {
    auto hold = std::make_shared<int>();
    const std::weak_ptr<int> held = hold;
    bench.configure(std::exchange(hold, nullptr));
    Bench::await([&] { return held.expired(); });
  };
  const std::string foreign = bench.plan.site.journal_dir + "/00000000-0000-4000-8000-000000000002";
  fs::create_directory(foreign);
  if (GENERATE(false, true)) bench.stop();
  bench.plan.vms.clear();
  bench.members = {{bench.vm, "shop"}};
  let_go();
  CHECK(bench.ask(QueryReplica{}).code == DataCode::refused);
  CHECK(bench.activate().error);
  CHECK(fs::exists(bench.journal()));
  bench.members->clear();
  let_go();
  CHECK_FALSE(fs::exists(bench.journal()));
  CHECK(fs::exists(foreign));
  CHECK(history.matches(bench, 0));
}

}  // namespace
}  // namespace clusterd::site::receiving_node_test
