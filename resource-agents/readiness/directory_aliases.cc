#include "resource-agents/readiness/directory_aliases.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <map>
#include <mutex>
#include <random>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::readiness {

Digest DirectoryAliases::identify(const std::string& path, Digest marker, Digest own,
                                  const Probe& probe) {
  constexpr std::size_t kMaxFiles = 200'000;  // deleted disks are not reported to this class
  const std::string directory = std::filesystem::path(path).parent_path();
  std::unique_lock lock(mutex_);
  if (files_.size() >= kMaxFiles) {
    files_.clear();
    directories_.clear();
  }
  std::string first = directory;
  const std::map<std::string, std::string> known = directories_[marker];
  if (const auto found = known.find(directory); found != known.end()) {
    first = found->second;
  } else {
    directories_[marker][directory] = directory;  // so that a concurrent check probes this one
    lock.unlock();
    for (const auto& [other, its_first] : known) {
      if (other == its_first && first == directory && probe(directory, other)) first = other;
    }
    lock.lock();
    directories_[marker][directory] = first;
  }
  const std::string key =
      fmt::format("{} {}{}", marker.value, first, path.substr(directory.size()));
  auto& [name, value] = files_.try_emplace(key, path, own).first->second;
  if (name == path) return value = own;
  // An alias blocks a start, so it is verified each time. A mount may have been replaced by a copy.
  const std::string other = std::filesystem::path(name).parent_path();
  const Digest shared = value;
  lock.unlock();
  return probe(directory, other) ? shared : own;
}

bool shows_new_file(const std::string& one, const std::string& other) {
  std::random_device random;
  const std::string name = fmt::format("/.clusterd-probe-{:08x}{:08x}", random(), random());
  if (!Descriptor(::open((one + name).c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600))) {
    return false;
  }
  struct stat status{};
  const bool is_shown = ::lstat((other + name).c_str(), &status) == 0;
  ::unlink((one + name).c_str());
  errno = 0;
  return is_shown;
}

}  // namespace clusterd::readiness
