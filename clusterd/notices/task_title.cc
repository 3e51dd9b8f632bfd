#include "clusterd/notices/task_title.h"

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>

namespace clusterd {

std::string task_title(std::string_view kind) {
  // The other names, such as "backup" and "restore_test", are the terms of the documentation.
  static constexpr auto kTitles = std::to_array<std::pair<std::string_view, std::string_view>>({
      {"copy", "backup copy"},
      {"create_volume", "volume creation"},
      {"delete", "deletion of a restore point"},
      {"delete_snapshot", "deletion of a snapshot"},
      {"delete_volume", "volume deletion"},
      {"grow_volume", "volume enlargement"},
      {"merge", "merge of the restored disks"},
      {"move_disk", "move of a disk"},
      {"protect", "synchronization of the secondary"},
      {"reconfigure", "reconfiguration"},
      {"resync", "resynchronization"},
      {"revert", "revert to a snapshot"},
      {"test", "restore test"},
      {"verify", "verification"},
  });
  for (const auto& [name, title] : kTitles) {
    if (name == kind) return std::string(title);
  }
  std::string words(kind);
  std::ranges::replace(words, '_', ' ');
  return words;
}

}  // namespace clusterd
