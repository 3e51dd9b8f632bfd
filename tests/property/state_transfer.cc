// A snapshot at any position, plus the rest of the log, must give the same state as the whole log.
// This is tested through the codec, the store and fragmented messages. Joins, restarts and S5
// depend on it.
#include <algorithm>
#include <deque>
#include <vector>

#include "clusterd/codec/record.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/runtime/load.h"
#include "clusterd/runtime/outbox.h"
#include "clusterd/runtime/reassembly.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"
#include "tests/support/random_cluster.h"

namespace state_transfer_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// An encoded random log with the result of each record.
struct RecordedLog {
  std::vector<std::string> records;
  std::vector<std::optional<Notice>> rejections;
  std::vector<Digest> digests;         // after each record
  std::vector<std::string> snapshots;  // before each record, and after the last

  RecordedLog(std::uint64_t seed, std::size_t length) {
    RandomCluster world(seed);
    for (std::size_t i = 0; i < length; ++i) {
      snapshots.push_back(encode_state(world.state()));
      const LogEntry entry = world.next();
      records.push_back(encode_record(entry.sender, encode(entry.message)));
      rejections.push_back(world.deliver(entry));
      digests.push_back(state_digest(world.state()));
    }
    snapshots.push_back(encode_state(world.state()));
  }
};

ClusterState decoded(const std::string& snapshot) {
  auto state = decode_state(snapshot);
  if (const auto* error = std::get_if<WireError>(&state)) FAIL(error->message());
  return std::get<ClusterState>(std::move(state));
}

// Applies the records from `first` on, and requires the same results as in the original run.
void replay(const RecordedLog& log, ClusterState state, std::size_t first) {
  for (std::size_t i = first; i < log.records.size(); ++i) {
    CAPTURE(first, i);
    auto record = decode_record(log.records[i]);
    REQUIRE(std::holds_alternative<Record>(record));
    auto& entry = std::get<Record>(record);
    const std::optional<Notice> rejection =
        apply(state, {entry.sender, std::move(entry.message), entry.digest}).rejection;
    REQUIRE(rejection == log.rejections[i]);
    REQUIRE(state_digest(state) == log.digests[i]);
  }
}

struct FakeStore final : Store {
  Result<StoredState> load() override { return stored; }
  [[nodiscard]] Status try_write(std::size_t) override { return ok_status(); }
  Status append(std::string_view) override { return ok_status(); }
  void sync(LogIndex) override {}
  Status install(std::string_view, std::optional<LogIndex>) override { return ok_status(); }
  Status compact(std::string, const std::vector<std::string>&) override { return ok_status(); }
  Status move_aside(std::string_view) override { return ok_status(); }
  StoredState stored;
};

struct NoHypervisor final : Hypervisor {
  void start(const DispatchStart&) override {}
  void stop(const DispatchStop&) override {}
  void skip_shutdown(const SkipShutdown&) override {}
  void resume(const ResumeGuest&) override {}
  void save_diagnostics(const SaveDiagnostics&) override {}
  void unblock(const UnblockLibvirt&) override {}
  void reconfigure(const DispatchReconfiguration&) override {}
  void start_secondary(const StartSecondary&) override {}
  void control_primary(const ControlPrimary&) override {}
  void migrate(const DispatchMigration&) override {}
  void cancel(const CancelMigration&) override {}
  void finish_migration(const FinishMigration&) override {}
  Status admit(const AdmitMigration&) override { return ok_status(); }
  void revoke_and_query(const RevokeAndQuery&) override {}
  void query(const QueryDomain&) override {}
  void list(const ListDomains&) override {}
  void capture_firmware(const CaptureFirmware&) override {}
  void forget_firmware(const ForgetFirmware&) override {}
  void keep_devices(const KeepDevices&) override {}
  void update_departure(const UpdateDeparture&) override {}
  void protect(VmId) override {}
  std::set<VmId> protected_vms() const override { return {}; }
};

// Collects messages, and randomly returns try_again.
struct FakeGroup final : Group {
  explicit FakeGroup(Prng& chance) : prng(chance) {}
  SendStatus multicast(std::string_view bytes) override {
    REQUIRE(bytes.size() <= kMaxMessage);
    if (prng.chance(300)) return SendStatus::try_again;
    sent.emplace_back(bytes);
    return SendStatus::queued;
  }
  void leave() override {}
  Prng& prng;
  std::deque<std::string> sent;
};

struct Sender {
  Sender(Prng& prng, std::uint32_t id)
      : member{NodeId(id), id}, group(prng), outbox(group, Incarnation(id)) {}
  GroupMember member;
  FakeGroup group;
  Outbox outbox;
  std::vector<std::string> values;  // in sending order; small ones may overtake large ones
  std::vector<std::string> arrived;
};

// Delivers the messages of all senders in a random total order.
void deliver_all(Prng& prng, std::vector<Sender*> senders) {
  Reassembly reassembly;
  const auto waits = [](const Sender* sender) {
    return !sender->group.sent.empty() || !sender->outbox.empty();
  };
  while (std::any_of(senders.begin(), senders.end(), waits)) {
    Sender& sender = *senders[prng.below(senders.size())];
    sender.outbox.on_writable();
    if (sender.group.sent.empty()) continue;
    const std::string bytes = sender.group.sent.front();
    sender.group.sent.pop_front();
    if (!is_fragment(bytes)) {
      sender.arrived.push_back(bytes);
      continue;
    }
    auto fragment = decode_fragment(bytes);
    REQUIRE(std::holds_alternative<Fragment>(fragment));
    auto outcome = reassembly.add(sender.member, std::get<Fragment>(std::move(fragment)));
    sender.outbox.on_own_fragment();
    REQUIRE_FALSE(std::holds_alternative<Reassembly::Rejected>(outcome));
    if (auto* whole = std::get_if<std::string>(&outcome)) sender.arrived.push_back(*whole);
  }
  REQUIRE(reassembly.bytes() == 0);
}

Message message_with(Body body) {
  Message message;
  message.incarnation = Incarnation(1);
  message.body = std::move(body);
  return message;
}

}  // namespace

TEST_CASE("state transfer property: a snapshot plus the rest of the log equals the whole log") {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    CAPTURE(seed);
    const RecordedLog log(seed, 200);
    Prng prng(seed);
    replay(log, decoded(log.snapshots.front()), 0);
    for (int i = 0; i < 4; ++i) {
      const std::size_t cut = prng.below(log.snapshots.size());
      replay(log, decoded(log.snapshots[cut]), cut);
    }
    for (const std::string& snapshot : log.snapshots) {
      REQUIRE(encode_state(decoded(snapshot)) == snapshot);
    }
  }
}

TEST_CASE("state transfer property: a stored snapshot and log load as the original state") {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    const RecordedLog log(seed, 150);
    Prng prng(seed);
    const std::size_t cut = prng.below(log.records.size());
    const std::size_t end = cut + prng.below(log.records.size() - cut) + 1;
    CAPTURE(seed, cut, end);
    FakeStore store;
    store.stored.condition = StoreCondition::intact;
    store.stored.snapshot = log.snapshots[cut];
    store.stored.records.assign(log.records.begin() + static_cast<std::ptrdiff_t>(cut),
                                log.records.begin() + static_cast<std::ptrdiff_t>(end));
    const NoHypervisor hypervisor;
    auto loaded = load(store, hypervisor, ClusterTime{});
    REQUIRE(loaded.ok());
    REQUIRE(loaded.value().start.condition == StoreCondition::intact);
    REQUIRE(loaded.value().records == end - cut);
    REQUIRE(encode_state(loaded.value().start.state) == log.snapshots[end]);

    // A truncated snapshot or record loses the whole state, and the loader reports the cause.
    std::string& damaged = prng.chance(300)
                               ? store.stored.snapshot
                               : store.stored.records[prng.below(store.stored.records.size())];
    damaged.resize(prng.below(damaged.size()));
    loaded = load(store, hypervisor, ClusterTime{});
    REQUIRE(loaded.ok());
    REQUIRE(loaded.value().start.condition == StoreCondition::state_lost);
    REQUIRE(loaded.value().start.state == ClusterState{});
    REQUIRE(loaded.value().problem);
  }
}

TEST_CASE("state transfer property: a fragmented state arrives intact among other messages") {
  std::size_t fragmented = 0;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    const RecordedLog log(seed, 50);
    Sender donor(prng, 1);
    Sender other(prng, 2);
    for (Sender* sender : {&donor, &other}) {
      for (std::size_t i = 0; i < 12; ++i) {
        std::string value = log.records[prng.below(log.records.size())];
        if (i % 4 == 0) {
          std::string state;
          const std::size_t size = 1 + prng.below(6 * Group::kMaxMessage);
          while (state.size() < size) state += log.snapshots.back();
          value = encode(message_with(Snapshot{i, std::move(state)}));
        }
        if (value.size() > Group::kMaxMessage) ++fragmented;
        sender->values.push_back(value);
        REQUIRE(sender->outbox.send(std::move(value)));
      }
    }
    deliver_all(prng, {&donor, &other});
    for (Sender* sender : {&donor, &other}) {
      for (std::vector<std::string>* values : {&sender->values, &sender->arrived}) {
        std::stable_partition(values->begin(), values->end(), [](const std::string& value) {
          return value.size() > Group::kMaxMessage;
        });
      }
      REQUIRE(sender->arrived == sender->values);
    }
  }
  CHECK(fragmented > 20);
}

}  // namespace state_transfer_test
