#include <fmt/core.h>

#include <algorithm>
#include <limits>
#include <map>
#include <string_view>
#include <utility>

#include "clusterd/model/api/free_space.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxUnusedVolumes = 50;
constexpr std::size_t kMaxPoolProblems = 4;  // the nodes of one storage usually have the same one

Tone pool_space_tone(const PoolReport& pool) {
  if (!pool.size || !pool.free || !is_space_low(*pool.free, *pool.size)) return Tone::ok;
  // The nodes report the free space in steps of 1 %, so less than that may be nothing.
  return *pool.free < *pool.size / 100 ? Tone::bad : Tone::warn;
}

Tone pool_access_tone(const PoolReport& pool, bool synced) {
  const bool unreached = pool.reached_by.empty();
  if (!pool.problems.empty()) return unreached ? Tone::bad : Tone::warn;
  return !synced || unreached || !pool.unchecked.empty() ? Tone::off : Tone::ok;
}

Tone pool_tone(const PoolReport& pool, bool synced) {
  return std::min(pool_space_tone(pool), pool_access_tone(pool, synced));
}

std::string pool_kind_text(const std::string& kind) {
  if (kind == "directory") return "Directory";
  if (kind == "rbd") return "Ceph pool";
  if (kind == "lvm") return "LVM volume group";
  if (kind == "luns") return "LUNs";
  return kind == "mirrors" ? "Mirrors" : kind;
}

Json pool_view(const PoolReport& pool, std::size_t volumes, bool synced) {
  const std::size_t shown = std::min(pool.problems.size(), kMaxPoolProblems);
  Json problems = Json::array();
  for (std::size_t i = 0; i < shown; ++i) {
    problems.push_back({{"node", pool.problems[i].node}, {"detail", pool.problems[i].detail}});
  }
  Json view{{"name", pool.name},
            {"kind", pool_kind_text(pool.kind)},
            {"location", pool.location},
            {"default", pool.is_default},
            {"move_to", pool.move_to},
            {"tone", css_class(pool_tone(pool, synced))},
            {"access", Json{{"tone", css_class(pool_access_tone(pool, synced))}}},
            {"fails", !pool.problems.empty()},
            {"problems", std::move(problems)},
            {"omitted_problems",
             omitted_text(pool.problems.size() - shown, "node", "nodes", "storage list")},
            {"reached_by", prose_list(pool.reached_by)},
            {"unchecked", prose_list(pool.unchecked)},
            {"volumes", count_text(volumes, "volume", "volumes")},
            {"provisioned", format_size(pool.provisioned)},
            {"percent", 0},
            {"use", nullptr},
            {"shortage", nullptr}};
  if (!pool.size || !pool.free || *pool.size == 0) return view;
  const std::uint64_t size = *pool.size;
  const std::uint64_t used = size - std::min(size, *pool.free);
  view["percent"] = static_cast<int>(100 * static_cast<double>(used) / static_cast<double>(size));
  view["use"] = fmt::format("{} of {}", format_size(used), format_size(size));
  if (const Tone tone = pool_space_tone(pool); tone != Tone::ok) {
    view["shortage"] = {{"tone", css_class(tone)},
                        {"text", tone == Tone::bad ? "full" : "nearly full"},
                        {"free", format_size(*pool.free)}};
  }
  return view;
}

bool is_unused_volume(const VolumeReport& volume) {
  return volume.used_by.empty() && !volume.reason;
}

// Returns the largest ones.
Json unused_volumes_view(const std::vector<VolumeReport>& volumes) {
  const auto rank = [](const VolumeReport& volume) {
    return std::pair(!is_unused_volume(volume),
                     std::numeric_limits<std::uint64_t>::max() - volume.record.size);
  };
  Json views = Json::array();
  for (const VolumeReport* volume : lowest_ranked(volumes, kMaxUnusedVolumes, rank)) {
    if (!is_unused_volume(*volume)) break;
    const Volume& record = volume->record;
    views.push_back({{"storage", volume->name.storage},
                     {"name", volume->name.name},
                     {"size", format_size(record.size)},
                     {"deleting", volume->deleting},
                     {"last_vm", record.vm},
                     {"successor", record.successor ? record.successor->str() : ""}});
  }
  return views;
}

}  // namespace

Json storage_view(const StorageReport& storage) {
  if (storage.pools.empty()) return nullptr;
  std::map<std::string_view, std::size_t> counts;
  std::size_t unused = 0;
  std::size_t unchecked = 0;
  std::string doubt;
  for (const VolumeReport& volume : storage.volumes) {
    ++counts[volume.name.storage];
    if (is_unused_volume(volume)) {
      ++unused;
    } else if (volume.used_by.empty() && unchecked++ == 0) {
      doubt = render(volume.reason);
    }
  }
  Json pools = Json::array();
  const auto rank = [&](const PoolReport& pool) { return pool_tone(pool, storage.synced); };
  for (const PoolReport* pool : lowest_ranked(storage.pools, storage.pools.size(), rank)) {
    pools.push_back(pool_view(*pool, counts[pool->name], storage.synced));
  }
  const std::size_t omitted = unused - std::min(unused, kMaxUnusedVolumes);
  return {
      {"pools", std::move(pools)},
      {"has_unused", unused + unchecked != 0},
      {"not_checked", unchecked == 0 ? "" : count_text(unchecked, "volume has", "volumes have")},
      {"doubt", doubt},
      {"unused", unused_volumes_view(storage.volumes)},
      {"omitted", omitted_text(omitted, "volume", "volumes", "storage volumes --unused")}};
}

}  // namespace clusterd::web
