#include "resource-agents/libvirt/guest/diagnostics_store.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/file.h"

namespace clusterd::libvirt {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxReasonBytes = 400;
constexpr const char* kDiskFull = "not enough free disk space";

// Returns the sorted entries of a directory, or none if it cannot be read.
std::vector<fs::path> entries_of(const fs::path& directory) {
  std::vector<fs::path> entries;
  std::error_code problem;
  for (fs::directory_iterator at(directory, problem), end; !problem && at != end;
       at.increment(problem)) {
    entries.push_back(at->path());
  }
  std::sort(entries.begin(), entries.end());
  return entries;
}

std::uint64_t size_of(const fs::path& set_name) {
  std::uint64_t sum = 0;
  for (const fs::path& file : entries_of(set_name)) {
    std::error_code problem;
    const auto size = fs::file_size(file, problem);
    if (!problem) sum += size;
  }
  return sum;
}

std::string set_name_at(std::time_t now) {
  std::tm parts{};
  gmtime_r(&now, &parts);
  char text[32];
  return {text, std::strftime(text, sizeof text, "%Y%m%dT%H%M%SZ", &parts)};
}

Result<std::string> read_whole(const fs::path& path) {
  std::ifstream file(path, std::ios::binary);
  std::string content{std::istreambuf_iterator<char>(file), {}};
  if (!file.good() && !file.eof()) return Error{"cannot read " + path.string()};
  return content;
}

// Creates a directory that only its owner can access, regardless of the umask.
Status make_private(const fs::path& path) {
  std::error_code problem;
  fs::create_directories(path, problem);
  if (!problem) fs::permissions(path, fs::perms::owner_all, problem);
  if (problem) return Error{path.string() + ": " + problem.message()};
  return ok_status();
}

}  // namespace

DiagnosticsStore::DiagnosticsStore(std::string state_dir, std::uint64_t limit)
    : directory_(std::move(state_dir) + "/diagnostics"), limit_(limit) {}

void DiagnosticsStore::make_room(VmId vm, std::uint64_t size, const std::string& unfinished) {
  struct Kept {
    std::string name;  // sorts by time
    fs::path path;
    std::uint64_t size = 0;
    bool own = false;
  };
  std::vector<Kept> all;
  std::uint64_t total = size;
  std::uint64_t own = size;
  for (const fs::path& folder : entries_of(directory_)) {
    for (const fs::path& one : entries_of(folder)) {
      all.push_back({one.filename(), one, size_of(one), folder.filename() == vm.str()});
      total += all.back().size;
      if (all.back().own) own += all.back().size;
    }
  }
  std::sort(all.begin(), all.end(), [](const Kept& a, const Kept& b) {
    return std::tie(a.name, a.path) < std::tie(b.name, b.path);
  });
  for (const Kept& one : all) {
    const bool too_much = total > limit_ || (one.own && own > limit_ / 4);
    if (!too_much || (one.own && one.name == unfinished)) continue;
    std::error_code problem;
    fs::remove_all(one.path, problem);
    if (problem) continue;
    total -= one.size;
    if (one.own) own -= one.size;
    fs::remove(one.path.parent_path(), problem);  // succeeds only if the VM has no other set
  }
}

bool DiagnosticsStore::has_space(std::uint64_t size) const {
  std::error_code problem;
  const auto space = fs::space(directory_, problem);
  return !problem && space.available >= size + 3 * kMaxSetSize;
}

Result<std::string> DiagnosticsStore::begin(VmId vm) {
  if (limit_ == 0) return Error{"diagnostics_size is 0MiB"};
  const std::lock_guard lock(mutex_);
  make_room(vm, kMaxSetSize, "");
  if (Status made = make_private(directory_); !made) return made.error();
  if (!has_space(kMaxSetSize)) return Error{kDiskFull};
  if (Status made = make_private(path_of(vm)); !made) return made.error();
  std::error_code problem;
  // The stop of a guest may follow the screenshot of its overdue boot within the same second.
  const std::time_t now = std::time(nullptr);
  std::string name = set_name_at(now);
  if (fs::exists(fs::path(path_of(vm)) / name, problem)) name = set_name_at(now + 1);
  const fs::path path = fs::path(path_of(vm)) / name;
  if (!fs::create_directory(path, problem)) {
    return Error{path.string() + ": " + (problem ? problem.message() : "already exists")};
  }
  if (Status made = make_private(path); !made) return made.error();
  return name;
}

Status DiagnosticsStore::write(VmId vm, const std::string& set_name, const std::string& file,
                               std::string_view content) {
  const fs::path folder = fs::path(path_of(vm)) / set_name;
  const std::string path = folder / file;
  if (size_of(folder) + content.size() > kMaxSetSize) return Error{file + " is too large"};
  const auto out = File::open(path, O_WRONLY | O_CREAT | O_EXCL);
  if (!out) return out.error();
  Status written = out.value().write_at(0, content);
  if (!written) ::unlink(path.c_str());
  return written;
}

Result<std::string> DiagnosticsStore::reserve(VmId vm, const std::string& set_name,
                                              const std::string& file, std::uint64_t size) {
  const std::uint64_t per_vm = limit_ / 4;
  if (size + kMaxSetSize > per_vm) {
    return Error{fmt::format(
        "{} is needed, but diagnostics_size allows {} per VM, of which {} is reserved for other "
        "files; increase diagnostics_size",
        format_size(size), format_size(per_vm), format_size(kMaxSetSize))};
  }
  const std::lock_guard lock(mutex_);
  make_room(vm, size, set_name);
  if (!has_space(size)) return Error{kDiskFull};
  return (fs::path(path_of(vm)) / set_name / file).string();
}

std::vector<SavedDiagnostics> DiagnosticsStore::list(VmId vm) const {
  std::vector<SavedDiagnostics> all;
  for (const fs::path& one : entries_of(path_of(vm))) {
    SavedDiagnostics kept;
    kept.name = one.filename();
    for (const fs::path& file : entries_of(one)) {
      std::error_code problem;
      const auto size = fs::file_size(file, problem);
      const bool large = size > kMaxSetSize;
      if (!problem) kept.files.push_back({file.filename(), size, large ? file.string() : ""});
    }
    if (const auto reason = read_whole(one / kReasonFile)) {
      kept.reason =
          sanitize_line(reason.value().substr(0, reason.value().find('\n')), kMaxReasonBytes);
    }
    all.push_back(std::move(kept));
  }
  return all;
}

Result<std::string> DiagnosticsStore::read(VmId vm, const std::string& set_name,
                                           const std::string& file) const {
  for (const SavedDiagnostics& kept : list(vm)) {
    if (kept.name != set_name) continue;
    for (const auto& one : kept.files) {
      if (one.name != file) continue;
      if (one.path.empty()) return read_whole(fs::path(path_of(vm)) / set_name / file);
      return Error{fmt::format("{} is too large to send; copy {} from the node", file, one.path)};
    }
  }
  return Error{fmt::format("this node has no file {} in the diagnostics {}", file, set_name)};
}

}  // namespace clusterd::libvirt
