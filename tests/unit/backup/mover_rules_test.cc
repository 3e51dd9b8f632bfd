// The mover's decisions that need no repository. tests/integration/mover.py runs the real program.
#include <nlohmann/json.hpp>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/locks.h"
#include "clusterd/backup/mover/retention.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/base/rfc3339.h"
#include "tests/support/catch.h"

namespace clusterd::mover::mover_rules_test {

using Ids = std::vector<std::string>;
using nlohmann::json;

const std::string kVm = "11111111-1111-1111-1111-111111111111";
const std::string kOtherVm = "22222222-2222-2222-2222-222222222222";

Point point_at(const std::string& id, const std::string& time, const std::string& name = "") {
  return {.id = id,
          .vm = kVm,
          .vm_name = "web",
          .name = name,
          .time_ms = parse_time(time + ":00:00Z").value().ms,
          .snapshot = "abcdef01"};
}

Ids ids_of(const std::vector<Point>& points) {
  Ids ids;
  for (const Point& point : points) ids.push_back(point.id);
  return ids;
}

// Returns the entry of `restic snapshots --json` that these arguments of `restic backup` cause.
json listed(const std::string& id, const std::vector<std::string>& labels) {
  json entry = {{"id", id}};
  for (const std::string& label : labels) {
    if (label.starts_with("--host=")) entry["hostname"] = label.substr(7);
    if (label.starts_with("--tag=")) entry["tags"].push_back(label.substr(6));
  }
  return entry;
}

std::vector<Point> points_in(const std::vector<json>& snapshots) {
  return std::get<Catalog>(parse_catalog(json(snapshots).dump())).points;
}

TEST_CASE("A point exists only if its seal names its data") {
  const Point point = point_at("p1", "2026-03-01T10", "before patch, 100 % sure");
  json data = listed("abcdef0123", data_labels(point));
  const json seal = listed("5ea1", seal_labels(point));
  CHECK(points_in({data}).empty());
  CHECK(points_in({seal}).empty());
  CHECK(points_in({listed("0123456789", data_labels(point)), seal}).empty());
  const std::vector<Point> points = points_in({seal, data});
  REQUIRE(points.size() == 1);
  CHECK(points[0].name == point.name);
  CHECK(points[0].time_ms == point.time_ms);
  CHECK(points[0].snapshot == "abcdef0123");

  data["original"] = std::exchange(data["id"], "c0b1ed");
  CHECK(points_in({seal, data}).at(0).snapshot == "c0b1ed");
}

TEST_CASE("The snapshots of other programs are ignored, and a malformed list is an error") {
  const auto catalog = parse_catalog(R"([{"id":"ab","hostname":"laptop","tags":["point=x"]}])");
  CHECK(std::get<Catalog>(catalog).snapshots.empty());
  CHECK(std::holds_alternative<Failure>(parse_catalog(R"([{"id":1}])")));
  CHECK(std::holds_alternative<Failure>(parse_catalog("")));
}

TEST_CASE("Retention keeps the newest point of each period, named points and other VMs") {
  const std::vector<Point> points = {
      point_at("year", "2025-12-31T23"),   point_at("named", "2026-02-01T10", "patch"),
      point_at("month", "2026-02-28T10"),  point_at("sunday", "2026-03-01T23"),
      point_at("monday", "2026-03-02T00"), point_at("early", "2026-03-03T09"),
      point_at("newest", "2026-03-03T10")};
  const auto expired = [&](clusterd::Retention keep) {
    return ids_of(expired_points(points, {{kVm, keep}}));
  };
  CHECK(expired({.last = 1}) == Ids{"early", "monday", "sunday", "month", "year"});
  CHECK(expired({.hourly = 2}) == Ids{"monday", "sunday", "month", "year"});
  CHECK(expired({.daily = 2}) == Ids{"early", "sunday", "month", "year"});
  CHECK(expired({.weekly = 2}) == Ids{"early", "monday", "month", "year"});
  CHECK(expired({.monthly = 2}) == Ids{"early", "monday", "sunday", "year"});
  CHECK(expired({.last = 2, .yearly = 9}) == Ids{"monday", "sunday", "month"});
  CHECK(expired({}).empty());
  // Two hours east of UTC, "sunday" and "monday" are of the same day.
  CHECK(ids_of(expired_points(points, {{kVm, {.daily = 3}}}, {{0, 7200}})) ==
        Ids{"early", "sunday", "year"});
  CHECK(expired_points(points, {{kOtherVm, {.last = 1}}}).empty());
}

// Adds a sealed point of kVm that claims one time and has arrived at another.
void add_point(Catalog& catalog, const std::string& id, std::int64_t time_ms,
               std::int64_t arrived_ms) {
  catalog.points.push_back({.id = id, .vm = kVm, .time_ms = time_ms});
  for (const bool is_seal : {false, true}) {
    catalog.snapshots.push_back(
        {id + (is_seal ? "-seal" : "-data"), kVm, id, "", is_seal, true, false, arrived_ms});
  }
}

constexpr std::int64_t kHourMs = 3'600'000;
constexpr std::int64_t kDayMs = 24 * kHourMs;

TEST_CASE("A point stays for the minimum age, however many newer ones there are") {
  Catalog catalog;
  for (const int day : {1, 8, 9, 10}) add_point(catalog, std::to_string(day), day * kDayMs, 0);
  Prune prune{.keep = {{kVm, {.last = 1, .min_age = std::chrono::days(3)}}}, .now_ms = 10 * kDayMs};
  CHECK(plan_expiry(catalog, prune).snapshots == Ids{"1-data", "1-seal"});
  prune.keep[kVm].last = 0;
  CHECK(plan_expiry(catalog, prune).snapshots.empty());
}

TEST_CASE("Extra points displace only each other") {
  std::vector<json> snapshots;
  for (const std::string hour : {"10", "11", "12", "13", "14", "15"}) {
    Point point = point_at(hour, "2026-03-01T" + hour);
    point.extra = hour > "12";
    snapshots.push_back(listed("abcdef01" + hour, data_labels(point)));
    snapshots.push_back(listed("5ea1" + hour, seal_labels(point)));
  }
  const auto catalog = std::get<Catalog>(parse_catalog(json(snapshots).dump()));
  const auto expired = [&](const Retention& keep) {
    return ids_of(plan_expiry(catalog, Prune{.keep = {{kVm, keep}}}).points);
  };
  CHECK(expired({.last = 2}) == Ids{"13", "10"});
  CHECK(expired({.daily = 7}) == Ids{"14", "13", "11", "10"});
}

TEST_CASE("A point that misses a disk displaces no point that does not miss it") {
  const PointDisk first{DiskId(1), "vdb", 0, PointDiskState::missing};
  const PointDisk second{DiskId(2), "vdc", 0, PointDiskState::missing};
  const std::map<std::string, PointDisks> points{
      {"10", {}},      {"11", {{DiskId(1), "vdb", 512}}}, {"12", {first}},
      {"13", {first}}, {"14", {first, second}},           {"15", {first, second}}};
  std::vector<json> snapshots;
  for (const auto& [hour, disks] : points) {
    Point point = point_at(hour, "2026-03-01T" + hour);
    point.disks = disks;
    snapshots.push_back(listed("abcdef01" + hour, data_labels(point)));
    snapshots.push_back(listed("5ea1" + hour, seal_labels(point)));
  }
  auto catalog = std::get<Catalog>(parse_catalog(json(snapshots).dump()));
  for (const Point& point : catalog.points) CHECK(point.disks == points.at(point.id));
  const Ids expired{"14", "12", "10"};
  CHECK(ids_of(plan_expiry(catalog, Prune{.keep = {{kVm, {.last = 1}}}}).points) == expired);
  for (Snapshot& snapshot : catalog.snapshots) {
    snapshot.arrived_ms = point_at("", "2026-03-01T" + snapshot.point).time_ms;
  }
  CHECK(ids_of(plan_server_expiry(catalog, {.last = 1}, INT64_MAX).points) == expired);
}

TEST_CASE("A point with a second seal is neither pruned nor selected") {
  Point point = point_at("p1", "2026-03-01T10");
  const Point newer = point_at("p2", "2026-03-02T10");
  std::vector<json> snapshots = {
      listed("abcdef0123", data_labels(point)), listed("5ea1", seal_labels(point)),
      listed("abcdef0145", data_labels(newer)), listed("5ea2", seal_labels(newer))};
  point.time_ms = 1;
  snapshots.push_back(listed("5ea3", seal_labels(point)));
  const auto catalog = std::get<Catalog>(parse_catalog(json(snapshots).dump()));
  CHECK(plan_expiry(catalog, {.keep = {{kVm, {.last = 1}}}}).snapshots.empty());
  CHECK(std::get<Failure>(catalog.select(kVm, "p1")).code == FailureCode::repository_damaged);
  CHECK(std::get<Point>(catalog.select(kVm, "")).id == "p2");
}

TEST_CASE("On the server, no forged point displaces a young one or the first one of a period") {
  constexpr std::int64_t kNow = 400 * kDayMs + 20 * kHourMs;
  const Retention keep{.last = 2, .daily = 7, .monthly = 3, .min_age = std::chrono::days(2)};
  Catalog real;
  for (std::int64_t time = 300 * kDayMs; time < 400 * kDayMs; time += 12 * kHourMs) {
    add_point(real, std::to_string(time / kHourMs), time, time + 1000);
  }
  // Days 394 to 399, the first days of December 1970 and of January 1971, and the last two days.
  std::set<std::string> promised;
  for (const int day : {334, 365, 394, 395, 396, 397, 398, 399})
    promised.insert(std::to_string(day * 24));
  promised.insert(std::to_string(399 * 24 + 12));
  CHECK(plan_server_expiry(real, keep, kNow).points.size() > 180);
  std::mt19937_64 random(1);
  for (int attack = 0; attack < 50; ++attack) {
    Catalog catalog = real;
    for (int forged = 0; forged < 200; ++forged) {
      const auto claimed = static_cast<std::int64_t>(random() % (800 * kDayMs));
      add_point(catalog, "f" + std::to_string(forged), claimed, 400 * kDayMs + forged);
      catalog.points.back().order = static_cast<std::int64_t>(random() / 2);
    }
    for (const Point& point : plan_server_expiry(catalog, keep, kNow).points) {
      REQUIRE_FALSE(promised.contains(point.id));
    }
  }
}

TEST_CASE("On the server, backdated points that arrive together count as one period") {
  Catalog catalog;
  for (const std::int64_t day : {100, 101, 102}) {
    add_point(catalog, std::to_string(day), day * kDayMs, day * kDayMs + 1000);
  }
  for (std::int64_t day = 390; day < 400; ++day) {
    add_point(catalog, "f" + std::to_string(day), day * kDayMs, 400 * kDayMs + day);
  }
  const Retention keep{.daily = 4, .min_age = std::chrono::days(2)};
  CHECK(plan_server_expiry(catalog, keep, 401 * kDayMs).points.empty());
}

// Adds points as a pull does that begins at `time_ms`: all data, and then a seal every `step_ms`.
void add_pull(Catalog& catalog, const Ids& ids, std::int64_t time_ms, std::int64_t step_ms = 1) {
  std::int64_t sealed_ms = time_ms + std::ssize(ids);
  for (const std::string& id : ids) {
    add_point(catalog, id, time_ms - kHourMs, time_ms);
    catalog.snapshots.back().arrived_ms = std::exchange(sealed_ms, sealed_ms + step_ms);
    ++time_ms;
  }
}

TEST_CASE("On the server, the points of the first pull of a period all stay, and no others") {
  for (const std::int64_t step_ms : {std::int64_t{0}, std::int64_t{1}, 2 * kDayMs}) {
    Catalog catalog;
    add_pull(catalog, {"forged", "real", "also forged"}, 32 * kDayMs, step_ms);  // in February
    add_pull(catalog, {"a", "b"}, 40 * kDayMs);
    add_pull(catalog, {"march"}, 70 * kDayMs);
    const auto expired = [&](std::uint32_t months) {
      return ids_of(plan_server_expiry(catalog, {.monthly = months}, 80 * kDayMs).points);
    };
    CHECK(expired(2) == Ids{"b", "a"});
    CHECK(expired(1) == Ids{"b", "a", "also forged", "real", "forged"});
  }
}

TEST_CASE("On the server, an unsealed snapshot stays for the minimum age") {
  Catalog catalog;
  catalog.snapshots = {{.id = "old", .vm = kVm, .arrived_ms = kDayMs},
                       {.id = "young", .vm = kVm, .arrived_ms = 9 * kDayMs}};
  const Retention keep{.min_age = std::chrono::days(2)};
  CHECK(plan_server_expiry(catalog, keep, 10 * kDayMs).snapshots == Ids{"old"});
}

TEST_CASE("A point is selected by id, by name or as the newest one of the newest VM of a name") {
  std::vector<Point> points = {point_at("a", "2026-03-01T10", "patch"),
                               point_at("b", "2026-03-01T11", "patch"),
                               point_at("c", "2026-03-01T12")};
  points[0].vm = kOtherVm;
  const auto selected = [&](const std::string& vm, const std::string& selector) {
    const auto point = select_point(points, vm, selector);
    if (point.index() == 0) return std::get<0>(point).id;
    CHECK(std::get<1>(point).code == FailureCode::point_missing);
    return std::string("point_missing");
  };
  CHECK(selected("web", "") == "c");
  CHECK(selected("web", "patch") == "b");
  CHECK(selected("web", "a") == "a");
  CHECK(selected(kOtherVm, "") == "a");
  CHECK(selected(kVm, "a") == "point_missing");
  CHECK(selected("db", "") == "point_missing");

  Point& forged = points.emplace_back(point_at("c", "2026-03-01T13"));
  forged.vm = kOtherVm;
  CHECK(std::get<Failure>(select_point(points, "web", "c")).code ==
        FailureCode::repository_damaged);
  forged.vm_name = kVm;
  CHECK(std::get<Point>(select_point(points, kVm, "c")).vm == kVm);
}

TEST_CASE("Unlocking removes no live lock, and signals no other program") {
  const Duration young = std::chrono::minutes(1);
  const RepositoryLock remote{"n2", young};
  const RepositoryLock of_dead_host{"n3", young};
  const RepositoryLock expired{"n2", std::chrono::minutes(31)};
  const RepositoryLock ended{"n1", young, true, LockProcess::absent};
  const RepositoryLock running{"n1", young, true, LockProcess::restic};
  const RepositoryLock reused{"n1", young, true, LockProcess::other};
  const Ids off = {"n3"};
  CHECK(plan_unlocking({remote, running}, off) == Unlocking::none);
  CHECK(plan_unlocking({remote, ended}, off) == Unlocking::stale);
  CHECK(plan_unlocking({running, expired}, off) == Unlocking::stale);
  CHECK(plan_unlocking({of_dead_host, ended}, off) == Unlocking::all);
  CHECK(plan_unlocking({of_dead_host, remote}, off) == Unlocking::none);
  CHECK(plan_unlocking({of_dead_host, running}, off) == Unlocking::none);
  CHECK(plan_unlocking({reused}, off) == Unlocking::all);
  CHECK(plan_unlocking({reused, ended, remote}, off) == Unlocking::none);
}

TEST_CASE("A manifest survives encoding, and one that does not cover its disks is rejected") {
  const Manifest manifest{
      "p1",
      kVm,
      "web",
      {{"vda", (2U << 20) + 512, 1U << 20, {7, 7, 0}, {Digest(1), Digest(UINT64_MAX), Digest(0)}}},
      {{"nvram", std::string("\0\xff\n", 3)}},
      ClusterTime{5},
      DiskDifference{"vda", 0, 512}};
  const std::string text = encode_manifest(manifest);
  CHECK(decode_manifest(text).value() == manifest);
  const auto accepts = [&](const char* pointer, const json& value) {
    json changed = json::parse(text);
    changed[json::json_pointer(pointer)] = value;
    return decode_manifest(changed.dump()).ok();
  };
  CHECK(accepts("/later", 1));
  CHECK_FALSE(accepts("/format", 2));
  CHECK_FALSE(accepts("/disks/0/target", "../vda"));
  CHECK_FALSE(accepts("/disks/0/segment_size", 0));
  CHECK_FALSE(accepts("/disks/0/stamps/0/0", 1));
  CHECK_FALSE(accepts("/disks/0/stamps/0/0", UINT64_MAX));
  for (const std::string& digests :
       {std::string(16, '0'), std::string(48, '0'), std::string(32, 'g')}) {
    CHECK_FALSE(accepts("/disks/0/digests", digests));
  }
  CHECK_FALSE(accepts("/files/..", "00"));
  CHECK_FALSE(accepts("/files/nvram", "0g"));
}

TEST_CASE("Irregular backups compare every segment once in a rotation, and in even shares") {
  const ComparisonSchedule schedule{.rotation = Duration(1000)};
  std::vector<int> compared(10'000);
  ComparedPoint parent{"p", ClusterTime{7777}};
  for (const int gap : {10, 300, 90, 600}) {
    const ClusterTime now = parent.time + Duration(gap);
    int due = 0;
    for (std::size_t segment = 0; segment < compared.size(); ++segment) {
      if (!is_comparison_due(schedule, parent, now, segment)) continue;
      ++due;
      ++compared[segment];
    }
    CHECK(std::abs(due - 10 * gap) < 10);
    parent.time = now;
  }
  CHECK(compared == std::vector<int>(compared.size(), 1));
}

TEST_CASE("Everything is compared after a difference, and when the time has gone back") {
  ComparisonSchedule schedule{.rotation = Duration(1'000'000)};
  ComparedPoint parent{"p", ClusterTime{10}};
  CHECK_FALSE(is_comparison_due(schedule, parent, ClusterTime{20}, 0));
  CHECK(is_comparison_due(schedule, parent, ClusterTime{5}, 0));
  parent.had_difference = true;
  CHECK(is_comparison_due(schedule, parent, ClusterTime{20}, 0));
  CHECK(has_unreported_difference(schedule, parent));
  schedule.previous = ClusterTime{15};
  schedule.previous_parent = "p";
  CHECK_FALSE(is_comparison_due(schedule, parent, ClusterTime{20}, 0));
  CHECK_FALSE(has_unreported_difference(schedule, parent));
  CHECK_FALSE(is_comparison_due({}, parent, ClusterTime{5}, 0));
}

TEST_CASE("Segments double in size above 256 GiB") {
  CHECK(segment_size_for(0) == 1U << 20);
  CHECK(segment_size_for(256ULL << 30) == 1U << 20);
  CHECK(segment_size_for((256ULL << 30) + 1) == 2U << 20);
  CHECK(segment_size_for(UINT64_MAX) == 1ULL << 46);
}

TEST_CASE("A mover that cannot start, or that ends without a reply, gives a failure") {
  const auto code = [](const char* program) {
    return std::get<Failure>(run_mover({}, List{}, {.program = program})).code;
  };
  CHECK(code("/usr/bin/absent-mover") == FailureCode::internal);
  CHECK(code("/usr/bin/true") == FailureCode::died);
}

TEST_CASE("A job's repository has the job's share of the bandwidth") {
  RepositoryAccess access{.bandwidth = 512, .dead_nodes = {"n3"}};
  access.declaration.bandwidth = 2;
  access.declaration.secrets = {{"password", "/p"}, {"AWS_ACCESS_KEY_ID", "/k"}};
  const Repository repository = repository_of(access);
  CHECK(repository.bandwidth == 512 * 1024);
  CHECK(repository.password_file == "/p");
  CHECK(repository.secret_files.size() == 1);
  CHECK(repository.off_hosts == Ids{"n3"});
}

}  // namespace clusterd::mover::mover_rules_test
