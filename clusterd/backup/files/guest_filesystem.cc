#include "clusterd/backup/files/guest_filesystem.h"

#include <algorithm>

#include "clusterd/base/text.h"

namespace clusterd::files {

std::vector<std::string> split_at(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find_first_of(separators), text.size());
    if (end > 0) parts.emplace_back(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return parts;
}

Result<std::optional<GuestFile>> find_file(GuestFilesystem& filesystem, std::string_view path) {
  const bool windows = filesystem.type == "ntfs" || filesystem.type == "vfat";
  std::optional<GuestFile> file = GuestFile{};
  for (const std::string& name : split_at(path, windows ? "/\\" : "/")) {
    if (!file || file->kind != GuestFile::Kind::directory) return std::optional<GuestFile>();
    const auto entries = filesystem.list(*file);
    if (!entries) return entries.error();
    file.reset();
    for (const GuestFile& entry : entries.value()) {
      if (entry.name == name ||
          (windows && !file && lower_ascii(entry.name) == lower_ascii(name))) {
        file = entry;
      }
    }
  }
  return file;
}

}  // namespace clusterd::files
