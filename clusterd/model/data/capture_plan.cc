#include "clusterd/model/data/capture_plan.h"

namespace clusterd {

std::string disk_bitmap_name(const std::string& prefix, const std::string& point,
                             const std::string& target) {
  return prefix + point + "@" + target;
}

std::map<std::string, std::string> usable_bitmaps(const std::vector<DirtyBitmap>& bitmaps,
                                                  const std::string& prefix,
                                                  const std::string& target) {
  std::map<std::string, std::string> found;
  for (const DirtyBitmap& bitmap : bitmaps) {
    if (!bitmap.usable || !bitmap.name.starts_with(prefix)) continue;
    const std::string rest = bitmap.name.substr(prefix.size());
    const std::string point = rest.substr(0, rest.find('@'));
    if (bitmap.name == disk_bitmap_name(prefix, point, target)) found[point] = bitmap.name;
  }
  return found;
}

bool is_obsolete_bitmap(const std::string& name, const std::string& prefix,
                        const std::string& point, bool confirmed) {
  const bool is_new = name.starts_with(disk_bitmap_name(prefix, point, ""));
  return name.starts_with(prefix) && is_new != confirmed;
}

}  // namespace clusterd
