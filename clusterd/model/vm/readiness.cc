#include "clusterd/model/vm/readiness.h"

#include "clusterd/base/serialize.h"

namespace clusterd {

Readiness readiness_of(CheckCause cause) {
  if (cause == CheckCause::none) return Readiness::ready;
  if (cause <= CheckCause::timeout) return Readiness::unknown;
  return cause >= CheckCause::different_storage ? Readiness::different_storage : Readiness::failed;
}

Digest key_of(const Need& need) {
  Hasher hasher;
  write(hasher, need);
  return hasher.digest();
}

bool needs_same_storage(const Need& need) {
  return need.kind == NeedKind::writable_file || need.kind == NeedKind::writable_device ||
         (need.kind == NeedKind::pool_volume && need.detail(need_detail::kWritable) == "yes");
}

CheckCause compare_storage(const StorageIdentity& a, const StorageIdentity& b) {
  if (a.scheme != b.scheme) return CheckCause::storage_unproven;
  const auto differ = [](std::uint64_t x, std::uint64_t y) { return x != 0 && y != 0 && x != y; };
  if (a.name != b.name || differ(a.inode, b.inode) || differ(a.born, b.born)) {
    // The key of a network volume may contain the server through which a host reaches it.
    return a.scheme == IdentityScheme::volume_key ? CheckCause::storage_unproven
                                                  : CheckCause::different_storage;
  }
  return a.changed == b.changed ? CheckCause::none : CheckCause::storage_unproven;
}

}  // namespace clusterd
