// Tests what a journal encrypts, and what happens to its points when keys change or are lost.
// libvirt's test driver has no secrets, so only a read-only disk of these VMs is encrypted.
// tests/lab/scenarios/encrypted_disks.py has real LUKS disks.
#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/delta/delta.h"
#include "clusterd/site/journal/journal_key.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::journal_encryption_test {
namespace {

namespace fs = std::filesystem;

// The data is random, so compression leaves it as it is. After six points, the first four deltas
// have been replaced by undo deltas.
struct SecretBench : test::ReplicaBench {
  struct Point {
    ClusterTime time;
    std::string disk;
    std::string variables;
  };

  SecretBench() {
    plan.declaration.history = std::chrono::hours(2);
    time = now() + -std::chrono::hours(1);
  }

  void attach_encrypted_disk() {
    running = kept().vm.xml;
    running->insert(running->find("</devices>"),
                    "<disk type='file'><source file='/luks'><encryption format='luks'/></source>"
                    "<target dev='vdz'/><readonly/></disk>");
  }

  void add_points(int count) {
    for (; count > 0; --count) {
      Point point{time, noise(2 * kBlock), noise(512)};
      firmware[FirmwareKind::uefi] = pack_firmware(point.variables).value();
      firmware[FirmwareKind::tpm2] = firmware[FirmwareKind::uefi];
      replicate({{"vda", point.disk}});
      points.push_back(point);
      time = time + Duration(10'000);
    }
  }

  void fill() {
    add_points(6);
    await([&] { return content().record.applied >= 4; });
    restart();
  }

  // Returns when the node has stopped writing. The next request starts another one.
  void restart() {
    stop();
    await([&] { return runner.use_count() == 1; });
  }

  [[nodiscard]] bool shows(const std::string& secret) const {
    const fs::recursive_directory_iterator files(journal());
    return std::any_of(fs::begin(files), fs::end(files), [&](const fs::directory_entry& file) {
      return file.is_regular_file() && read(file.path()).find(secret.substr(0, 32)) != secret.npos;
    });
  }
  [[nodiscard]] std::ptrdiff_t shown(std::string Point::* part) const {
    return std::ranges::count_if(points, [&](const Point& point) { return shows(point.*part); });
  }

  [[nodiscard]] bool recovers(std::size_t number) {
    const Point& point = points.at(number);
    return activate(point.time).point == point.time && read_disk("vda") == point.disk &&
           read(path("vars")) == point.variables;
  }

  void set_corosync_key(char letter) const {
    fs::remove(options.firmware.key_file);
    std::ofstream(options.firmware.key_file) << std::string(256, letter);
  }
  void forget_earlier_keys() const { fs::remove_all(folder.path + "/firmware/keys"); }

  std::vector<Point> points;
};

TEST_CASE_METHOD(SecretBench, "A journal shows no data of a VM with an encrypted disk") {
  attach_encrypted_disk();
  fill();
  CHECK(shown(&Point::disk) == 0);
  CHECK(shown(&Point::variables) == 0);
  CHECK(recovers(GENERATE(0U, 3U, 5U)));
}

TEST_CASE_METHOD(SecretBench, "The journal of another VM encrypts only its firmware state") {
  fill();
  CHECK(shows(points.back().disk));
  CHECK(shown(&Point::variables) == 0);
  CHECK(recovers(GENERATE(0U, 5U)));
}

TEST_CASE_METHOD(SecretBench, "A journal without secrets needs no key") {
  fs::remove(options.firmware.key_file);
  replicate({{"vda", noise(kBlock)}});
  CHECK_FALSE(content().record.key);
}

TEST_CASE_METHOD(SecretBench, "A journal is encrypted once no earlier daemon can open it") {
  attach_encrypted_disk();
  feature_level = kEncryptedJournalLevel - 1;
  add_points(2);
  CHECK_FALSE(content().record.key);
  CHECK(shows(points.back().disk));
  CHECK(shows(points.back().variables));
  node->set_feature_level(feature_level = kEncryptedJournalLevel);
  fill();
  CHECK_FALSE(shows(points.back().disk));
  CHECK(shown(&Point::variables) == 0);
  CHECK(recovers(GENERATE(0U, 1U, 7U)));
}

TEST_CASE_METHOD(SecretBench, "A node with only the new Corosync key reads the journal") {
  attach_encrypted_disk();
  fill();
  const FirmwareKeyId former = content().record.key.value().sealed_with;
  set_corosync_key('n');
  configure();
  await([&] { return content().record.key.value().sealed_with != former; });
  restart();
  forget_earlier_keys();
  CHECK(recovers(GENERATE(0U, 5U)));
}

TEST_CASE_METHOD(SecretBench, "A node without the key reports that, and keeps every point") {
  attach_encrypted_disk();
  fill();
  kept().has_point = true;
  const std::uint64_t last = content().last();
  set_corosync_key('n');
  forget_earlier_keys();
  forget_observed();
  const DataReply reply = ask(QueryReplica{});
  CHECK(reply.code == DataCode::failed);
  CHECK_THAT(reply.message, Catch::Contains("/firmware/keys/"));
  CHECK(activate().error);
  CHECK(observed().value().obstacle);
  CHECK(observed().value().newest == points.back().time);
  restart();
  CHECK(content().last() == last);
  set_corosync_key('k');
  CHECK(recovers(GENERATE(0U, 5U)));
}

TEST_CASE_METHOD(SecretBench, "A rebuilt site with another key reuses the replica disks") {
  attach_encrypted_disk();
  fill();
  const std::string replica = read_disk("vda");
  set_corosync_key('n');
  forget_earlier_keys();
  kept().since = now();
  replicate({{"vda", replica}});
  CHECK(blocks_sent == 0);
  add_points(1);
  restart();
  CHECK_FALSE(shows(points.back().disk));
  CHECK(recovers(6));
}

TEST_CASE_METHOD(SecretBench, "A delta that cannot be encrypted is refused") {
  attach_encrypted_disk();
  fs::remove(options.firmware.key_file);
  const std::string disk = noise(kBlock);
  const DataReply reply = send({{"vda", disk}});
  CHECK(reply.code == DataCode::failed);
  CHECK_THAT(reply.message, Catch::Contains("corosync-keygen"));
  restart();
  CHECK_FALSE(shows(disk));
}

TEST_CASE_METHOD(SecretBench, "A damaged encrypted delta costs only the points from there on") {
  attach_encrypted_disk();
  fill();
  std::fstream delta(journal() + "/deltas/6", std::ios::in | std::ios::out);
  REQUIRE((delta.seekp(1000) << "damage" << std::flush).good());
  CHECK(activate().point == points.at(4).time);
  const bool has_point = read_disk("vda") == points.at(4).disk;
  CHECK(has_point);
}

}  // namespace
}  // namespace clusterd::site::journal_encryption_test
