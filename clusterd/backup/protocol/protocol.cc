// The JSON form of the mover's messages and of the manifest. A missing member keeps its default.
#include "clusterd/backup/protocol/protocol.h"

#include <fmt/core.h>

#include <charconv>
#include <nlohmann/json.hpp>
#include <set>
#include <stdexcept>

#include "clusterd/base/text.h"

// The JSON library finds these functions only in the namespace of their type.
namespace clusterd {
void to_json(nlohmann::json& json, const Retention& keep) {
  json = {{"last", keep.last},
          {"hourly", keep.hourly},
          {"daily", keep.daily},
          {"weekly", keep.weekly},
          {"monthly", keep.monthly},
          {"yearly", keep.yearly},
          {"min_age_ms", keep.min_age.count()}};
}

void from_json(const nlohmann::json& json, Retention& keep) {
  keep = {json.value("last", 0U),
          json.value("hourly", 0U),
          json.value("daily", 0U),
          json.value("weekly", 0U),
          json.value("monthly", 0U),
          json.value("yearly", 0U),
          Duration(json.value("min_age_ms", std::int64_t{0}))};
}

NLOHMANN_JSON_SERIALIZE_ENUM(PointDiskState, {{PointDiskState::missing, "missing"},
                                              {PointDiskState::stored, "stored"},
                                              {PointDiskState::excluded, "excluded"}})

void to_json(nlohmann::json& json, const PointDisk& disk) {
  json = {{"id", to_string(disk.id)},
          {"target", disk.target},
          {"size", disk.size},
          {"state", disk.state}};
}

void from_json(const nlohmann::json& json, PointDisk& disk) {
  disk = {parse_disk_id(json.value("id", "")).value_or(DiskId()), json.value("target", ""),
          json.value("size", std::uint64_t{0}), json.value("state", PointDiskState::stored)};
}

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(DiskDifference, disk, offset, bytes)
namespace block {
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(SourceDisk, target, export_name, sockets, bitmaps)
}  // namespace block
}  // namespace clusterd

namespace clusterd::mover {
namespace {

using Json = nlohmann::json;
using FileMap = std::map<std::string, std::string>;

constexpr int kManifestFormat = 1;
constexpr std::size_t kMaxManifestDisks = 1024;
constexpr std::size_t kDigestDigits = 16;

std::string one_line(const Json& json) {
  return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

// JSON strings cannot hold arbitrary bytes, so files are written in hexadecimal.
Json files_to_json(const FileMap& files) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  Json json = Json::object();
  for (const auto& [name, bytes] : files) {
    std::string hex;
    hex.reserve(2 * bytes.size());
    for (const char byte : bytes) {
      hex += kDigits[static_cast<unsigned char>(byte) / 16];
      hex += kDigits[static_cast<unsigned char>(byte) % 16];
    }
    json[name] = std::move(hex);
  }
  return json;
}

FileMap files_from_json(const Json& json) {
  FileMap files = json.value("files", FileMap{});
  for (auto& [name, text] : files) {
    if (!is_safe_name(name) || text.size() % 2 != 0) throw std::invalid_argument("invalid file");
    std::string bytes;
    for (const char* at = text.data(); at != text.data() + text.size(); at += 2) {
      unsigned char byte = 0;
      if (std::from_chars(at, at + 2, byte, 16).ptr != at + 2) {
        throw std::invalid_argument("a file is not in hexadecimal");
      }
      bytes += static_cast<char>(byte);
    }
    text = std::move(bytes);
  }
  return files;
}

std::optional<DiskDifference> difference_from_json(const Json& json) {
  if (!json.contains("difference")) return std::nullopt;
  return json.at("difference").get<DiskDifference>();
}

template <class... Ts>
Json variant_to_json(const std::variant<Ts...>& value) {
  return std::visit(
      [](const auto& alternative) {
        Json json = alternative;
        json["kind"] = alternative.kKind;
        return json;
      },
      value);
}

template <class... Ts>
void variant_from_json(const Json& json, std::variant<Ts...>& value) {
  const auto kind = json.at("kind").get<std::string>();
  if (!((kind == Ts::kKind && (value = json.get<Ts>(), true)) || ...)) {
    throw std::invalid_argument("unknown kind " + kind);
  }
}

// Calls `convert` with the parsed text, and turns every exception into an error.
template <class T, class Convert>
Result<T> decode_json(std::string_view text, const char* what, Convert convert) {
  try {
    return convert(Json::parse(text));
  } catch (const Json::parse_error& error) {
    // The library's message quotes the input, which may be secret.
    return Error{fmt::format("invalid {}: syntax error at byte {}", what, error.byte)};
  } catch (const std::exception& error) {
    return Error{fmt::format("invalid {}: {}", what, sanitize_line(error.what(), 200))};
  }
}

}  // namespace

#define CLUSTERD_JSON_TO(member) json[#member] = value.member;
#define CLUSTERD_JSON_FROM(member) \
  if (json.contains(#member)) json.at(#member).get_to(value.member);
#define CLUSTERD_JSON(Type, ...)                                               \
  void to_json(Json& json, const Type& value) {                                \
    NLOHMANN_JSON_EXPAND(NLOHMANN_JSON_PASTE(CLUSTERD_JSON_TO, __VA_ARGS__))   \
  }                                                                            \
  void from_json(const Json& json, Type& value) {                              \
    NLOHMANN_JSON_EXPAND(NLOHMANN_JSON_PASTE(CLUSTERD_JSON_FROM, __VA_ARGS__)) \
  }
#define CLUSTERD_JSON_EMPTY(Type)         \
  void to_json(Json& json, const Type&) { \
    json = Json::object();                \
  }                                       \
  void from_json(const Json&, Type&) {}

// An unknown name becomes the first enumerator.
NLOHMANN_JSON_SERIALIZE_ENUM(FailureCode,
                             {{FailureCode::internal, "internal"},
                              {FailureCode::cancelled, "cancelled"},
                              {FailureCode::died, "died"},
                              {FailureCode::secret_unreadable, "secret_unreadable"},
                              {FailureCode::wrong_password, "wrong_password"},
                              {FailureCode::repository_missing, "repository_missing"},
                              {FailureCode::repository_unreachable, "repository_unreachable"},
                              {FailureCode::repository_stalled, "repository_stalled"},
                              {FailureCode::repository_full, "repository_full"},
                              {FailureCode::repository_locked, "repository_locked"},
                              {FailureCode::repository_damaged, "repository_damaged"},
                              {FailureCode::point_missing, "point_missing"},
                              {FailureCode::source_failed, "source_failed"},
                              {FailureCode::target_failed, "target_failed"}})
NLOHMANN_JSON_SERIALIZE_ENUM(FullRead, {{FullRead::no_bitmap, "no_bitmap"},
                                        {FullRead::no_parent, "no_parent"},
                                        {FullRead::resized, "resized"}})

NLOHMANN_JSON_SERIALIZE_ENUM(Suspicion::Kind, {{Suspicion::Kind::duplicated, "duplicated"},
                                               {Suspicion::Kind::misplaced, "misplaced"},
                                               {Suspicion::Kind::false_index, "false_index"},
                                               {Suspicion::Kind::postdated, "postdated"},
                                               {Suspicion::Kind::backdated, "backdated"},
                                               {Suspicion::Kind::empty, "empty"},
                                               {Suspicion::Kind::added_key, "added_key"}})

// The stamps are written as runs: pairs of a count and a stamp. The digests of the segments that
// have a file form one string of hexadecimal digits.
void to_json(Json& json, const ManifestDisk& disk) {
  std::vector<std::pair<std::uint64_t, Stamp>> runs;
  for (const Stamp stamp : disk.stamps) {
    if (runs.empty() || runs.back().second != stamp) runs.emplace_back(0, stamp);
    ++runs.back().first;
  }
  std::string digests;
  for (std::size_t index = 0; index < disk.digests.size(); ++index) {
    if (disk.stamps.at(index) == kZeroSegment) continue;
    digests += fmt::format("{:0{}x}", disk.digests[index].value, kDigestDigits);
  }
  json = {{"target", disk.target},
          {"size", disk.size},
          {"segment_size", disk.segment_size},
          {"stamps", runs},
          {"digests", digests}};
}

void from_json(const Json& json, ManifestDisk& disk) {
  json.at("target").get_to(disk.target);
  json.at("size").get_to(disk.size);
  json.at("segment_size").get_to(disk.segment_size);
  if (!is_safe_name(disk.target) || disk.segment_size != segment_size_for(disk.size)) {
    throw std::invalid_argument("a disk has an invalid target or segment size");
  }
  const std::uint64_t count = segment_count(disk.size, disk.segment_size);
  for (const Json& run : json.at("stamps")) {
    const auto length = run.at(0).get<std::uint64_t>();
    if (length > count - disk.stamps.size()) throw std::invalid_argument("too many stamps");
    disk.stamps.insert(disk.stamps.end(), length, run.at(1).get<Stamp>());
  }
  if (disk.stamps.size() != count) throw std::invalid_argument("too few stamps");
  std::string_view digits = json.at("digests").get_ref<const std::string&>();
  disk.digests.resize(count);
  for (std::size_t index = 0; index < count; ++index) {
    if (disk.stamps[index] == kZeroSegment) continue;
    if (digits.size() < kDigestDigits) throw std::invalid_argument("too few digests");
    const char* end = digits.data() + kDigestDigits;
    if (std::from_chars(digits.data(), end, disk.digests[index].value, 16).ptr != end) {
      throw std::invalid_argument("a digest is not in hexadecimal");
    }
    digits.remove_prefix(kDigestDigits);
  }
  if (!digits.empty()) throw std::invalid_argument("too many digests");
}

void to_json(Json& json, const Manifest& manifest) {
  json = {{"format", kManifestFormat}, {"point", manifest.point},
          {"vm", manifest.vm},         {"vm_name", manifest.vm_name},
          {"disks", manifest.disks},   {"files", files_to_json(manifest.files)}};
  json["time"] = manifest.time.ms;
  if (manifest.difference) json["difference"] = *manifest.difference;
}

void from_json(const Json& json, Manifest& manifest) {
  if (json.at("format").get<int>() != kManifestFormat) {
    throw std::invalid_argument("a later version of clusterd has written it");
  }
  if (json.at("disks").size() > kMaxManifestDisks) throw std::invalid_argument("too many disks");
  json.at("point").get_to(manifest.point);
  json.at("vm").get_to(manifest.vm);
  json.at("vm_name").get_to(manifest.vm_name);
  json.at("disks").get_to(manifest.disks);
  manifest.files = files_from_json(json);
  json.at("time").get_to(manifest.time.ms);
  manifest.difference = difference_from_json(json);
  std::set<std::string> targets;
  for (const ManifestDisk& disk : manifest.disks) {
    if (!targets.insert(disk.target).second) throw std::invalid_argument("a target is repeated");
  }
}

CLUSTERD_JSON(Repository, location, password_file, secret_files, options, ca_file, bandwidth,
              stall_timeout_ms, off_hosts, cache_dir)
CLUSTERD_JSON(Failure, code, message, removed_nothing)
CLUSTERD_JSON(Point, id, vm, vm_name, name, time_ms, consistency, size, bytes_read, bytes_added,
              snapshot, order, cluster, arrived_ms, extra, disks)
CLUSTERD_JSON_EMPTY(Done)
CLUSTERD_JSON_EMPTY(Initialize)
CLUSTERD_JSON(Initialized, created)
CLUSTERD_JSON(SetPassword, old_file, remove_old)
CLUSTERD_JSON(PasswordSet, other_keys)
CLUSTERD_JSON(Seal, point, stamp, has_bitmaps)
CLUSTERD_JSON(List, vm)
CLUSTERD_JSON(Points, points, unreadable)
CLUSTERD_JSON(ReadPoint, vm, point)
CLUSTERD_JSON(PointContent, point, manifest)
CLUSTERD_JSON(Delete, vm, point)
CLUSTERD_JSON(Removed, points, remaining)
CLUSTERD_JSON(Prune, keep, now_ms, utc_offsets, kept_points, cluster)
CLUSTERD_JSON(Check, part, parts)
CLUSTERD_JSON(Copy, to, vms, target_id, until_ms, newest, seals_last, reports_snapshots)
CLUSTERD_JSON(Copied, points, target_id, until_ms)
CLUSTERD_JSON_EMPTY(Unlock)
CLUSTERD_JSON_EMPTY(CountBlobs)
CLUSTERD_JSON(BlobCount, blobs)
CLUSTERD_JSON(CheckAccess, known_inputs)
CLUSTERD_JSON(AccessChecked, inputs, wrong_password, free_bytes, total_bytes, file_systems)
CLUSTERD_JSON_EMPTY(ProbeAppendOnly)
CLUSTERD_JSON(Probed, allowed)
CLUSTERD_JSON(Suspicion, kind, file, arrived_ms, detail)
CLUSTERD_JSON(ServerPrune, keep, accept, dry_run)
CLUSTERD_JSON(ServerPruned, points, suspicions)
CLUSTERD_JSON(Quarantine, since_ms)
CLUSTERD_JSON(Quarantined, files, directory, moved, problems, unhandled)
CLUSTERD_JSON(Serve, vm, point, directory, owner, lease_file, exclusive)
CLUSTERD_JSON(ReadChanges, disks)
CLUSTERD_JSON(Changes, disks)
CLUSTERD_JSON(TargetDisk, target, sockets, compare, changes)
CLUSTERD_JSON(Restore, vm, point, disks, snapshot)
CLUSTERD_JSON(Verify, vm, point, targets, snapshot)
CLUSTERD_JSON(Verified, allocated)
CLUSTERD_JSON(ReadData, vm, point, limit_ms, start)
CLUSTERD_JSON(DataRead, point, bytes, total)
CLUSTERD_JSON(Restored, bytes_read, bytes_written)

void to_json(Json& json, const BackedUp& value) {
  NLOHMANN_JSON_EXPAND(NLOHMANN_JSON_PASTE(CLUSTERD_JSON_TO, point, parent, full_reads,
                                           bytes_compared, stamp, new_bytes, data_bytes))
  if (value.difference) json["difference"] = *value.difference;
}

void from_json(const Json& json, BackedUp& value) {
  NLOHMANN_JSON_EXPAND(NLOHMANN_JSON_PASTE(CLUSTERD_JSON_FROM, point, parent, full_reads,
                                           bytes_compared, stamp, new_bytes, data_bytes))
  value.difference = difference_from_json(json);
}

void to_json(Json& json, const Backup& backup) {
  json = {{"point", backup.point},
          {"disks", backup.disks},
          {"files", files_to_json(backup.files)},
          {"seal", backup.seal},
          {"rotation_ms", backup.comparison.rotation.count()},
          {"previous_ms", backup.comparison.previous.ms},
          {"previous_parent", backup.comparison.previous_parent}};
}

void from_json(const Json& json, Backup& backup) {
  json.at("point").get_to(backup.point);
  json.at("disks").get_to(backup.disks);
  backup.files = files_from_json(json);
  backup.seal = json.value("seal", true);
  backup.comparison = {Duration(json.value("rotation_ms", std::int64_t{0})),
                       ClusterTime{json.value("previous_ms", std::int64_t{0})},
                       json.value("previous_parent", "")};
}

std::string encode_manifest(const Manifest& manifest) {
  return one_line(manifest);
}

Result<Manifest> decode_manifest(std::string_view text) {
  return decode_json<Manifest>(text, "manifest",
                               [](const Json& json) { return json.get<Manifest>(); });
}

std::string encode_request(const Request& request) {
  Json json = variant_to_json(request.action);
  json["repository"] = request.repository;
  return one_line(json);
}

Result<Request> decode_request(std::string_view text) {
  return decode_json<Request>(text, "request", [](const Json& json) {
    Request request{json.at("repository").get<Repository>(), {}};
    variant_from_json(json, request.action);
    return request;
  });
}

std::string encode_reply(const Reply& reply) {
  return one_line(variant_to_json(reply));
}

Result<Reply> decode_reply(std::string_view line) {
  return decode_json<Reply>(line, "reply", [](const Json& json) {
    Reply reply;
    variant_from_json(json, reply);
    return reply;
  });
}

}  // namespace clusterd::mover
