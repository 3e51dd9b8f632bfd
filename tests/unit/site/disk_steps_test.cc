// Runs the decisions about replica disks on a model, with a crash at every possible moment.
#include "clusterd/site/journal/rules/disk_steps.h"

#include <array>

#include "clusterd/base/prng.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "tests/support/catch.h"

namespace clusterd::site::disk_steps_test {
namespace {

using Blocks = std::array<std::uint64_t, 4>;
using Writes = std::map<std::size_t, std::uint64_t>;  // the content, by block

// All members are durable. The writes of a step that has crashed reach the disk in any subset.
struct ModelReplica {
  explicit ModelReplica(std::uint64_t seed) : random(seed) {}

  void receive() {
    Blocks next = points.back();
    Writes& delta = redo[points.size()] = {};
    for (int count = 0; count < 2; ++count) {
      const std::size_t block = random.below(next.size());
      next[block] = delta[block] = random.next();
    }
    points.push_back(next);
  }

  // Returns false after a crash, which has the probability `risk` in 1000 at each moment.
  bool reach(const DiskGoal& goal, std::uint32_t risk) {
    while (const auto step = next_step(record, goal)) {
      if (random.chance(risk)) return false;
      begin_step(record, *step);
      const bool crashes = random.chance(risk);
      Rewind listed = perform(*step, crashes);
      if (crashes || random.chance(risk)) return false;
      end_step(record, *step, std::move(listed));
      if (step->kind == DiskStep::Kind::begin_rewind) points.resize(step->number + 1);
    }
    return true;
  }

  Rewind perform(const DiskStep& step, bool crashes) {
    const auto write = [&](const Writes& writes) {
      for (const auto& [block, content] : writes) {
        if (!crashes || random.chance(500)) disk[block] = content;
      }
    };
    const auto write_back = [&](const Rewind& rewind) {
      for (const DeltaFile& delta : rewind.deltas) write(undo.at(std::stoull(delta.name)));
    };
    const auto list = [](std::uint64_t from, std::uint64_t to) {
      Rewind rewind;
      for (; from > to; --from) rewind.deltas.push_back({std::to_string(from), 0, {}});
      return rewind;
    };
    Blocks read = disk;
    using enum DiskStep::Kind;
    switch (step.kind) {
      case record_undo:
        for (std::uint64_t number = record.applied + 1; number <= step.number; ++number) {
          undo[number] = redo.at(number);
          for (auto& [block, content] : undo[number]) std::swap(content, read[block]);
        }
        return list(step.number, record.applied);
      case apply:
      case overwrite:
        for (auto number = record.applied + 1; number <= step.number; ++number)
          write(redo.at(number));
        break;
      case revert:
        write_back(record.reversal.value());
        break;
      case finish_rewind:
        write_back(record.rewind.value());
        break;
      case begin_rewind:
        return list(record.applied, step.number);
      case forget:
        break;
    }
    return {};
  }

  Prng random;
  ReplicaRecord record;
  Blocks disk{};
  std::vector<Blocks> points{Blocks{}};
  std::map<std::uint64_t, Writes> redo;
  std::map<std::uint64_t, Writes> undo;
};

TEST_CASE("Every point that a journal lists can be recovered after any crashes") {
  using enum DiskGoal::Kind;
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    CAPTURE(seed);
    ModelReplica replica(seed);
    for (int round = 0; round < 25; ++round) {
      const auto kind = std::array{advance, advance, expire, recover}[replica.random.below(4)];
      if (!replica.record.rewind) replica.receive();
      const std::uint64_t oldest = replica.record.oldest;
      const std::size_t count = replica.points.size();
      const std::uint64_t chosen = oldest + replica.random.below(count - oldest);
      replica.reach({kind, chosen}, 200);
      // A goal costs no point that it does not name.
      REQUIRE(replica.record.oldest <= (kind == advance ? oldest : chosen));
      REQUIRE(replica.points.size() >= (kind == recover ? chosen + 1 : count));
      for (std::uint64_t number = replica.record.oldest; number < replica.points.size(); ++number) {
        ModelReplica failover = replica;
        failover.reach({recover, number}, 0);
        if (failover.disk != replica.points[number]) FAIL("wrong content at the point " << number);
      }
    }
  }
}

TEST_CASE("Deltas lack room only if they need more than the image has allocated") {
  constexpr std::uint64_t kMebibyte = 1U << 20;
  const auto room = [&](std::uint64_t allocated, std::uint64_t free, std::size_t sharing) {
    return estimate_room({100 * kMebibyte, allocated * kMebibyte, free * kMebibyte}, 10 * kMebibyte,
                         sharing);
  };
  CHECK(room(0, 9, 1) == DiskRoom::lacking);
  CHECK(room(100, 0, 1) == DiskRoom::doubtful);
  CHECK(room(0, 200, 1) == DiskRoom::ample);
  CHECK(room(0, 200, 2) == DiskRoom::doubtful);
}

}  // namespace
}  // namespace clusterd::site::disk_steps_test
