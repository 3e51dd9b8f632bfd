#include "clusterd/config/input_files.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <filesystem>
#include <map>
#include <utility>

#include "clusterd/base/text.h"

namespace clusterd::config {
namespace {

class YamlFileFinder {
 public:
  YamlFileFinder(ConfigErrors& errors, std::size_t max_files)
      : errors_(errors), max_files_(max_files) {}

  std::vector<std::string> find(const std::set<std::string>& paths) {
    for (const std::string& path : paths) {
      const std::size_t errors_before = errors_.size();
      const bool found = visit(path, true);
      if (is_over_limit()) {
        fail(path, fmt::format("too many files: the limit is {} YAML files among {} entries",
                               max_files_, kMaxDirectoryEntries));
        return {};
      }
      if (!found && errors_.size() == errors_before) fail(path, "no *.yaml or *.yml file found");
    }
    return std::move(files_);
  }

 private:
  using Identity = std::pair<dev_t, ino_t>;

  [[nodiscard]] bool is_over_limit() const {
    return files_.size() > max_files_ || entries_ > kMaxDirectoryEntries;
  }

  void fail(const std::string& path, const std::string& message) {
    errors_.push_back({{path, 1, 1}, message});
  }

  // Returns whether `path` is or contains a file to read. An argument needs no extension.
  bool visit(const std::filesystem::path& path, bool is_argument) {
    struct stat info {};
    if (::stat(path.c_str(), &info) != 0) {
      const std::error_code problem(errno, std::generic_category());
      // A broken link is never skipped, because its target may be a directory of YAML files.
      fail(path, problem == std::errc::no_such_file_or_directory
                     ? "no such file"
                     : "cannot read the file: " + problem.message());
      return false;
    }
    const bool is_directory = S_ISDIR(info.st_mode);
    const std::string extension = lower_ascii(path.extension().string());
    if (!is_directory && !is_argument) {
      if (extension != ".yaml" && extension != ".yml") return false;
      if (!S_ISREG(info.st_mode)) {
        fail(path, "not a regular file");
        return false;
      }
    }
    if (!is_directory && extension == ".xml") {
      fail(path, "expected YAML. Give the file that declares the VM with this domain XML");
      return false;
    }
    const auto [seen, is_new] = seen_.emplace(Identity(info.st_dev, info.st_ino), !is_directory);
    if (is_new && is_directory) seen->second = visit_directory(path);
    if (is_new && !is_directory) files_.push_back(path.string());
    return seen->second;
  }

  bool visit_directory(const std::filesystem::path& directory) {
    std::error_code problem;
    // Links come last, so that a file is read under its own name if it also has a link.
    std::set<std::pair<bool, std::filesystem::path>> entries;
    for (std::filesystem::directory_iterator entry(directory, problem), end;
         !problem && entry != end && !is_over_limit(); entry.increment(problem)) {
      ++entries_;
      if (entry->path().filename().string().starts_with('.')) continue;
      entries.emplace(entry->is_symlink(problem), entry->path());
      if (problem) break;
    }
    if (problem) fail(directory, "cannot list the directory: " + problem.message());
    bool found = false;
    for (const auto& [is_link, path] : entries) {
      if (!is_over_limit() && visit(path, false)) found = true;
    }
    return found;
  }

  ConfigErrors& errors_;
  const std::size_t max_files_;
  std::vector<std::string> files_;
  std::map<Identity, bool> seen_;  // the result of visit(); this also ends loops of links
  std::size_t entries_ = 0;
};

}  // namespace

std::vector<std::string> find_yaml_files(const std::set<std::string>& paths, ConfigErrors& errors,
                                         std::size_t max_files) {
  return YamlFileFinder(errors, max_files).find(paths);
}

}  // namespace clusterd::config
