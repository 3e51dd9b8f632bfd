// Reads bytes that earlier releases have written. This covers what a layout does not show: headers,
// checksums, digests, the encoding of basic types, and validation that has become stricter.
#include <fmt/core.h>
#include <unistd.h>

#include "clusterd/adapters/store/format.h"
#include "clusterd/backup/protocol/manifest.h"
#include "clusterd/codec/record.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/validate.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "fencing/storage/slots.h"
#include "fencing/watchdog/watchdog_protocol.h"
#include "tests/support/catch.h"
#include "tests/support/random_value.h"
#include "tests/support/temporary_folder.h"
#include "tests/unit/codec/samples.h"
#include "tests/unit/formats/releases.h"

namespace released_bytes_test {

using namespace clusterd;
using namespace clusterd::storage;
using namespace clusterd::store;
using namespace clusterd::watchdog;
using namespace clusterd::test;

namespace {

// The parts of one sample. In a file, they are the hexadecimal words of one line.
using Sample = std::vector<std::string>;

// Calls `check` with each sample in the file `name` of each release.
void for_each_released(const std::string& name, const std::vector<Sample>& current,
                       const std::function<void(const Sample&)>& check) {
  SampleLines lines;
  for (const Sample& sample : current) {
    std::string line;
    for (const std::string& part : sample) {
      if (!line.empty()) line += ' ';
      for (const char c : part) line += fmt::format("{:02x}", static_cast<unsigned char>(c));
    }
    lines.insert(line);
  }
  for (const ReleaseSamples& release : released(name, lines)) {
    std::size_t number = 0;
    for (const std::string& line : release.lines) {
      ++number;
      INFO(release.path << ":" << number);
      Sample sample(1);
      for (std::size_t at = 0; at < line.size(); at += 2) {
        if (line[at] == ' ') {
          sample.emplace_back();
          ++at;
        }
        sample.back() += static_cast<char>(std::stoi(line.substr(at, 2), nullptr, 16));
      }
      check(sample);
    }
  }
}

template <class T>
T accepted(std::variant<T, WireError> decoded) {
  if (const auto* error = std::get_if<WireError>(&decoded)) FAIL(error->message());
  return std::get<T>(std::move(decoded));
}

template <class T>
T accepted(std::variant<T, Damage> parsed) {
  if (const auto* damage = std::get_if<Damage>(&parsed)) FAIL(damage->what);
  return std::get<T>(std::move(parsed));
}

template <class T>
T accepted(Result<T> result) {
  if (!result) FAIL(result.error().message);
  return std::move(result).value();
}

std::string digests_of(const ClusterState& state) {
  return to_bytes(state_digest(state)) + to_bytes(safety_digest(state));
}

template <class Packet>
std::string packet_bytes(const Packet& packet) {
  return {reinterpret_cast<const char*>(&packet), sizeof packet};
}

}  // namespace

TEST_CASE("formats: released messages are accepted, and are still encoded in the same way") {
  std::vector<Sample> current;
  for (const Message& message : sample_messages()) current.push_back({encode(message)});
  ChangeConfiguration change = sample_change();
  change.upsert.profiles["web"].health->memory_dump = Duration(2000);  // needs level 2
  current.push_back({encode(sample_of(change))});
  for_each_released("messages.hex", current, [](const Sample& sample) {
    CHECK(encode(accepted(decode(sample.at(0)))) == sample.at(0));
  });

  const std::string fragment = encode(Fragment{Incarnation(3), 9, 1, 4, "piece"});
  for_each_released("fragment.hex", {{fragment}},
                    [&](const Sample& sample) { CHECK(sample.at(0) == fragment); });
}

TEST_CASE("formats: released snapshots are accepted, and have the same digests") {
  std::vector<Sample> current;
  for (std::uint32_t level = 1; level <= kFeatureLevel; ++level) {
    ClusterState state =
        ClusterBuilder().node("n1").node("n2").vm("web1", {.on = "n1"}).lose("n1").build();
    state.feature_level = level;
    current.push_back({encode_state(state), digests_of(state)});
  }
  constexpr std::size_t kRandomStates = 8;
  for (std::uint64_t seed = 1; current.size() < kFeatureLevel + kRandomStates; ++seed) {
    REQUIRE(seed < 20000);  // few random states are valid
    Prng prng(seed);
    auto state = RandomValue(prng, 0).make<ClusterState>();
    state.feature_level = kFeatureLevel;
    if (!validate(state)) current.push_back({encode_state(state), digests_of(state)});
  }
  for_each_released("snapshots.hex", current, [](const Sample& sample) {
    const ClusterState state = accepted(decode_state(sample.at(0)));
    CHECK(encode_state(state) == sample.at(0));
    CHECK(digests_of(state) == sample.at(1));
  });
}

TEST_CASE("formats: released files of the store are read") {
  const StoreGeneration generation(5);
  const std::string record = encode_record(NodeId(4), encode(sample_of(Tick{})));
  std::string log = encode_empty_log(generation);
  LogEnd end = empty_log_end(generation);
  append_frame(log, end, record);
  const std::string position = encode_position(generation, 2, end);
  log.replace(position_offset(2), position.size(), position);
  const Sample current{encode_snapshot(generation, "payload"), log_name(generation), log,
                       to_bytes(accepted(decode_record(record)).digest)};
  for_each_released("store.hex", {current}, [&](const Sample& sample) {
    const SnapshotFile snapshot = accepted(parse_snapshot(sample.at(0)));
    CHECK(snapshot.generation == generation);
    CHECK(snapshot.payload == "payload");
    CHECK(log_name(generation) == sample.at(1));
    const LogFile parsed = accepted(parse_log(sample.at(2), generation));
    CHECK(parsed.acknowledged == sample.at(2).size());
    const Record first = accepted(decode_record(parsed.records.at(0)));
    CHECK(first.sender == NodeId(4));
    CHECK(std::holds_alternative<Tick>(first.message.body));
    CHECK(to_bytes(first.digest) == sample.at(3));
  });
}

TEST_CASE("formats: a storage heartbeat is written as in every release") {
  const Slot slot{.cluster = ClusterId{numbered_uuid(1, 1)},
                  .host = {NodeId(2), BootId{numbered_uuid(2, 2)}},
                  .beat = 3,
                  .wall = 4};
  for_each_released("heartbeat.hex", {{encode_slot(slot)}}, [&](const Sample& sample) {
    CHECK(decode_slot(sample.at(0)) == slot);
    CHECK(encode_slot(slot) == sample.at(0));
  });
}

TEST_CASE("formats: the packets of the watchdog grow only at their end") {
  const Sample current{packet_bytes(WatchdogRequest{.close = 2,
                                                    .number = 3,
                                                    .until_ms = 4,
                                                    .lease_ms = 5,
                                                    .timeout_s = 6,
                                                    .device = {'d'},
                                                    .boot = {'b'}}),
                       packet_bytes(WatchdogReply{.open = 2,
                                                  .number = 3,
                                                  .until_ms = 4,
                                                  .lease_ms = 5,
                                                  .timeout_s = 6,
                                                  .identity = {'i'},
                                                  .unsafe = {'u'},
                                                  .problem = {'p'}})};
  for_each_released("watchdog.hex", {current}, [&](const Sample& sample) {
    CHECK(current[0].starts_with(sample.at(0)));
    CHECK(current[1].starts_with(sample.at(1)));
    CHECK(kMinRequestSize <= sample.at(0).size());
    CHECK(kMinReplySize <= sample.at(1).size());
  });
}

TEST_CASE("formats: the manifest of a released restore point is read") {
  const mover::Manifest manifest{.point = "p1",
                                 .vm = numbered_uuid(3, 1).str(),
                                 .vm_name = "web1",
                                 .disks = {{.target = "vda",
                                            .size = 3 << 20,
                                            .segment_size = 1 << 20,
                                            .stamps = {5, 5, 0},
                                            .digests = {Digest(1), Digest(2), Digest(0)}}},
                                 .files = {{"domain.xml", "<domain/>"}, {"nvram", "\x01\xff"}}};
  for_each_released("manifest.hex", {{mover::encode_manifest(manifest)}},
                    [&](const Sample& sample) {
                      CHECK(accepted(mover::decode_manifest(sample.at(0))) == manifest);
                    });
}

TEST_CASE("formats: a released journal is read") {
  const TemporaryFolder written;
  const site::DeltaPart part{
      {{.disk = 0, .offset = 0, .length = 65536, .zeros = true}}, {}, Digest(7)};
  const site::PointFiles files{{{FirmwareKind::tpm2, "packed"}}, "<domain/>"};
  site::ReplicaRecord record;
  record.term = 3;
  record.claims["vda"] = {"/san/web1", "raw"};
  auto log = accepted(site::DeltaLog::open(written.path + "/vm"));
  accepted(log.save(record));
  accepted(log.append(part));
  accepted(log.commit({"p1", ClusterTime{9000}, {{"vda", 65536}}}, files));
  const Sample current{accepted(read_file(written.path + "/vm/replica")).value(),
                       accepted(read_file(written.path + "/vm/deltas/1")).value()};

  for_each_released("journal.hex", {current}, [&](const Sample& sample) {
    const TemporaryFolder folder;
    static_cast<void>(accepted(site::DeltaLog::open(folder.path + "/vm")));  // makes the folders
    accepted(write_file(folder.path + "/vm/replica", sample.at(0), ::fdatasync));
    accepted(write_file(folder.path + "/vm/deltas/1", sample.at(1), ::fdatasync));
    const auto old = accepted(site::DeltaLog::open(folder.path + "/vm"));
    CHECK(old.content().record.term == 3);
    CHECK(old.content().record.claims == record.claims);
    REQUIRE(old.content().last() == 1);
    const site::PointRecord& point = old.content().newest();
    CHECK(point.name == "p1");
    CHECK(point.time == ClusterTime{9000});
    CHECK(accepted(old.files_at(1)) == files);
    CHECK(current[1].starts_with(sample.at(1).substr(0, point.length)));  // the parts
  });
}

TEST_CASE("formats: a journal from before 0.1.0 is recognized, and stays unchanged") {
  const TemporaryFolder folder;
  const std::string path = folder.path + "/vm";
  const std::string record = accepted(read_file(source_file("tests/unreleased/replica"))).value();
  static_cast<void>(accepted(site::DeltaLog::open(path)));  // makes the folders
  accepted(write_file(path + "/replica", record, ::fdatasync));
  accepted(write_file(path + "/deltas/1", "a delta", ::fdatasync));

  const auto opened = site::DeltaLog::open(path);
  REQUIRE_FALSE(opened.ok());
  CHECK(opened.error().message.find("before 0.1.0") != std::string::npos);
  CHECK(accepted(read_file(path + "/replica")) == record);
  CHECK(accepted(read_file(path + "/deltas/1")) == "a delta");
}

}  // namespace released_bytes_test
