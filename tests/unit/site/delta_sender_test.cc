// These tests run the real packer, qemu-nbd and qcow2 bitmaps. An active VM is a stopped one whose
// images the test writes between the captures.
#include "clusterd/site/sender/delta_sender.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <cstring>
#include <fstream>
#include <future>
#include <random>

#include "clusterd/model/data/capture_plan.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/pause_lock.h"
#include "clusterd/os/tool.h"
#include "clusterd/site/sender/domain_source.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "tests/support/catch.h"
#include "tests/support/disk_names.h"
#include "tests/support/temporary_folder.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace delta_sender_test {

using namespace clusterd;
using namespace clusterd::site;

namespace {

constexpr std::uint64_t kMebi = 1U << 20;
using Contents = std::map<std::string, std::string>;  // by target

void run(const std::vector<std::string>& command) {
  const auto ran = run_tool(command, Duration(60'000), ToolStderr::captured);
  REQUIRE(ran.ok());
  INFO(ran.value().output);
  REQUIRE(ran.value().succeeded);
}

// The other site, with its disks in memory. It runs beside Bench::read(), and so must not use the
// assertions of Catch.
struct Peer {
  Contents disks;
  ReplicaStatus status{"empty", {}, "", 0, ""};
  std::vector<PutPart> unfinished;
  PutPart last;
  std::uint64_t data_bytes = 0;
  int hash_queries = 0;
  int parts = 0;
  std::uint64_t page_blocks = kHashesPerPage;
  bool is_hashing = false;
  std::optional<ClusterTime> clock;
  std::optional<NextInstant> next_instant;
  std::function<bool(const PutPart&)> loses_reply = [](const PutPart&) { return false; };

  Result<DataReply> exchange(const DataAction& action) {
    if (!decode_data_request(encode_data_request({"shop", 1, {}, action}))) {
      return Error{"the request is invalid"};
    }
    DataReply reply;
    if (const auto* query = std::get_if<QueryHashes>(&action)) {
      ++hash_queries;
      const std::string_view disk = disks.at(test::name_of_disk(query->disk));
      const HashRange& range = query->range;
      reply.page = {range.first, std::min(range.end, range.first + page_blocks)};
      reply.page.key = random_hash_key().value();
      for (auto block = range.first; block < std::min(reply.page.end, block_count(disk.size()));
           ++block) {
        const BlockHash hash =
            hash_block(disk.substr(block * kDeltaBlock, kDeltaBlock), reply.page.key);
        if (hash != BlockHash{}) reply.page.hashes[block] = hash;
      }
      if (is_hashing) reply = {DataCode::busy};
    } else if (const auto* put = std::get_if<PutPart>(&action)) {
      reply.code = store(*put);
      if (loses_reply(*put)) return Error{"the link is down"};
    }
    reply.status = status;
    reply.clock = clock;
    reply.next_instant = next_instant;
    return reply;
  }

  DataCode store(const PutPart& put) {
    if (put.manifest.base != status.base) return DataCode::wrong_base;
    if (put.index == 0) unfinished.clear();
    if (put.index != unfinished.size()) return DataCode::wrong_part;
    ++parts;
    data_bytes += unpack_part(put.part, put.manifest.disks).value().size();
    unfinished.emplace_back(put).part.packed = PartData(std::string(put.part.packed.view()));
    status = {status.base,   status.disks, put.manifest.point,
              put.index + 1, put.resume,   status.check};
    if (!put.last) return DataCode::ok;
    for (const auto& [key, size] : put.manifest.disks) disks[test::name_of_disk(key)].resize(size);
    for (const PutPart& stored : std::exchange(unfinished, {})) apply(stored);
    status = {put.manifest.point, put.manifest.disks, "", 0, "", put.manifest.check};
    last = put;
    return DataCode::ok;
  }

  void apply(const PutPart& put) {
    const std::string data(unpack_part(put.part, put.manifest.disks).value().view());
    std::size_t used = 0;
    for (const DeltaExtent& extent : put.part.extents) {
      std::string& disk =
          disks.at(test::name_of_disk(std::next(put.manifest.disks.begin(), extent.disk)->first));
      disk.replace(
          extent.offset, extent.length,
          extent.zeros ? std::string(extent.length, '\0') : data.substr(used, extent.length));
      if (!extent.zeros) used += extent.length;
    }
  }
};

struct Bench final : VmSource {
  test::TemporaryFolder folder;
  probe_test::FakeAgent agent;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
  std::shared_ptr<block::JobRunner> runner;
  Contents disks;     // as the images are now
  Contents captured;  // as they were at the last read
  std::map<std::string, std::set<std::string>> bitmaps;
  bool running = true;
  std::string images_at_start;
  bool on_devices = false;  // no stamp covers the images
  bool stays_stopped = true;
  bool written = false;  // since the newest bitmap
  int reads = 0;
  std::uint64_t round_limit = kMebi;
  std::size_t in_flight = 0;
  std::size_t most_in_flight = 0;
  std::optional<std::uint32_t> refused_part;  // unless it is sent alone
  Duration compare_every{0};
  bool pauses_in_time = true;
  bool fails_late = false;       // a read fails after it has packed everything
  bool loses_writeback = false;  // the next check of the scratch file fails
  std::function<void()> after_read = [] {};
  std::string other_devices;
  Descriptor spool;  // of the last read
  std::unique_ptr<VmSource> images;
  Peer peer;
  std::optional<DeltaSender> sender;
  std::mt19937_64 random{1};

  Bench() {
    block::JobOptions options;
    options.scratch_dir = options.state_dir = options.run_dir = folder.path;
    options.log = [](const std::string&) {};
    runner = std::make_shared<block::JobRunner>(options, agent);
    runner->set_cleaned_up();
    restart();
  }

  [[nodiscard]] std::string path(const std::string& target) const {
    return folder.path + "/" + target + ".qcow2";
  }

  // The part arrives as late as possible.
  std::future<Result<DataReply>> begin_exchange(const DataAction& action) {
    most_in_flight = std::max(most_in_flight, ++in_flight);
    return std::async(std::launch::deferred, [this, action]() -> Result<DataReply> {
      --in_flight;
      if (std::get<PutPart>(action).index == refused_part) return DataReply{DataCode::busy};
      return peer.exchange(action);
    });
  }

  void restart() {
    if (images) images_at_start = images->inspect().value().images;
    sender.emplace(*this,
                   SenderHooks{[this](const DataAction& action) { return peer.exchange(action); },
                               [](Duration) { return true; }, [](BackupProgress) {},
                               [](const std::string&) {}, [this] { return stays_stopped; },
                               [this](const DataAction& action) { return begin_exchange(action); }},
                   round_limit, CheckOptions{compare_every, Duration(60'000)},
                   InstantSchedule(Duration(60'000), Duration(60'000)));
  }

  void add_disk(const std::string& target, std::uint64_t size) {
    run({"qemu-img", "create", "-f", "qcow2", path(target), std::to_string(size)});
    disks[target].resize(size);
    SentVm sent;
    sent.vm.xml = "<domain><name>db1</name><devices>";
    for (const auto& disk : disks) {
      sent.vm.xml += fmt::format(
          "<disk type='file'><driver type='qcow2'/><source file='{}'/><target dev='{}'/></disk>",
          path(disk.first), disk.first);
      sent.vm.disks.disks.push_back({test::id_of_disk(disk.first), path(disk.first), disk.first});
    }
    sent.vm.xml += other_devices + "</devices></domain>";
    images = make_vm_source({*runner, session, [] { return false; }, [sent] { return sent; }},
                            VmId{}, sent);
  }

  void write(const std::string& target, std::uint64_t offset, std::uint64_t size) {
    std::string data(size, '\0');
    for (std::size_t i = 0; i < size; i += 8) {
      const std::uint64_t bits = random();
      std::memcpy(&data[i], &bits, 8);
    }
    std::ofstream(folder.path + "/data") << data;
    run({"qemu-io", "-t", "unsafe", "-c",
         fmt::format("write -s {}/data {} {}", folder.path, offset, size), path(target)});
    disks[target].replace(offset, size, data);
    written = true;
  }

  void remove_bitmaps(const std::set<std::string>& kept) {
    for (auto& disk : bitmaps) {
      std::erase_if(disk.second, [&](const std::string& point) {
        if (!kept.contains(point)) remove_bitmap(disk.first, point);
        return !kept.contains(point);
      });
    }
  }

  static std::string anchor_of(const std::string& bitmap) {
    block::BlockNode node;
    node.backing_digest = block::digest_backing_files({});
    return block::anchor_name(node, bitmap);
  }

  // Adds a bitmap and its anchor, as a capture does in a running QEMU.
  void add_bitmap(const std::string& target, const std::string& point) {
    const std::size_t size = disks.at(target).size();
    const std::string marked = path("marked");
    run({"qemu-img", "create", "-f", "qcow2", marked, std::to_string(size)});
    run({"qemu-img", "bitmap", "--add", marked, "end"});
    run({"qemu-io", "-t", "unsafe", "-c", fmt::format("write {} 1", size - 1), marked});
    const std::string bitmap = disk_bitmap_name(kReplicationBitmapPrefix, point, target);
    run({"qemu-img", "bitmap", "--add", "-g",
         std::to_string(block::bitmap_granularity(bitmap, size)), path(target), bitmap});
    run({"qemu-img", "bitmap", "--add", "--disable", "--merge", "end", "-b", marked, "-F", "qcow2",
         path(target), anchor_of(bitmap)});
  }

  void remove_bitmap(const std::string& target, const std::string& point) {
    const std::string bitmap = disk_bitmap_name(kReplicationBitmapPrefix, point, target);
    run({"qemu-img", "bitmap", "--remove", path(target), bitmap});
    run({"qemu-img", "bitmap", "--remove", path(target), anchor_of(bitmap)});
  }

  [[nodiscard]] bool active() const override { return running; }

  Result<SourceState> inspect() override {
    SourceState state = images->inspect().value();
    if (running) state.stamp.clear();
    if (running) state.images = images_at_start;
    if (on_devices) {
      state.images.clear();
      for (const auto& disk : state.sizes) state.unstamped.insert(disk.first);
    }
    if (running && !written) state.unchanged_since = bitmaps["vda"];
    return state;
  }

  Result<ReadOutcome> read(const ReadOrder& order) override {
    if (!order.new_bitmap.empty()) {
      remove_bitmaps(order.kept_bitmaps);
      for (const auto& disk : disks) {
        add_bitmap(disk.first, order.new_bitmap);
        bitmaps[disk.first].insert(order.new_bitmap);
      }
      written = false;
    }
    const ReadCheck::Scope checked(*order.check, [this]() -> Status {
      return std::exchange(loses_writeback, false) ? Error{"a write was lost"} : ok_status();
    });
    ReadOrder observed = order;
    observed.on_file = [&](Descriptor file, std::optional<DataKey> key) {
      spool = Descriptor(::fcntl(file.get(), F_DUPFD_CLOEXEC, 0));
      order.on_file(std::move(file), std::move(key));
    };
    const auto outcome = images->read(observed);
    captured = disks;
    ++reads;
    after_read();
    if (!outcome) return outcome;
    if (fails_late) return Error{"the capture has failed"};
    return ReadOutcome{outcome.value().firmware, {.covered = order.window && pauses_in_time}};
  }

  // Sends one delta, checks the replica, and returns the bytes of data that were sent.
  std::uint64_t replicate() {
    const std::uint64_t before = peer.data_bytes;
    const auto point = sender->send();
    INFO((point ? "" : point.error().message));
    REQUIRE(point.ok());
    const bool is_equal = peer.disks == captured;
    REQUIRE(is_equal);
    return peer.data_bytes - before;
  }
};

TEST_CASE("The packed delta of a VM with an encrypted disk is encrypted in scratch_dir") {
  const bool is_encrypted = GENERATE(false, true);
  Bench bench;
  // libvirt's test driver has no secrets, so the disk that is read cannot be the encrypted one.
  if (is_encrypted) bench.other_devices = "<disk><encryption format='luks'/><readonly/></disk>";
  bench.add_disk("vda", kMebi);
  bench.write("vda", 0, kDeltaBlock);
  bench.replicate();
  const std::string spool = end_of_file(bench.spool, kMebi);
  REQUIRE(spool.size() > kDeltaBlock);
  CHECK((spool.find(bench.disks.at("vda").substr(0, 32)) == spool.npos) == is_encrypted);
}

TEST_CASE("a point is dated by the earlier of the two clocks, and the owner keeps its own time") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  const ClusterTime begun = bench.sender->send().value();
  const Duration skew = std::chrono::hours(GENERATE(-1, 1));
  bench.peer.clock = begun + skew;
  bench.restart();
  const ClusterTime own = bench.sender->send().value();
  CHECK(own >= begun);
  if (skew > Duration(0)) {
    CHECK(bench.peer.last.manifest.time == own);
  } else {
    CHECK(bench.peer.last.manifest.time <= own + skew + Duration(1));
    CHECK(bench.peer.last.manifest.time >= begun + skew);
  }
}

TEST_CASE("a point has the announced instant only if the guest could not write around it") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  bench.running = GENERATE(false, true);
  bench.pauses_in_time = GENERATE(false, true);
  bench.replicate();
  CHECK_FALSE(bench.peer.last.instant);
  bench.peer.next_instant = NextInstant{{7}, Duration(1000)};
  bench.restart();
  bench.replicate();
  const bool is_shared = !bench.running || bench.pauses_in_time;
  CHECK(bench.peer.last.instant == (is_shared ? std::optional(ClusterTime{7}) : std::nullopt));
}

TEST_CASE("the estimate of the other clock ignores a slow reply, and follows a step") {
  const auto at = [](int ms) { return PeerClock::Time() + Duration(ms); };
  PeerClock clock;
  CHECK_FALSE(clock.earliest_at(at(0)));
  clock.observe({50'020}, at(0), at(40));
  CHECK(clock.earliest_at(at(1040)) == ClusterTime{51'019});
  CHECK(clock.earliest_at(at(-960)) == ClusterTime{49'019});
  clock.observe({51'020}, at(1000), at(10'000));
  CHECK(clock.earliest_at(at(10'040)) == ClusterTime{60'010});
  const ClusterTime stepped{GENERATE(30'000, 90'000)};
  clock.observe(stepped, at(11'000), at(11'040));
  CHECK(clock.earliest_at(at(11'040)) == stepped);
}

TEST_CASE("a delta has only the blocks that have changed, and an unchanged VM is not read") {
  Bench bench;
  bench.add_disk("vda", 4 * kMebi + 512);
  bench.write("vda", 4 * kMebi, 512);
  CHECK(bench.replicate() == 512);
  bench.write("vda", kMebi, 4096);
  CHECK(bench.replicate() == 4096 + 512);  // every read includes the last block
  const int reads = bench.reads;
  const ClusterTime before = bench.peer.last.manifest.time;
  CHECK(bench.replicate() == 0);
  CHECK(bench.reads == reads);
  CHECK(bench.peer.last.manifest.time > before);

  run({"qemu-io", "-c", "write -z -u 1M 64k", bench.path("vda")});
  bench.disks["vda"].replace(kMebi, kDeltaBlock, kDeltaBlock, '\0');
  bench.written = true;
  CHECK(bench.replicate() == 512);
  CHECK(bench.peer.hash_queries == 0);
  CHECK(bench.bitmaps["vda"].size() == 2);
}

TEST_CASE("a delta larger than the scratch space gives one instant, and survives its sender") {
  Bench bench;
  bench.add_disk("vda", 20 * kMebi);
  bench.write("vda", 0, 20 * kMebi);
  // The guest writes behind the reader and ahead of it.
  bench.after_read = [&] {
    if (bench.reads > 3) return;
    bench.write("vda", bench.reads * kMebi, 4096);
    bench.write("vda", 19 * kMebi, 4096);
  };
  bench.peer.loses_reply = [](const PutPart& put) { return put.index == 1; };
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.disks.empty());
  bench.restart();
  CHECK(bench.replicate() == 4 * kMebi + 4 * 4096 + kDeltaBlock);
  bench.write("vda", 10 * kMebi, 4096);
  CHECK(bench.replicate() == 4096 + kDeltaBlock);
}

TEST_CASE("a part is uploaded during the read, which does not wait for the reply") {
  Bench bench;
  bench.add_disk("vda", 9 * kMebi);
  bench.write("vda", 0, 9 * kMebi);
  std::promise<void> arrived;
  std::promise<void> resumed;
  const auto occurs = [](std::promise<void>& event) {
    return event.get_future().wait_for(Duration(60'000)) == std::future_status::ready;
  };
  bench.after_read = [&] {
    if (bench.reads == 1 && occurs(arrived)) resumed.set_value();
  };
  bench.peer.loses_reply = [&](const PutPart& put) {
    if (put.index != 0) return false;
    arrived.set_value();
    return !occurs(resumed);
  };
  bench.replicate();
}

TEST_CASE("several parts are in flight, and one that was not stored is repeated") {
  Bench bench;
  bench.round_limit = 64 * kMebi;
  bench.restart();
  bench.refused_part = 2;
  bench.add_disk("vda", 41 * kMebi);
  for (const std::uint64_t at : {0, 20}) bench.write("vda", at * kMebi, 21 * kMebi);
  CHECK(bench.replicate() == 41 * kMebi);
  CHECK(bench.most_in_flight == kPartsInFlight);
}

TEST_CASE("a read that fails after its last part gives no point") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  bench.write("vda", 0, 4096);
  bench.fails_late = true;
  // The part is in the file for a while before the failure, as when a capture ends slowly.
  bench.after_read = [&] { run({"qemu-img", "check", bench.path("vda")}); };
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.parts == 0);
  bench.fails_late = false;
  bench.replicate();
}

TEST_CASE("no part is sent that was read after the scratch file lost a write") {
  Bench bench;
  bench.add_disk("vda", 9 * kMebi);
  bench.write("vda", 0, 9 * kMebi);
  bench.loses_writeback = true;
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.parts == 0);
  bench.replicate();
}

TEST_CASE("a transfer begins again if the bitmap of its pass is lost") {
  Bench bench;
  bench.add_disk("vda", 9 * kMebi);
  bench.write("vda", 0, 9 * kMebi);
  bench.after_read = [&] {
    if (bench.reads > 1) return;
    bench.remove_bitmaps({});
    bench.write("vda", 0, 4096);
  };
  CHECK(bench.replicate() == 17 * kMebi + kDeltaBlock);
}

TEST_CASE("a transfer fails if it loses the bitmap of every pass") {
  Bench bench;
  bench.add_disk("vda", 9 * kMebi);
  bench.write("vda", 0, 9 * kMebi);
  bench.after_read = [&] {
    REQUIRE(bench.reads < 10);
    bench.remove_bitmaps({});
  };
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.disks.empty());
  bench.after_read = [] {};
  bench.replicate();
}

TEST_CASE("a lost confirmation and a new sender cost no comparison") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  bench.replicate();
  bench.write("vda", 0, 4096);
  bench.peer.loses_reply = [](const PutPart&) { return true; };
  CHECK_FALSE(bench.sender->send().ok());
  bench.peer.loses_reply = [](const PutPart&) { return false; };
  bench.write("vda", kDeltaBlock, 4096);
  bench.restart();
  CHECK(bench.replicate() == 4096);
  CHECK(bench.peer.hash_queries == 0);
}

TEST_CASE("a lost bitmap, a new size and a new disk are handled by comparing hashes") {
  Bench bench;
  bench.add_disk("vda", 20 * kMebi);
  bench.write("vda", 0, kMebi / 2);
  bench.replicate();
  bench.remove_bitmaps({});
  bench.write("vda", kMebi, 4096);
  bench.peer.disks["vda"][10 * kMebi] = 'x';
  CHECK(bench.replicate() == kDeltaBlock);
  CHECK(bench.peer.hash_queries == 1);

  run({"qemu-img", "resize", bench.path("vda"), "21M"});
  bench.disks["vda"].resize(21 * kMebi);
  CHECK(bench.replicate() == 0);
  CHECK(bench.peer.hash_queries == 2);

  bench.add_disk("vdb", kMebi);
  bench.write("vdb", 0, 4096);
  CHECK(bench.replicate() == kDeltaBlock);
  CHECK(bench.peer.hash_queries == 2);
}

TEST_CASE("a stopped VM is read once, again for its final delta, and keeps its bitmap") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  bench.replicate();
  bench.write("vda", 0, 4096);
  bench.running = false;
  bench.restart();
  CHECK(bench.replicate() == 4096);
  const int reads = bench.reads;
  bench.replicate();
  CHECK(bench.reads == reads);
  CHECK_FALSE(bench.peer.last.manifest.is_final);

  SECTION("it starts again") {
    bench.running = true;
    bench.restart();
    bench.write("vda", kDeltaBlock, 4096);
    bench.replicate();
  }
  SECTION("it is handed over") {
    bench.sender->require_final();
    bench.replicate();
    CHECK(bench.reads == reads + 1);
    CHECK(bench.peer.last.manifest.is_final);
  }
  CHECK(bench.peer.hash_queries == 0);
}

TEST_CASE("a rollback of a stopped VM's image reaches the replica") {
  Bench bench;
  const auto [starts, on_devices] =
      GENERATE(std::pair(false, false), std::pair(true, false), std::pair(true, true));
  bench.on_devices = on_devices;
  bench.add_disk("vda", kMebi);
  bench.replicate();
  const Contents before = bench.disks;
  run({"cp", "-p", bench.path("vda"), bench.path("snapshot")});
  bench.write("vda", 0, 4096);
  bench.running = false;
  bench.restart();
  CHECK(bench.replicate() == 4096);

  run({"cp", "-p", bench.path("snapshot"), bench.path("vda")});
  bench.disks = before;
  bench.running = starts;
  if (starts) bench.restart();
  bench.replicate();
}

TEST_CASE("the final delta of a qcow2 image on a device needs no comparison") {
  Bench bench;
  bench.on_devices = true;
  bench.add_disk("vda", kMebi);
  bench.replicate();
  bench.running = false;
  bench.restart();
  bench.replicate();
  bench.sender->require_final();
  bench.replicate();
  CHECK(bench.peer.hash_queries == 0);
}

TEST_CASE("a disk that returns to its former image after a stop is compared") {
  Bench bench;
  bench.add_disk("vda", kMebi);
  bench.add_disk("vdb", kMebi);
  bench.replicate();
  const Contents before = bench.disks;
  run({"mv", bench.path("vdb"), bench.path("former")});
  bench.add_disk("vdb", kMebi);
  bench.write("vdb", 0, 4096);
  bench.running = false;
  bench.restart();
  bench.replicate();

  run({"mv", bench.path("former"), bench.path("vdb")});
  bench.disks = before;
  bench.running = true;
  bench.restart();
  bench.replicate();
  CHECK(bench.peer.hash_queries == 3);  // vdb after the stop, and both disks after the start
}

TEST_CASE("a comparison continues where a page of hashes ends") {
  Bench bench;
  bench.add_disk("vda", kMebi + 512);
  bench.write("vda", 0, kMebi + 512);
  bench.replicate();
  bench.remove_bitmaps({});
  bench.running = false;
  bench.restart();
  bench.peer.page_blocks = 8;
  for (const std::uint64_t block : {7, 8, 16}) bench.peer.disks["vda"][block * kDeltaBlock] ^= 1;
  CHECK(bench.replicate() == 2 * kDeltaBlock + 512);
  CHECK(bench.peer.hash_queries == 3);
}

TEST_CASE("a new sender continues the transfer of a stopped VM, unless its image was written") {
  Bench bench;
  bench.running = false;
  bench.add_disk("vda", 9 * kMebi);
  bench.write("vda", 0, 9 * kMebi);
  bench.peer.loses_reply = [](const PutPart&) { return true; };
  CHECK_FALSE(bench.sender->send().ok());
  bench.peer.loses_reply = [](const PutPart&) { return false; };
  const bool is_written = GENERATE(false, true);
  if (is_written) bench.write("vda", 0, 4096);
  bench.restart();
  CHECK(bench.replicate() == (is_written ? 9 * kMebi : kMebi));
}

// Fetches the hashes of the next slice, which is always due with a period of 1 ms.
void prepare_slice(Bench& bench) {
  REQUIRE(bench.sender->prepare_check(std::chrono::steady_clock::now() + Duration(60'000)).ok());
}

TEST_CASE("the check repairs what no bitmap has marked, and continues with a new sender") {
  Bench bench;
  bench.compare_every = Duration(1);
  bench.restart();
  bench.add_disk("vda", kMebi);
  bench.add_disk("vdb", kMebi);
  bench.write("vdb", 0, kMebi / 2);
  bench.replicate();
  const ReplicaCheck& check = bench.peer.status.check;
  const auto first_copy = check.verified;
  REQUIRE(first_copy);
  bench.peer.disks["vdb"][kDeltaBlock] ^= 1;
  bench.peer.disks["vdb"][12 * kDeltaBlock] ^= 1;  // the VM has a hole here

  prepare_slice(bench);
  REQUIRE(bench.sender->send().ok());
  CHECK(check.next == 16);
  CHECK(check.doubts == 0);
  bench.restart();
  REQUIRE(bench.sender->send().ok());
  prepare_slice(bench);
  bench.replicate();
  CHECK(check.differing == 2);
  CHECK(check.is_urgent());

  for (int slice = 0; slice < 4; ++slice) {
    CHECK(check.doubts > 0);
    prepare_slice(bench);
    bench.replicate();
  }
  CHECK(check.doubts == 0);
  CHECK(check.verified > first_copy);
}

TEST_CASE("a write of the guest is no difference, and does not hide one in its block") {
  Bench bench;
  bench.compare_every = Duration(1);
  bench.restart();
  bench.add_disk("vda", kMebi);
  bench.replicate();
  bench.peer.disks["vda"][kDeltaBlock / 2] ^= 1;
  prepare_slice(bench);
  bench.write("vda", 4096, 4096);
  bench.write("vda", 4 * kDeltaBlock, kDeltaBlock);
  bench.replicate();
  CHECK(bench.peer.status.check.doubts == 0);
}

TEST_CASE("a point does not wait for the hashes of the check") {
  Bench bench;
  bench.compare_every = Duration(1);
  bench.restart();
  bench.add_disk("vda", kMebi);
  bench.replicate();
  const ReplicaCheck before = bench.peer.status.check;
  bench.peer.is_hashing = true;
  CHECK(bench.sender->prepare_check(std::chrono::steady_clock::now() + Duration(20)).ok());
  bench.write("vda", 0, 4096);
  bench.replicate();
  CHECK(bench.peer.status.check == before);
}

TEST_CASE("a difference in a stopped VM causes a comparison of all its disks") {
  Bench bench;
  bench.compare_every = Duration(1);
  bench.add_disk("vda", kMebi);
  bench.add_disk("vdb", kMebi);
  bench.replicate();
  bench.running = false;
  bench.restart();
  bench.replicate();
  bench.peer.disks["vda"][0] ^= 1;
  bench.peer.disks["vdb"][0] ^= 1;
  prepare_slice(bench);
  // The slice is worthless if the VM may have run meanwhile.
  bench.stays_stopped = false;
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.status.check.doubts == 0);
  bench.stays_stopped = true;
  REQUIRE(bench.sender->send().ok());
  prepare_slice(bench);
  bench.replicate();
  CHECK(bench.peer.status.check.doubts == 1);
}

TEST_CASE("a stopped VM that is written while it is read gives no point") {
  Bench bench;
  bench.running = false;
  bench.add_disk("vda", kMebi);
  bench.after_read = [&] {
    if (bench.reads == 1) bench.write("vda", 0, 4096);
  };
  CHECK_FALSE(bench.sender->send().ok());
  // A block device has no modification time, so only the cluster knows of a write.
  bench.stays_stopped = false;
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.parts == 0);
  bench.stays_stopped = true;
  CHECK(bench.replicate() == kDeltaBlock);
}

TEST_CASE("the point of an unchanged VM is renewed only if the VM has stayed stopped") {
  Bench bench;
  bench.running = false;
  bench.add_disk("vda", kMebi);
  bench.replicate();
  const int parts = bench.peer.parts;
  bench.stays_stopped = false;
  CHECK_FALSE(bench.sender->send().ok());
  CHECK(bench.peer.parts == parts);
  bench.stays_stopped = true;
  bench.replicate();
  CHECK(bench.peer.parts == parts + 1);
  CHECK(bench.reads == 1);
}

TEST_CASE("the jobs of one consumer take turns at capturing a VM, and wait for a pause") {
  Bench bench;
  const auto never = [] { return false; };
  const std::string pause_file = capture_pause_file(bench.folder.path, VmId{}.str());
  const auto can_capture = [&](VmId vm, const char* prefix = kBackupBitmapPrefix) {
    bool can = false;
    const auto ask = [&](block::JobContext& job) {
      can = job.await_capture(vm, prefix, Duration(0)).ok();
    };
    REQUIRE(bench.runner->run_job(bench.session, never, ask).ok());
    return can;
  };
  const VmId other{*Uuid::parse("11111111-2222-3333-4444-555555555555")};
  const auto first = [&](block::JobContext& job) {
    CHECK(job.await_capture(VmId{}, kBackupBitmapPrefix, Duration(0)).ok());
    CHECK(can_capture(VmId{}, kReplicationBitmapPrefix));
    CHECK_FALSE(try_pause_work(pause_file, Duration(60'000)).value().has_value());
    CHECK_FALSE(can_capture(VmId{}));
    CHECK(can_capture(other));
  };
  REQUIRE(bench.runner->run_job(bench.session, never, first).ok());
  {
    const auto pause = try_pause_work(pause_file, Duration(60'000));
    CHECK_FALSE(can_capture(VmId{}));
    CHECK(can_capture(other));
  }
  CHECK(can_capture(VmId{}));
  const auto expired = try_pause_work(pause_file, Duration(-1000));
  REQUIRE(expired.value().has_value());
  CHECK(can_capture(VmId{}));
}

}  // namespace
}  // namespace delta_sender_test
