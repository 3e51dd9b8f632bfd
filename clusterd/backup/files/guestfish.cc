// Reads file systems through one guestfish process, which boots an appliance with a Linux kernel.
#include <fmt/core.h>
#include <sys/stat.h>

#include <cstdlib>
#include <iterator>
#include <random>
#include <utility>

#include "clusterd/backup/files/guest_filesystem.h"
#include "clusterd/base/text.h"

namespace clusterd::files {
namespace {

// Returns the text as one argument, in which guestfish interprets nothing.
std::string fish_argument(std::string_view text) {
  std::string argument = "\"";
  for (const char byte : text)
    argument += fmt::format("\\x{:02x}", static_cast<unsigned char>(byte));
  return argument + "\"";
}

// guestfish exits when a command fails, so an error is the end of the session.
class Guestfish {
 public:
  explicit Guestfish(ParserProcess process) : process_(std::move(process)) {
    std::random_device random;
    for (int i = 0; i < 4; ++i) marker_ += fmt::format("{:08x}", random());
  }

  Status run(const std::string& commands, const ByteSink& sink) {
    if (Status sent = process_.send(commands + "\necho " + marker_ + "\n"); !sent) return sent;
    return process_.read_until(marker_ + "\n", sink);
  }
  Result<std::string> output_of(const std::string& commands) {
    std::string output;
    if (Status ran = run(commands, collect_into(output)); !ran) return ran.error();
    return output;
  }
  Status mount(const std::string& device) {
    if (mounted_ == device) return ok_status();
    mounted_.clear();
    // The '-' keeps the session alive, so that one damaged file system does not hide the others.
    const auto problem = output_of("umount-all\n-mount-ro " + fish_argument(device) + " /");
    if (!problem) return problem.error();
    if (!problem.value().empty()) return Error{last_lines(problem.value(), 300)};
    mounted_ = device;
    return ok_status();
  }

 private:
  ParserProcess process_;
  std::string marker_;  // ends the output of a command; a guest cannot have put it into a file
  std::string mounted_;
};

class GuestfishFilesystem final : public GuestFilesystem {
 public:
  GuestfishFilesystem(std::shared_ptr<Guestfish> fish, std::string device)
      : fish_(std::move(fish)), device_(std::move(device)) {}

  Result<std::vector<GuestFile>> list(const GuestFile& directory) override {
    if (Status mounted = fish_->mount(device_); !mounted) return mounted.error();
    const auto names = fish_->output_of("ls0 " + fish_argument(directory.handle + "/") + " -");
    if (!names) return names.error();
    std::vector<GuestFile> entries;
    for (const std::string& entry : split_at(names.value(), std::string_view("\0", 1))) {
      auto file = describe({.name = entry, .handle = directory.handle + "/" + entry});
      if (!file) return file.error();
      entries.push_back(std::move(file).value());
    }
    return entries;
  }

  Status read(const GuestFile& file, const ByteSink& sink) override {
    if (Status mounted = fish_->mount(device_); !mounted) return mounted;
    return fish_->run("download " + fish_argument(file.handle) + " -", sink);
  }

 private:
  Result<GuestFile> describe(GuestFile file) {
    const auto status = fish_->output_of("lstatns " + fish_argument(file.handle));
    if (!status) return status.error();
    std::map<std::string, long long> values;
    for (const std::string& line : split_at(status.value(), "\n")) {
      const auto words = split_at(line, ": ");
      if (words.size() == 2) values[words[0]] = std::strtoll(words[1].c_str(), nullptr, 10);
    }
    const auto mode = static_cast<mode_t>(values["st_mode"]);
    file.mode = mode & 0777;
    file.size = static_cast<std::uint64_t>(values["st_size"]);
    file.modified = values["st_mtime_sec"];
    if (!S_ISDIR(mode)) file.kind = S_ISREG(mode) ? GuestFile::Kind::file : GuestFile::Kind::other;
    if (!S_ISLNK(mode)) return file;
    const auto target = fish_->output_of("readlink " + fish_argument(file.handle));
    if (!target) return target.error();
    file.kind = GuestFile::Kind::link;
    file.link_target = target.value().substr(0, target.value().size() - 1);
    return file;
  }

  const std::shared_ptr<Guestfish> fish_;
  const std::string device_;
};

// The appliance calls the disks sda, sdb and so on, in the order in which they were added.
std::string volume_name(const std::string& device, const DiskPaths& disks) {
  const std::string name = device.starts_with("/dev/") ? device.substr(5) : device;
  if (name.size() < 3 || !name.starts_with("sd") ||
      name.find_first_not_of("0123456789", 3) != std::string::npos) {
    return name;
  }
  const std::ptrdiff_t index = name[2] - 'a';
  if (index < 0 || index >= std::ssize(disks)) return name;
  return std::next(disks.begin(), index)->first + name.substr(3);
}

}  // namespace

Result<GuestFilesystems> open_with_guestfish(const ParserOptions& options,
                                             const DiskPaths& sockets) {
  auto started = ParserProcess::start(options, {"guestfish"});
  if (!started) return started.error();
  const auto fish = std::make_shared<Guestfish>(std::move(started).value());
  std::string setup = "set-backend direct\n";
  for (const auto& [target, socket] : sockets) {
    setup += "add-drive \"\" format:raw protocol:nbd readonly:true server:unix:" + socket + "\n";
  }
  if (const auto booted = fish->output_of(setup + "run"); !booted) return booted.error();
  const auto listed = fish->output_of("list-filesystems");
  if (!listed) return listed.error();
  GuestFilesystems found;
  for (const std::string& line : split_at(listed.value(), "\n")) {
    const std::size_t colon = line.rfind(": ");
    if (colon == std::string::npos) continue;
    const std::string device = line.substr(0, colon);
    const std::string type = line.substr(colon + 2);
    if (type == "swap" || type == "unknown") continue;
    found.push_back(std::make_unique<GuestfishFilesystem>(fish, device));
    found.back()->name = sanitize_line(volume_name(device, sockets));
    found.back()->type = sanitize_line(type);
  }
  return found;
}

}  // namespace clusterd::files
