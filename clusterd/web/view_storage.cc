#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxUnusedVolumes = 50;

// The state of a storage is only whether the nodes reach it. The alarms cover its free space.
Json pool_view(const Json& pool, std::size_t volumes, bool synced) {
  const auto names = [&](const char* key) {
    return joined(pool.at(key).get<std::vector<std::string>>());
  };
  const bool fails = !pool.at("problems").empty();
  const bool unreached = pool.at("reached_by").empty();
  const Tone tone = fails ? unreached ? Tone::bad : Tone::warn
                    : !synced || unreached || !pool.at("unchecked").empty() ? Tone::off
                                                                            : Tone::ok;
  Json view = pool;
  view.update({{"tone", css_class(tone)},
               {"fails", fails},
               {"reached_by", names("reached_by")},
               {"unchecked", names("unchecked")},
               {"volumes", count_text(volumes, "volume", "volumes")},
               {"provisioned", format_size(pool.at("provisioned"))},
               {"percent", 0},
               {"use", nullptr}});
  if (pool.at("size").is_null() || pool.at("free").is_null() || pool.at("size") == 0) return view;
  const std::uint64_t size = pool.at("size");
  const std::uint64_t used = size - std::min(size, pool.at("free").get<std::uint64_t>());
  view["percent"] = static_cast<int>(100 * static_cast<double>(used) / static_cast<double>(size));
  view["use"] = fmt::format("{} of {}", format_size(used), format_size(size));
  return view;
}

}  // namespace

Json storage_view(const Json& storage) {
  if (storage.at("storage").empty()) return nullptr;
  std::map<std::string, std::size_t> counts;
  Json unused = Json::array();
  std::size_t omitted = 0;
  std::size_t unchecked = 0;
  std::string doubt;
  for (const Json& volume : storage.at("volumes")) {
    ++counts[text_at(volume, "storage")];
    if (!volume.at("used_by").is_null()) continue;
    if (!volume.at("reason").is_null()) {
      if (unchecked++ == 0) doubt = text_at(volume.at("reason"), "message");
      continue;
    }
    if (unused.size() == kMaxUnusedVolumes) {
      ++omitted;
      continue;
    }
    unused.push_back(volume);
    unused.back()["size"] = format_size(volume.at("size"));
  }
  Json pools = Json::array();
  for (const Json& pool : storage.at("storage")) {
    pools.push_back(pool_view(pool, counts[text_at(pool, "name")], storage.at("synced")));
  }
  return {
      {"pools", pools},
      {"has_unused", !unused.empty() || unchecked != 0},
      {"not_checked", unchecked == 0 ? "" : count_text(unchecked, "volume has", "volumes have")},
      {"doubt", doubt},
      {"unused", unused},
      {"omitted", omitted == 0 ? "" : count_text(omitted, "more is", "more are")}};
}

}  // namespace clusterd::web
