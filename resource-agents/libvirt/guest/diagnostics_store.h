// DiagnosticsStore: keeps the diagnostics of guests that were stopped as unhealthy. Each stop
// produces one set of files in <state_dir>/diagnostics/UUID/TIME/. Only root can read them, because
// screenshots and logs may contain secrets.
#pragma once

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/health.h"

namespace clusterd::libvirt {

// Thread-safe. Every call may block on the disk.
class DiagnosticsStore {
 public:
  // The size limit of one set in bytes, not counting a file from reserve().
  static constexpr std::uint64_t kMaxSetSize = 16ULL << 20;
  // Explains why the guest was stopped. Its first line appears in listings.
  static constexpr const char* kReasonFile = "reason.txt";

  // `limit` is the total size in bytes, of which one VM may use a quarter. 0 disables the store.
  DiagnosticsStore(std::string state_dir, std::uint64_t limit);

  // Deletes the oldest sets as needed and creates an empty one. Returns its name, the time in UTC.
  // Fails if the store is disabled, the disk is nearly full, or the VM has sets of this
  // second and the next.
  [[nodiscard]] Result<std::string> begin(VmId vm);
  // Creates a file in a set. Fails if the file exists or the set would exceed kMaxSetSize.
  [[nodiscard]] Status write(VmId vm, const std::string& set_name, const std::string& file,
                             std::string_view content);

  // Frees space for a file of `size` bytes that libvirt will write, and returns its path. Fails if
  // the size exceeds the limit for one VM or the free disk space.
  [[nodiscard]] Result<std::string> reserve(VmId vm, const std::string& set_name,
                                            const std::string& file, std::uint64_t size);

  // Returns the sets of a VM, oldest first.
  [[nodiscard]] std::vector<SavedDiagnostics> list(VmId vm) const;
  // Returns the content of a file. Fails if list() does not contain it or it exceeds kMaxSetSize.
  [[nodiscard]] Result<std::string> read(VmId vm, const std::string& set_name,
                                         const std::string& file) const;

 private:
  // Deletes the oldest sets until `size` more bytes fit. Never deletes the set `unfinished` of
  // `vm`.
  void make_room(VmId vm, std::uint64_t size, const std::string& unfinished);
  // Leaves a margin, because the cluster state is on the same disk.
  [[nodiscard]] bool has_space(std::uint64_t size) const;
  [[nodiscard]] std::string path_of(VmId vm) const { return directory_ + "/" + vm.str(); }

  const std::string directory_;
  const std::uint64_t limit_;
  std::mutex mutex_;  // serializes make_room()
};

}  // namespace clusterd::libvirt
