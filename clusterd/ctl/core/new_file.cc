#include "clusterd/ctl/core/new_file.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

namespace clusterd::ctl {

Status create_private_directory(const std::string& path) {
  const mode_t previous_mask = ::umask(077);
  std::error_code error;
  std::filesystem::create_directories(path, error);
  ::umask(previous_mask);
  if (error) return Error{fmt::format("Cannot create {}: {}", path, error.message())};
  return ok_status();
}

Result<Descriptor> open_new_file(const std::string& path) {
  Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file && errno == EEXIST) {
    return Error{path + " already exists and was not overwritten. Choose another directory"};
  }
  if (!file) return Error{fmt::format("Cannot create {}: {}", path, std::strerror(errno))};
  return file;
}

Status write_new_file(const std::string& path, std::string_view content) {
  const auto file = open_new_file(path);
  if (!file) return file.error();
  if (::write(file.value().get(), content.data(), content.size()) == std::ssize(content)) {
    return ok_status();
  }
  Error error{fmt::format("Cannot write {}: {}", path, std::strerror(errno))};
  ::unlink(path.c_str());
  return error;
}

}  // namespace clusterd::ctl
