#include "clusterd/backup/mover/catalog.h"

#include <fmt/chrono.h>
#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/base/uuid.h"

namespace clusterd::mover {
namespace {

constexpr const char* kDataTag = "clusterd-data";
constexpr const char* kSealTag = "clusterd-seal";
constexpr std::size_t kMaxLabel = 256;
constexpr std::size_t kMaxListedDisks = 1024;  // as many as a manifest may have

// restic splits tags at commas and trims spaces, so these are written as in a URL.
std::string tag_argument(std::string_view key, std::string_view value) {
  std::string argument = fmt::format("--tag={}=", key);
  for (const char c : value) {
    const auto byte = static_cast<unsigned char>(c);
    const bool is_plain = byte > ' ' && byte < 127 && c != ',' && c != '%';
    argument += is_plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return argument;
}

struct ListedSnapshot {
  std::string id;
  std::string original;  // its id in the repository in which it was made
  std::string host;
  std::map<std::string, std::string> tags;

  std::string text(const std::string& key) const {
    const auto found = tags.find(key);
    const std::string_view escaped = found == tags.end() ? std::string_view() : found->second;
    std::string value;
    for (std::size_t i = 0; i < escaped.size(); ++i) {
      auto byte = static_cast<unsigned char>(escaped[i]);
      if (byte == '%' && i + 2 < escaped.size()) {
        std::from_chars(escaped.data() + i + 1, escaped.data() + i + 3, byte, 16);
        i += 2;
      }
      value += static_cast<char>(byte);
    }
    return sanitize_line(value, kMaxLabel);
  }

  std::uint64_t number(const std::string& key) const {
    const std::string digits = text(key);
    std::uint64_t value = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), value);
    return std::min<std::uint64_t>(value, INT64_MAX);
  }

  // Each disk has the tag STATE.TARGET=ID, and a stored one also has size.TARGET=BYTES.
  PointDisks disks() const {
    using enum PointDiskState;
    PointDisks found;
    for (const PointDiskState state : {stored, excluded, missing}) {
      const std::string prefix = fmt::format("{}.", yaml_value(state));
      for (const auto& [key, value] : tags) {
        if (!key.starts_with(prefix) || found.size() == kMaxListedDisks) continue;
        const std::string target = key.substr(prefix.size());
        if (!is_safe_name(target)) continue;
        found.push_back({parse_disk_id(value).value_or(DiskId()), target,
                         state == stored ? number("size." + target) : 0, state});
      }
    }
    return found;
  }
};

// Returns our snapshots. Throws if the text is not a list of snapshots.
std::vector<ListedSnapshot> listed_snapshots(std::string_view text) {
  std::vector<ListedSnapshot> snapshots;
  for (const nlohmann::json& entry : nlohmann::json::parse(text)) {
    ListedSnapshot snapshot{entry.at("id").get<std::string>(), "", entry.value("hostname", ""), {}};
    snapshot.original = entry.value("original", snapshot.id);
    for (const std::string& tag : entry.value("tags", std::vector<std::string>{})) {
      const std::size_t equals = tag.find('=');
      snapshot.tags[tag.substr(0, equals)] = equals == tag.npos ? "" : tag.substr(equals + 1);
    }
    if (snapshot.tags.contains(kDataTag) != snapshot.tags.contains(kSealTag) &&
        is_safe_name(snapshot.id) && is_safe_name(snapshot.text("point")) &&
        Uuid::parse(snapshot.host)) {
      snapshots.push_back(std::move(snapshot));
    }
  }
  return snapshots;
}

std::vector<std::string> common_labels(const Point& point, const char* kind) {
  return {"--host=" + point.vm,
          fmt::format("--time={:%Y-%m-%d %H:%M:%S}", fmt::gmtime(point.time_ms / 1000)),
          fmt::format("--tag={}", kind),
          tag_argument("point", point.id),
          tag_argument("vm", point.vm_name),
          tag_argument("cluster", point.cluster)};
}

}  // namespace

std::int64_t order_of(const Point& point) {
  return point.order != 0 ? point.order : point.time_ms;
}

std::vector<std::string> data_labels(const Point& point) {
  return common_labels(point, kDataTag);
}

std::vector<std::string> seal_labels(const Point& point) {
  std::vector<std::string> labels = common_labels(point, kSealTag);
  labels.insert(labels.end(),
                {tag_argument("data", point.snapshot), tag_argument("name", point.name),
                 tag_argument("consistency", point.consistency),
                 tag_argument("time", std::to_string(point.time_ms)),
                 tag_argument("order", std::to_string(point.order)),
                 tag_argument("size", std::to_string(point.size)),
                 tag_argument("read", std::to_string(point.bytes_read)),
                 tag_argument("added", std::to_string(point.bytes_added))});
  if (point.extra) labels.push_back(tag_argument("extra", "1"));
  for (const PointDisk& disk : point.disks) {
    labels.push_back(tag_argument(fmt::format("{}.{}", yaml_value(disk.state), disk.target),
                                  to_string(disk.id)));
    if (disk.state != PointDiskState::stored) continue;
    labels.push_back(tag_argument("size." + disk.target, std::to_string(disk.size)));
  }
  return labels;
}

Outcome<Catalog> parse_catalog(std::string_view text) {
  std::vector<ListedSnapshot> listed;
  try {
    listed = listed_snapshots(text);
  } catch (const nlohmann::json::exception& error) {
    return Failure{FailureCode::internal,
                   "invalid list of snapshots from restic: " + sanitize_line(error.what(), 200)};
  }
  std::multimap<PointKey, std::size_t> data;
  Catalog catalog;
  for (const ListedSnapshot& snapshot : listed) {
    const Snapshot& entry = catalog.snapshots.emplace_back(
        Snapshot{snapshot.id, snapshot.host, snapshot.text("point"), snapshot.text("cluster"),
                 snapshot.tags.contains(kSealTag), false, snapshot.original != snapshot.id});
    if (!entry.is_seal) data.emplace(PointKey{entry.vm, entry.point}, catalog.snapshots.size() - 1);
  }
  std::map<PointKey, Point> points;
  for (std::size_t i = 0; i < listed.size(); ++i) {
    const ListedSnapshot& seal = listed[i];
    const std::string named = seal.text("data");
    if (!catalog.snapshots[i].is_seal || named.size() < kShortSnapshotId) continue;
    const PointKey key{seal.host, seal.text("point")};
    for (auto [at, end] = data.equal_range(key); at != end; ++at) {
      // `restic copy` gives a snapshot a new id, and records the first one as `original`.
      if (!listed[at->second].original.starts_with(named)) continue;
      catalog.snapshots[i].sealed = catalog.snapshots[at->second].sealed = true;
      if (points.contains(key)) catalog.contested.insert(key);
      points[key] = {.id = key.second,
                     .vm = key.first,
                     .vm_name = seal.text("vm"),
                     .name = seal.text("name"),
                     .time_ms = static_cast<std::int64_t>(seal.number("time")),
                     .consistency = seal.text("consistency"),
                     .size = seal.number("size"),
                     .bytes_read = seal.number("read"),
                     .bytes_added = seal.number("added"),
                     .snapshot = listed[at->second].id,
                     .order = static_cast<std::int64_t>(seal.number("order")),
                     .cluster = seal.text("cluster"),
                     .extra = seal.number("extra") != 0,
                     .disks = seal.disks()};
    }
  }
  for (auto& entry : points) catalog.points.push_back(std::move(entry.second));
  std::ranges::stable_sort(catalog.points, {}, order_of);
  return catalog;
}

Outcome<Point> Catalog::select(std::string_view vm, std::string_view selector) const {
  Outcome<Point> selected = select_point(points, vm, selector);
  const auto* point = std::get_if<Point>(&selected);
  if (point != nullptr && contested.contains({point->vm, point->id})) {
    return Failure{FailureCode::repository_damaged,
                   fmt::format("restore point {} exists twice, so one of the two is forged; run "
                               "\"clusterctl backup-server quarantine\" on the repository's host",
                               point->id)};
  }
  if (!unreadable || (point != nullptr && point->id == selector)) return selected;
  return Failure{unreadable->code,
                 "a snapshot is unreadable, so only the id of a listed point selects it: " +
                     unreadable->message};
}

Outcome<Catalog> read_catalog(const Restic& restic) {
  std::string warnings;
  const auto text =
      restic.run({.arguments = {"snapshots", "--json", "--no-lock"}, .warnings = &warnings});
  if (const auto* failed = std::get_if<Failure>(&text)) return *failed;
  auto outcome = parse_catalog(std::get<std::string>(text));
  // restic exits with 0 after it has skipped a snapshot, and even after it could list none.
  const bool skipped = warnings.find("could not load snapshot") != std::string::npos ||
                       warnings.find("Ignoring") != std::string::npos;
  if (auto* catalog = std::get_if<Catalog>(&outcome); catalog != nullptr && skipped) {
    catalog->unreadable = restic.failure_from(warnings);
    if (catalog->points.empty()) return *catalog->unreadable;
  }
  return outcome;
}

Outcome<Catalog> read_whole_catalog(const Restic& restic) {
  auto outcome = read_catalog(restic);
  const auto* catalog = std::get_if<Catalog>(&outcome);
  if (catalog != nullptr && catalog->unreadable) return *catalog->unreadable;
  return outcome;
}

Outcome<Manifest> parse_manifest(std::string_view text, const Point& point) {
  auto manifest = decode_manifest(text);
  if (manifest && manifest.value().point == point.id && manifest.value().vm == point.vm) {
    return std::move(manifest).value();
  }
  return Failure{
      FailureCode::repository_damaged,
      fmt::format("restore point {}: {}", point.id,
                  manifest ? "its manifest belongs to another point" : manifest.error().message)};
}

Outcome<Manifest> read_manifest(const Restic& restic, const Point& point) {
  const auto text =
      restic.run({{"dump", "--no-lock", point.snapshot, fmt::format("/{}", kManifestFile)}});
  if (const auto* failed = std::get_if<Failure>(&text)) return *failed;
  return parse_manifest(std::get<std::string>(text), point);
}

}  // namespace clusterd::mover
