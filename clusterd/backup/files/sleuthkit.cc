// Reads file systems with the programs of The Sleuth Kit.
#include <algorithm>
#include <array>
#include <cstdlib>
#include <set>
#include <utility>

#include "clusterd/backup/files/guest_filesystem.h"
#include "clusterd/base/text.h"

namespace clusterd::files {
namespace {

constexpr std::uint64_t kSectorBytes = 512;
constexpr std::size_t kMaxPartitions = 256;

// Runs a parser to its end. `nothing_found` is an exit status that only means an empty result.
Status run_parser(const ParserOptions& options, const std::vector<std::string>& command,
                  const ByteSink& sink, int nothing_found = 0) {
  auto started = ParserProcess::start(options, command);
  if (!started) return started.error();
  ParserProcess parser = std::move(started).value();
  const auto status = parser.read_to_end(sink);
  if (!status) return status.error();
  return status.value() == 0 || status.value() == nothing_found ? ok_status() : parser.failure();
}

// Parses `0|/NAME|INODE|r/rrw-r--r--|UID|GID|SIZE|ATIME|MTIME|CTIME|CRTIME`, from `fls -m /`. Only
// the name can contain the separator.
std::optional<GuestFile> parse_body_line(std::string_view line) {
  std::array<std::string, 9> fields;
  for (std::size_t i = fields.size(); i-- > 0;) {
    const std::size_t bar = line.rfind('|');
    if (bar == std::string_view::npos) return std::nullopt;
    fields[i] = line.substr(bar + 1);
    line = line.substr(0, bar);
  }
  const std::string& mode = fields[1];
  const bool inode = !fields[0].empty() && fields[0].front() != '-' &&
                     fields[0].find_first_not_of("0123456789-") == std::string::npos;
  if (!line.starts_with("0|/") || mode.size() != 12 || !inode) return std::nullopt;
  GuestFile file{.name = std::string(line.substr(3)),
                 .kind = GuestFile::Kind::other,
                 .size = std::strtoull(fields[4].c_str(), nullptr, 10),
                 .mode = 0,
                 .modified = std::strtoll(fields[6].c_str(), nullptr, 10),
                 .handle = fields[0]};
  for (const char bit : mode.substr(3)) {
    file.mode = file.mode << 1 | (bit == '-' || bit == 'S' || bit == 'T' ? 0U : 1U);
  }
  if (mode[2] == 'r') file.kind = GuestFile::Kind::file;
  if (mode[2] == 'd') file.kind = GuestFile::Kind::directory;
  if (mode[2] != 'l') return file;
  // fls appends the target, whose length is the size, only if it is stored in the inode.
  file.kind = GuestFile::Kind::link;
  constexpr std::string_view kArrow = " -> ";
  if (file.size >= file.name.size()) return file;
  const std::string_view head = std::string_view(file.name).substr(0, file.name.size() - file.size);
  if (!head.ends_with(kArrow)) return file;
  file.link_target = file.name.substr(head.size());
  file.name.resize(head.size() - kArrow.size());
  return file;
}

class SleuthkitFilesystem final : public GuestFilesystem {
 public:
  SleuthkitFilesystem(ParserOptions options, std::string image, std::uint64_t sector)
      : options_(std::move(options)), image_(std::move(image)), sector_(std::to_string(sector)) {}

  Result<std::vector<GuestFile>> list(const GuestFile& directory) override {
    std::vector<std::string> command{"fls", "-i", "raw", "-o", sector_, "-u", "-m", "/", image_};
    if (!directory.handle.empty()) command.push_back(directory.handle);
    std::string output;
    if (Status ran = run_parser(options_, command, collect_into(output)); !ran) return ran.error();
    std::vector<GuestFile> entries;
    for (const std::string& line : split_at(output, "\n")) {
      auto file = parse_body_line(line);
      if (!file) return Error{"unexpected output of fls: " + sanitize_line(line, 200)};
      if (is_metadata(*file, directory)) continue;
      if (file->kind == GuestFile::Kind::link && file->link_target.empty()) {
        if (Status got = read(*file, collect_into(file->link_target)); !got) return got.error();
      }
      entries.push_back(std::move(*file));
    }
    return entries;
  }

  Status read(const GuestFile& file, const ByteSink& sink) override {
    return run_parser(options_, {"icat", "-i", "raw", "-o", sector_, image_, file.handle}, sink);
  }

 private:
  // The Sleuth Kit also lists structures of the file system, and the other attributes and streams
  // of an NTFS file. The first 24 records of NTFS are reserved.
  [[nodiscard]] bool is_metadata(const GuestFile& file, const GuestFile& directory) const {
    if (directory.handle.empty() && file.kind == GuestFile::Kind::other &&
        file.name.starts_with('$')) {
      return true;
    }
    if (type == "vfat") return file.name.ends_with("(Volume Label Entry)");
    return type == "ntfs" &&
           (file.handle.find("-48-") != std::string::npos ||
            file.name.find(':') != std::string::npos || std::atoll(file.handle.c_str()) < 24);
  }

  const ParserOptions options_;
  const std::string image_;
  const std::string sector_;
};

// Returns the first sector of the disk itself and of each partition, by name.
Result<std::map<std::string, std::uint64_t>> volumes_of(const ParserOptions& options,
                                                        const std::string& target,
                                                        const std::string& image) {
  std::string table;
  const Status ran = run_parser(
      options, {"partx", "--raw", "--noheadings", "-o", "NR,START", image}, collect_into(table), 1);
  if (!ran) return ran.error();
  std::map<std::string, std::uint64_t> volumes{{target, 0}};
  for (const std::string& line : split_at(table, "\n")) {
    const auto words = split_at(line, " ");
    if (words.size() != 2 || volumes.size() > kMaxPartitions) continue;
    volumes[target + std::to_string(std::strtoul(words[0].c_str(), nullptr, 10))] =
        std::strtoull(words[1].c_str(), nullptr, 10);
  }
  return volumes;
}

}  // namespace

Result<FoundVolumes> open_with_sleuthkit(const ParserOptions& options, const DiskPaths& images) {
  const std::set<std::string> supported{"ext2", "ext3", "ext4", "iso9660", "ntfs", "vfat"};
  FoundVolumes found;
  for (const auto& [target, image] : images) {
    const auto volumes = volumes_of(options, target, image);
    if (!volumes) return volumes.error();
    for (const auto& [name, sector] : volumes.value()) {
      std::string output;
      const Status ran = run_parser(options,
                                    {"blkid", "--probe", "-o", "value", "-s", "TYPE", "--offset",
                                     std::to_string(sector * kSectorBytes), image},
                                    collect_into(output), 2);
      if (!ran) return ran.error();
      const std::string type = sanitize_line(output, 32);
      if (supported.contains(type)) {
        found.readable.push_back(std::make_unique<SleuthkitFilesystem>(options, image, sector));
        found.readable.back()->name = name;
        found.readable.back()->type = type;
      } else if (!type.empty() && type != "swap") {
        found.others[name] = type;
      }
    }
  }
  return found;
}

}  // namespace clusterd::files
