#include "resource-agents/libvirt/evidence_files.h"

#include <fcntl.h>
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

namespace clusterd::libvirt {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kVerdictShown = 400;

// Of what is no directory, or goes away meanwhile: nothing.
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

std::uint64_t size_of(const fs::path& evidence) {
  std::uint64_t sum = 0;
  for (const fs::path& file : entries_of(evidence)) {
    std::error_code problem;
    const auto size = fs::file_size(file, problem);
    if (!problem) sum += size;
  }
  return sum;
}

std::string time_now() {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  gmtime_r(&now, &parts);
  char text[32];
  return {text, std::strftime(text, sizeof text, "%Y%m%dT%H%M%SZ", &parts)};
}

Result<std::string> read_whole(const fs::path& path) {
  std::ifstream file(path, std::ios::binary);
  std::string content{std::istreambuf_iterator<char>(file), {}};
  if (!file.good() && !file.eof()) return Error{path.string() + " cannot be read"};
  return content;
}

// A directory that only its owner may enter, whatever the umask says.
Status make_private(const fs::path& path) {
  std::error_code problem;
  fs::create_directories(path, problem);
  if (!problem) fs::permissions(path, fs::perms::owner_all, problem);
  if (problem) return Error{path.string() + ": " + problem.message()};
  return ok_status();
}

}  // namespace

EvidenceFiles::EvidenceFiles(std::string state_dir, std::uint64_t limit)
    : directory_(std::move(state_dir) + "/evidence"), limit_(limit) {}

void EvidenceFiles::make_room(VmId vm, std::uint64_t size, const std::string& unfinished) {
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
    fs::remove(one.path.parent_path(), problem);  // if that was the VM's last
  }
}

bool EvidenceFiles::has_space(std::uint64_t size) const {
  std::error_code problem;
  const auto space = fs::space(directory_, problem);
  return !problem && space.available >= size + 3 * kMostOfOne;
}

Result<std::string> EvidenceFiles::begin(VmId vm) {
  if (limit_ == 0) return Error{"evidence_size is 0MiB"};
  const std::lock_guard lock(mutex_);
  make_room(vm, kMostOfOne, "");
  if (Status made = make_private(directory_); !made) return made.error();
  if (!has_space(kMostOfOne)) return Error{"the disk has too little room"};
  if (Status made = make_private(path_of(vm)); !made) return made.error();
  std::string name = time_now();
  const fs::path path = fs::path(path_of(vm)) / name;
  std::error_code problem;
  if (!fs::create_directory(path, problem)) {
    return Error{path.string() + ": " + (problem ? problem.message() : "it is there already")};
  }
  if (Status made = make_private(path); !made) return made.error();
  return name;
}

Status EvidenceFiles::write(VmId vm, const std::string& evidence, const std::string& file,
                            std::string_view content) {
  const fs::path folder = fs::path(path_of(vm)) / evidence;
  const std::string path = folder / file;
  if (size_of(folder) + content.size() > kMostOfOne) return Error{file + " is too large"};
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return Error{path + ": " + std::strerror(errno)};
  Status written = ok_status();
  while (!content.empty() && written) {
    const ssize_t some = ::write(fd, content.data(), content.size());
    if (some > 0) content.remove_prefix(static_cast<std::size_t>(some));
    if (some < 0 && errno != EINTR) written = Error{path + ": " + std::strerror(errno)};
  }
  ::close(fd);
  if (!written) ::unlink(path.c_str());
  return written;
}

Result<std::string> EvidenceFiles::room_for(VmId vm, const std::string& evidence,
                                            const std::string& file, std::uint64_t size) {
  const std::uint64_t most = limit_ / 4;
  if (size + kMostOfOne > most) {
    const auto mib = [](std::uint64_t bytes) { return std::to_string(bytes >> 20) + " MiB"; };
    return Error{"it takes " + mib(size) + ", and evidence_size has " + mib(most) +
                 " for one VM, 16 MiB of them for all else"};
  }
  const std::lock_guard lock(mutex_);
  make_room(vm, size, evidence);
  if (!has_space(size)) return Error{"the disk has too little room"};
  return (fs::path(path_of(vm)) / evidence / file).string();
}

std::vector<KeptEvidence> EvidenceFiles::list(VmId vm) const {
  std::vector<KeptEvidence> all;
  for (const fs::path& one : entries_of(path_of(vm))) {
    KeptEvidence kept;
    kept.name = one.filename();
    for (const fs::path& file : entries_of(one)) {
      std::error_code problem;
      const auto size = fs::file_size(file, problem);
      const bool large = size > kMostOfOne;
      if (!problem) kept.files.push_back({file.filename(), size, large ? file.string() : ""});
    }
    if (const auto verdict = read_whole(one / kVerdict)) {
      kept.verdict =
          sanitize_line(verdict.value().substr(0, verdict.value().find('\n')), kVerdictShown);
    }
    all.push_back(std::move(kept));
  }
  return all;
}

Result<std::string> EvidenceFiles::read(VmId vm, const std::string& evidence,
                                        const std::string& file) const {
  for (const KeptEvidence& kept : list(vm)) {
    if (kept.name != evidence) continue;
    for (const auto& one : kept.files) {
      if (one.name != file) continue;
      if (one.path.empty()) return read_whole(fs::path(path_of(vm)) / evidence / file);
      return Error{file + " is too large to be sent: it is " + one.path + " on that host"};
    }
  }
  return Error{"there is no " + file + " in evidence " + evidence + " here"};
}

}  // namespace clusterd::libvirt
