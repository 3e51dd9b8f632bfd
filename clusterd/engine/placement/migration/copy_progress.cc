#include "clusterd/engine/placement/migration/copy_progress.h"

#include <algorithm>

#include "clusterd/notices/migration.h"

namespace clusterd {

std::uint64_t percent_copied(const CopyProgress& copy) {
  // Counting in MiB keeps the product below from overflowing.
  constexpr std::uint64_t kUnit = 1024 * 1024;
  const std::uint64_t total = std::max<std::uint64_t>(copy.total / kUnit, 1);
  return (total - std::min(copy.left / kUnit, total)) * 100 / total;
}

Notice copy_notice(const CopyProgress& copy) {
  return notice::migration_copy_progress(percent_copied(copy), Bytes{copy.left});
}

}  // namespace clusterd
