// The jobs that run on the server of an append-only repository. They assume that a node has all
// secrets of the repository, and has added whatever it likes (docs/design/backups.md).
#include <algorithm>
#include <chrono>
#include <map>
#include <set>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/retention.h"
#include "clusterd/backup/mover/server_directory.h"

namespace clusterd::mover {
namespace {

constexpr std::int64_t kClockToleranceMs = 3'600'000;  // between a node and the server
constexpr std::size_t kMaxEmptyPoints = 20;            // each one takes a run of restic to find

// A node can add millions of files, and the reply has a limited size.
constexpr std::size_t kMaxListedFiles = 10'000;
constexpr std::size_t kMaxListedProblems = 100;

std::vector<ServerFile> unverified_indexes(std::vector<ServerFile> files) {
  std::erase_if(files, [](const ServerFile& file) {
    return file.folder != "index" || file.accepted || file.misplaced;
  });
  return files;
}

// Reads the packs that these index files describe, and marks the files if all of it is true.
// `restic prune` keeps only one copy of a blob and does not read it, so a false entry for a real
// blob could make it remove the real one.
std::optional<Failure> verify_indexes(const Restic& restic, const ServerDirectory& directory,
                                      const std::vector<ServerFile>& indexes) {
  if (indexes.empty()) return std::nullopt;
  const auto location = directory.view_with(indexes);
  if (const auto* failed = std::get_if<Failure>(&location)) return *failed;
  Repository view = restic.repository();
  view.location = std::get<std::string>(location);
  const auto opened = Restic::open(view);
  if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
  const auto failure_of = [&](const char* command, const char* argument) {
    const auto ended =
        std::get<Restic>(opened).run({.arguments = {command, argument, "--no-lock", "--no-cache"},
                                      .on_line = [](std::string_view) {},
                                      .may_retry = false});
    const auto* failed = std::get_if<Failure>(&ended);
    return failed != nullptr ? std::optional(*failed) : std::nullopt;
  };
  if (const auto failure = failure_of("check", "--read-data")) {
    // restic quotes what it cannot decode, so a node can choose the words of the message.
    if (is_about_content(*failure) || !failure_of("list", "blobs") || failure_of("cat", "config")) {
      return failure;
    }
    return Failure{FailureCode::repository_damaged, "an index file cannot be decoded"};
  }
  if (auto failure = directory.check_server_stopped()) return failure;
  for (const ServerFile& index : indexes) {
    if (auto failure = directory.accept(index.path)) return failure;
  }
  return std::nullopt;
}

class ServerPruner {
 public:
  ServerPruner(const Restic& restic, const ServerDirectory& directory, const ServerPrune& request)
      : restic_(restic), directory_(directory), request_(request) {}

  Reply run() {
    send_progress({0, ServerPrune::kSteps});
    auto listed = directory_.list();
    if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
    files_ = std::move(std::get<0>(listed));
    // These come first, because they can keep restic from opening the repository.
    examine_files();
    if (is_stopped()) return reply_;
    if (auto failure = read_snapshots()) return *failure;
    examine_duplicates();
    if (auto failure = examine_points()) return *failure;
    if (auto failure = examine_indexes()) return *failure;
    if (is_stopped()) return reply_;

    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const Expiry expiry =
        plan_server_expiry(catalog_, request_.keep, std::chrono::floor<Duration>(now).count());
    if (auto failure = request_.dry_run ? std::nullopt : remove(expiry)) return *failure;
    return ServerPruned{expiry.points, {}};
  }

 private:
  bool is_stopped() const {
    return std::ranges::any_of(reply_.suspicions, [&](const Suspicion& suspicion) {
      return !request_.accept || suspicion.kind <= Suspicion::Kind::false_index;
    });
  }

  void suspect(Suspicion::Kind kind, const ServerFile& file, const std::string& detail = "") {
    reply_.suspicions.push_back({kind, file.path, file.arrived_ms, detail});
  }

  void examine_files() {
    std::size_t misplaced = 0;
    bool has_key = false;
    for (const ServerFile& file : files_) {
      if (file.misplaced) {
        if (++misplaced <= kMaxListedProblems) suspect(Suspicion::Kind::misplaced, file);
      } else if (file.folder == "keys" && std::exchange(has_key, true) && !file.accepted) {
        suspect(Suspicion::Kind::added_key, file);
      } else if (file.folder == "snapshots") {
        snapshot_files_[file.path.substr(file.folder.size() + 1)] = file;
      }
    }
  }

  std::optional<Failure> read_snapshots() {
    auto outcome = read_whole_catalog(restic_);
    if (const auto* failed = std::get_if<Failure>(&outcome)) return *failed;
    catalog_ = std::move(std::get<Catalog>(outcome));
    for (Snapshot& snapshot : catalog_.snapshots) {
      const auto file = snapshot_files_.find(snapshot.id);
      if (file == snapshot_files_.end()) {
        return Failure{FailureCode::repository_locked,
                       "a node has just added a snapshot; try again"};
      }
      snapshot.arrived_ms = file->second.arrived_ms;
    }
    std::ranges::stable_sort(catalog_.snapshots, {}, &Snapshot::arrived_ms);
    return std::nullopt;
  }

  void examine_duplicates() {
    std::set<std::pair<PointKey, bool>> seen;
    for (const Snapshot& snapshot : catalog_.snapshots) {
      if (!snapshot.sealed) continue;
      const PointKey key{snapshot.vm, snapshot.point};
      if (!seen.emplace(key, snapshot.is_seal).second) {
        suspect(Suspicion::Kind::duplicated, snapshot_files_.at(snapshot.id), snapshot.point);
      } else if (snapshot.is_seal) {
        seals_[key] = snapshot;
      }
    }
  }

  // A careful forger passes these checks. Retention does not depend on them.
  std::optional<Failure> examine_points() {
    std::map<std::string, std::vector<Point>> by_vm;
    std::map<std::string, std::int64_t> latest;  // by VM, of the points so far
    for (const Point& point : points_by_arrival(catalog_)) {
      if (catalog_.contested.contains({point.vm, point.id})) continue;
      const Snapshot& seal = seals_.at({point.vm, point.id});
      const ServerFile& file = snapshot_files_.at(seal.id);
      const std::int64_t before = latest[point.vm];
      latest[point.vm] = std::max(before, std::min(point.time_ms, point.arrived_ms));
      if (file.accepted) continue;
      if (point.time_ms > point.arrived_ms + kClockToleranceMs) {
        suspect(Suspicion::Kind::postdated, file, point.id);
      } else if (!seal.copied && point.time_ms < before - kClockToleranceMs) {
        suspect(Suspicion::Kind::backdated, file, point.id);
      } else {
        by_vm[point.vm].push_back(point);
      }
    }
    std::size_t empty = 0;
    for (const auto& [vm, points] : by_vm) {
      for (auto point = points.rbegin(); point != points.rend() && empty < kMaxEmptyPoints;
           ++point) {
        const auto manifest = read_manifest(restic_, *point);
        const auto* failed = std::get_if<Failure>(&manifest);
        if (failed == nullptr) break;
        if (!is_about_content(*failed)) return *failed;
        suspect(Suspicion::Kind::empty, snapshot_files_.at(seals_.at({vm, point->id}).id),
                point->id);
        ++empty;
      }
    }
    return std::nullopt;
  }

  std::optional<Failure> examine_indexes() {
    if (request_.dry_run) return std::nullopt;
    send_progress({1, ServerPrune::kSteps});
    const std::vector<ServerFile> indexes = unverified_indexes(files_);
    const auto failure = verify_indexes(restic_, directory_, indexes);
    if (!failure || !is_about_content(*failure)) return failure;
    suspect(Suspicion::Kind::false_index, indexes.front(), failure->message);
    return std::nullopt;
  }

  std::optional<Failure> remove(const Expiry& expiry) {
    send_progress({2, ServerPrune::kSteps});
    for (const Suspicion& accepted : reply_.suspicions) {
      if (auto failure = directory_.accept(accepted.file)) return failure;
    }
    if (auto failure = directory_.check_server_stopped()) return failure;
    const auto pruned = prune_snapshots(restic_, expiry.snapshots);
    const auto owned = directory_.restore_ownership();
    if (pruned || owned) return pruned ? pruned : owned;
    // restic has written the new index files from verified ones.
    const auto listed = directory_.list();
    if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
    if (auto failure = directory_.check_server_stopped()) return failure;
    for (const ServerFile& index : unverified_indexes(std::get<0>(listed))) {
      if (auto failure = directory_.accept(index.path)) return failure;
    }
    return std::nullopt;
  }

  const Restic& restic_;
  const ServerDirectory& directory_;
  const ServerPrune& request_;
  std::vector<ServerFile> files_;
  std::map<std::string, ServerFile> snapshot_files_;  // by id
  Catalog catalog_;
  std::map<PointKey, Snapshot> seals_;  // the first of each point
  ServerPruned reply_;
};

// Continues after every failure that concerns one file, and lists that file in its reply.
class Quarantiner {
 public:
  Quarantiner(const Restic& restic, const ServerDirectory& directory)
      : restic_(restic), directory_(directory) {}

  Quarantined run(const std::vector<ServerFile>& files, std::int64_t since_ms) {
    std::vector<ServerFile> recent_indexes;
    bool has_key = false;
    for (const ServerFile& file : files) {
      // Without its first key, the repository could not be opened.
      if (file.folder == "keys" && !file.misplaced && !std::exchange(has_key, true)) continue;
      if (!file.misplaced && file.arrived_ms < since_ms) continue;
      if (file.misplaced || file.folder != "index") {
        move_aside(file.path);
      } else if (!file.accepted) {
        recent_indexes.push_back(file);
      }
    }
    // A repository that does not open proves nothing about its index.
    const auto opened = restic_.run({.arguments = {"cat", "config", "--no-lock"}});
    if (const auto* failed = std::get_if<Failure>(&opened)) {
      note_problem("index", *failed);
    } else {
      move_false_indexes(recent_indexes);
    }
    return reply_;
  }

 private:
  void note_problem(const std::string& path, const Failure& failure) {
    if (++reply_.unhandled <= kMaxListedProblems) reply_.problems[path] = failure.message;
  }

  void move_aside(const std::string& path) {
    if (const auto failure = directory_.move_aside(path, reply_.directory)) {
      note_problem(path, *failure);
    } else if (++reply_.moved <= kMaxListedFiles) {
      reply_.files.push_back(path);
    }
  }

  // The true ones stay, because the points that have arrived earlier may need them.
  void move_false_indexes(const std::vector<ServerFile>& indexes) {
    if (!verify_indexes(restic_, directory_, indexes)) return;
    for (const ServerFile& index : indexes) {
      const auto failure = verify_indexes(restic_, directory_, {index});
      if (!failure) continue;
      is_about_content(*failure) ? move_aside(index.path) : note_problem(index.path, *failure);
    }
  }

  const Restic& restic_;
  const ServerDirectory& directory_;
  Quarantined reply_;
};

}  // namespace

Reply perform(const Restic& restic, const ServerPrune& request) {
  const auto opened = ServerDirectory::open(restic.repository().location);
  if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
  const auto& directory = std::get<ServerDirectory>(opened);
  if (auto failure = request.dry_run ? std::nullopt : directory.check_server_stopped())
    return *failure;
  return ServerPruner(restic, directory, request).run();
}

Reply perform(const Restic& restic, const Quarantine& request) {
  const auto opened = ServerDirectory::open(restic.repository().location);
  if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
  const auto& directory = std::get<ServerDirectory>(opened);
  if (auto failure = directory.check_server_stopped()) return *failure;
  auto listed = directory.list();
  if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
  return Quarantiner(restic, directory).run(std::get<0>(listed), request.since_ms);
}

}  // namespace clusterd::mover
