// File: file operations in directories that only the daemon can write; see safe_file.h for others.
// Each one either completes or returns an error.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd {

// Returns an error such as "WHAT: No space left on device" for the errno `number`.
[[nodiscard]] Error system_error(const std::string& what, int number);

// Writes all of `bytes` at `offset`. Returns false and sets errno if it cannot.
[[nodiscard]] bool write_fully(int fd, std::uint64_t offset, std::string_view bytes);

// fdatasync(), or a replacement for it.
using SyncFunction = std::function<int(int)>;

class File {
 public:
  File() = default;

  // Opens the file with O_CLOEXEC. A new file has the mode 0600.
  [[nodiscard]] static Result<File> open(const std::string& path, int flags);

  [[nodiscard]] bool is_open() const { return static_cast<bool>(fd_); }
  [[nodiscard]] int descriptor() const { return fd_.get(); }
  [[nodiscard]] Result<std::string> read_all() const;
  [[nodiscard]] Status write_at(std::uint64_t offset, std::string_view bytes) const;
  [[nodiscard]] Status truncate(std::uint64_t size) const;
  [[nodiscard]] Status sync(const SyncFunction& sync_data) const;

 private:
  [[nodiscard]] Error error(const char* what, int number) const;

  Descriptor fd_;
  std::string path_;
};

// Returns the content of the file, or nullopt if it does not exist.
[[nodiscard]] Result<std::optional<std::string>> read_file(const std::string& path);
// Creates or replaces the file and syncs its content. A new name is durable after sync_folder().
[[nodiscard]] Status write_file(const std::string& path, std::string_view bytes,
                                const SyncFunction& sync_data);
// Writes `draft` and renames it to `path`, so that no reader sees a part. Nothing is synced; see
// replace_file() for that. A failure leaves `path` unchanged.
[[nodiscard]] Status publish_file(const std::string& path, const std::string& draft,
                                  std::string_view bytes);
enum class IfMissing { fail, empty };
// Returns the names in a directory, unordered and without "." and "..". Fails if it is unreadable.
[[nodiscard]] Result<std::vector<std::string>> list_directory(const std::string& path,
                                                              IfMissing missing = IfMissing::fail);
// Makes the names in the directory `path` durable.
[[nodiscard]] Status sync_folder(const std::string& path);
// Makes the creation or removal of the file `path` durable.
[[nodiscard]] Status sync_directory_of(const std::string& path);

}  // namespace clusterd
