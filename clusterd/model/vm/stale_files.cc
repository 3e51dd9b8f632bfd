#include "clusterd/model/vm/stale_files.h"

#include "clusterd/base/text.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/limits.h"

namespace clusterd {

bool is_volume_name(std::string_view name) {
  return !name.empty() && name != "." && name != ".." && name.find('/') == name.npos &&
         sanitize_line(name, limits::kName) == name;
}

std::optional<std::string> subject_of_stale_file(std::string_view name) {
  constexpr std::size_t kUuidLength = 36;
  const auto cut = [&](std::string_view suffix) {
    if (name.size() <= suffix.size() || !name.ends_with(suffix)) return false;
    name.remove_suffix(suffix.size());
    return true;
  };
  if (!is_volume_name(name)) return std::nullopt;
  if (name.starts_with(kSecondaryFilePrefix)) {
    return std::string(name.substr(kSecondaryFilePrefix.size(), kUuidLength));
  }
  if (cut(kOverlaySuffix)) return std::string(name.substr(0, name.rfind('.')));  // NAME.SERIAL
  if (cut(kStagedFileSuffix) || cut(kPartialImageSuffix)) return std::string(name);
  if (name.starts_with('.') && cut(kPartialFileSuffix)) return std::string(name.substr(1));
  return std::nullopt;
}

}  // namespace clusterd
