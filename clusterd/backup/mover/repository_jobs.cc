// The jobs that read or maintain a repository without touching a disk.
#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <set>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/mounted_point.h"
#include "clusterd/backup/mover/retention.h"
#include "clusterd/os/mounts.h"

namespace clusterd::mover {
namespace {

constexpr std::size_t kSnapshotsPerCall = 2000;

using PointSet = std::set<PointKey>;

// Runs `restic COMMAND ID...`, in several calls if one command line would be too long.
std::optional<Failure> run_on_snapshots(
    const Restic& restic, const std::string& command, const std::vector<std::string>& ids,
    const std::function<void(std::string_view)>& on_line = [](std::string_view) {}) {
  for (std::size_t first = 0; first < ids.size(); first += kSnapshotsPerCall) {
    ResticCall call{.arguments = {command}, .on_line = on_line};
    const std::size_t end = std::min(ids.size(), first + kSnapshotsPerCall);
    for (std::size_t i = first; i < end; ++i) call.arguments.push_back(ids[i]);
    const auto outcome = restic.run(call);
    if (const auto* failed = std::get_if<Failure>(&outcome)) return *failed;
  }
  return std::nullopt;
}

Reply run_to_done(const Restic& restic, std::vector<std::string> arguments) {
  const auto outcome =
      restic.run({.arguments = std::move(arguments), .on_line = [](std::string_view) {}});
  if (const auto* failed = std::get_if<Failure>(&outcome)) return *failed;
  return Done{};
}

// Returns why a new repository in this directory would probably be a mistake.
std::optional<std::string> unfit_directory(const std::filesystem::path& location) {
  if (const Status mounted = check_mounted(location); !mounted) return mounted.error().message;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(location, error)) {
    // An interrupted `restic init` leaves empty folders, and a file system may have lost+found.
    const std::string name = entry.path().filename();
    const bool is_unused = name == "data" || std::filesystem::is_empty(entry, error);
    if (!entry.is_directory(error) || !(is_unused || name.starts_with('.'))) {
      return fmt::format("{} is not empty", location.string());
    }
  }
  return std::nullopt;
}

Outcome<std::string> read_repository_id(const Restic& restic) {
  const auto text = restic.run({.arguments = {"cat", "config", "--no-lock"}});
  if (const auto* failed = std::get_if<Failure>(&text)) return *failed;
  const auto config = nlohmann::json::parse(std::get<std::string>(text), nullptr, false);
  const auto id = config.find("id");
  if (id != config.end() && id->is_string()) return id->get<std::string>();
  return Failure{FailureCode::internal, "restic has reported no id for the repository"};
}

// Returns the points that no earlier copy to this target has included, and sets `reply.until_ms`.
PointSet points_to_copy(const Catalog& source, const Copy& request, Copied& reply) {
  std::int64_t copied_until = reply.target_id == request.target_id ? request.until_ms : INT64_MIN;
  reply.until_ms = request.until_ms;
  std::vector<Point> points = source.points;
  std::erase_if(points, [&](const Point& point) {
    return !request.vms.empty() && std::ranges::count(request.vms, point.vm) == 0;
  });
  if (const auto newest = std::ranges::find(points, request.newest, &Point::id);
      newest != points.end()) {
    reply.until_ms = order_of(*newest);
    copied_until = std::min(copied_until, reply.until_ms - 1);  // it is copied whatever its time
  }
  PointSet wanted;
  for (const Point& point : points) {
    if (order_of(point) > copied_until) wanted.emplace(point.vm, point.id);
  }
  return wanted;
}

struct RepositoryKeys {
  std::string current;  // the id of the key that the password opens; empty if it opens none
  std::uint64_t count = 0;
};

Outcome<RepositoryKeys> list_keys(const Restic& restic) {
  const auto text = restic.run({.arguments = {"key", "list", "--json", "--no-lock"}});
  if (const auto* failed = std::get_if<Failure>(&text)) {
    if (failed->code == FailureCode::wrong_password) return RepositoryKeys{};
    return *failed;
  }
  const auto keys = nlohmann::json::parse(std::get<std::string>(text), nullptr, false);
  for (const auto& key : keys) {
    const auto id = key.find("id");
    const auto current = key.find("current");
    if (id == key.end() || !id->is_string() || current == key.end() || *current != true) continue;
    return RepositoryKeys{id->get<std::string>(), keys.size()};
  }
  return Failure{FailureCode::internal, "restic has reported no current key"};
}

}  // namespace

// Each round makes one change, and the next one verifies it. A password may have several keys.
Reply perform(const Restic& restic, const SetPassword& request) {
  constexpr int kMaxKeys = 20;  // restic tries no more than these
  Repository before = restic.repository();
  before.password_file = request.old_file;
  const auto opened = Restic::open(before);
  if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
  const Restic& old = std::get<Restic>(opened);
  for (int round = 0; round <= kMaxKeys; ++round) {
    const auto listed = list_keys(restic);
    if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
    const auto& keys = std::get<RepositoryKeys>(listed);
    Reply changed;
    if (keys.current.empty()) {
      if (round != 0) break;
      changed = run_to_done(
          old, {"key", "add", "--new-password-file", restic.repository().password_file});
    } else {
      if (!request.remove_old) return PasswordSet{keys.count - 1};
      const auto outdated = list_keys(old);
      if (const auto* failed = std::get_if<Failure>(&outdated)) return *failed;
      const std::string& id = std::get<RepositoryKeys>(outdated).current;
      if (id.empty() || id == keys.current) return PasswordSet{keys.count - 1};
      changed = run_to_done(restic, {"key", "remove", id});
    }
    if (std::holds_alternative<Failure>(changed)) return changed;
  }
  return Failure{FailureCode::internal, "the change of the repository's keys has had no effect"};
}

Failure before_removal(Failure failure) {
  failure.removed_nothing = true;
  return failure;
}

Reply perform(const Restic& restic, const Initialize&) {
  const Reply opened = run_to_done(restic, {"cat", "config", "--no-lock"});
  const auto* failed = std::get_if<Failure>(&opened);
  if (failed == nullptr) return Initialized{false};
  if (failed->code != FailureCode::repository_missing) return *failed;
  const std::string& location = restic.repository().location;
  if (const auto problem = location.starts_with('/') ? unfit_directory(location) : std::nullopt) {
    return Failure{FailureCode::repository_missing, "no repository was created: " + *problem};
  }
  const Reply created = run_to_done(restic, {"init", "--repository-version=2"});
  return std::holds_alternative<Failure>(created) ? created : Initialized{true};
}

Reply perform(const Restic& restic, const List& request) {
  auto catalog = read_catalog(restic);
  if (const auto* failed = std::get_if<Failure>(&catalog)) return *failed;
  Points reply{std::move(std::get<Catalog>(catalog).points),
               std::get<Catalog>(catalog).unreadable.value_or(Failure{}).message};
  if (const auto& contested = std::get<Catalog>(catalog).contested; !contested.empty()) {
    reply.unreadable = fmt::format("restore point {} exists twice, so one of the two is forged",
                                   contested.begin()->second);
  }
  std::erase_if(reply.points, [&](const Point& point) {
    return !request.vm.empty() && point.vm != request.vm && point.vm_name != request.vm;
  });
  return reply;
}

Reply perform(const Restic& restic, const ReadPoint& request) {
  const auto opened = MountedPoint::open(restic, request.vm, request.point);
  if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
  return std::get<MountedPoint>(opened).content();
}

Reply perform(const Restic& restic, const Delete& request) {
  if (request.point.empty()) return Failure{FailureCode::point_missing, "no point was named"};
  auto outcome = read_catalog(restic);
  if (const auto* failed = std::get_if<Failure>(&outcome)) return before_removal(*failed);
  Catalog& catalog = std::get<Catalog>(outcome);
  catalog.contested.clear();  // all snapshots with that id are removed
  const auto selected = catalog.select(request.vm, request.point);
  if (const auto* failed = std::get_if<Failure>(&selected)) return before_removal(*failed);
  const Point& point = std::get<Point>(selected);
  std::vector<std::string> ids;
  for (const Snapshot& snapshot : catalog.snapshots) {
    if (snapshot.vm == point.vm && snapshot.point == point.id) ids.push_back(snapshot.id);
  }
  if (auto failure = run_on_snapshots(restic, "forget", ids)) return *failure;
  Removed reply{{point.id}};
  for (const Point& other : catalog.points) {
    if (other.vm == point.vm && other.id != point.id) reply.remaining = other;
  }
  return reply;
}

Reply perform(const Restic& restic, const Prune& request) {
  const auto outcome = read_whole_catalog(restic);
  if (const auto* failed = std::get_if<Failure>(&outcome)) return before_removal(*failed);
  const Expiry expiry = plan_expiry(std::get<Catalog>(outcome), request);
  if (auto failure = prune_snapshots(restic, expiry.snapshots)) {
    return expiry.points.empty() ? before_removal(*failure) : *failure;
  }
  Removed reply;
  for (const Point& point : expiry.points) reply.points.push_back(point.id);
  return reply;
}

std::optional<Failure> prune_snapshots(const Restic& restic, const std::vector<std::string>& ids) {
  if (auto failure = run_on_snapshots(restic, "forget", ids)) return failure;
  const Reply pruned = run_to_done(restic, {"prune", "--cleanup-cache"});
  if (const auto* failed = std::get_if<Failure>(&pruned)) return *failed;
  return std::nullopt;
}

Reply perform(const Restic& restic, const Check& request) {
  std::vector<std::string> arguments = {"check"};
  if (request.parts > 0) {
    arguments.push_back(
        fmt::format("--read-data-subset={}/{}", request.part % request.parts + 1, request.parts));
  }
  return run_to_done(restic, std::move(arguments));
}

Reply perform(const Restic& restic, const Copy& request) {
  const auto in_target = [](Failure failure) {
    failure.message = "target of the copy: " + failure.message;
    return failure;
  };
  const auto target = Restic::open(request.to);
  if (const auto* failed = std::get_if<Failure>(&target)) return in_target(*failed);
  const auto copier = Restic::open(request.to, &restic.repository());
  if (const auto* failed = std::get_if<Failure>(&copier)) return *failed;
  const auto source = read_catalog(restic);
  if (const auto* failed = std::get_if<Failure>(&source)) return *failed;
  const auto target_id = read_repository_id(std::get<Restic>(target));
  if (const auto* failed = std::get_if<Failure>(&target_id)) return in_target(*failed);
  Copied reply{.target_id = std::get<std::string>(target_id)};
  PointSet missing = points_to_copy(std::get<Catalog>(source), request, reply);
  const auto subtract_target = [&]() -> std::optional<Failure> {
    const auto catalog = read_catalog(std::get<Restic>(target));
    if (const auto* failed = std::get_if<Failure>(&catalog)) return in_target(*failed);
    for (const Point& point : std::get<Catalog>(catalog).points)
      missing.erase({point.vm, point.id});
    return std::nullopt;
  };
  if (auto failure = subtract_target()) return *failure;
  for (const auto& point : missing) reply.points.push_back(point.second);
  // The readable points are copied in any case, but the copy cannot be called complete.
  const auto& unreadable = std::get<Catalog>(source).unreadable;
  const Reply result = unreadable ? Reply(*unreadable) : Reply(reply);
  if (missing.empty()) return result;

  // A point exists only when the target has both of its snapshots. restic chooses the order within
  // a call, and skips the snapshots that an interrupted copy has left.
  std::vector<std::string> ids;
  std::vector<std::string> last_ids;
  for (const Snapshot& snapshot : std::get<Catalog>(source).snapshots) {
    if (snapshot.sealed && missing.contains({snapshot.vm, snapshot.point})) {
      (request.seals_last && snapshot.is_seal ? last_ids : ids).push_back(snapshot.id);
    }
  }
  Progress progress{0, ids.size() + last_ids.size()};
  const auto count = [&](std::string_view line) {
    if (line.starts_with("snapshot ") && line.find(" saved") != line.npos) ++progress.done;
    if (request.reports_snapshots) send_progress(progress);
  };
  // restic stops at a snapshot whose data is damaged or forged, which must not hold up the others.
  const auto is_damage = [](const std::optional<Failure>& failure) {
    return failure && is_about_content(*failure);
  };
  const auto copy_all = [&](const std::vector<std::string>& batch) {
    const auto failure = run_on_snapshots(std::get<Restic>(copier), "copy", batch, count);
    if (!is_damage(failure)) return failure;
    for (const std::string& id : batch) {
      const auto failed = run_on_snapshots(std::get<Restic>(copier), "copy", {id}, count);
      if (failed && !is_damage(failed)) return failed;
    }
    return failure;
  };
  const auto copy_snapshots = [&] {
    const auto failed = copy_all(ids);
    if (failed && !is_damage(failed)) return failed;
    const auto failed_last = copy_all(last_ids);
    return failed ? failed : failed_last;
  };
  auto failure = copy_snapshots();
  if (failure && failure->code == FailureCode::repository_locked) {
    // The copier has removed only the stale locks of the target.
    failure = restic.remove_stale_locks();
    if (!failure) failure = copy_snapshots();
  }
  if (!failure) failure = subtract_target();
  if (failure) return *failure;
  if (missing.empty()) return result;
  return Failure{
      FailureCode::repository_damaged,
      fmt::format("restic has skipped restore point {} while copying", missing.begin()->second)};
}

Reply perform(const Restic& restic, const Unlock&) {
  if (auto failure = restic.remove_stale_locks()) return *failure;
  return Done{};
}

}  // namespace clusterd::mover
