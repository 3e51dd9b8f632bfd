#include "clusterd/backup/mover/segment_files.h"

#define FUSE_USE_VERSION 31
#include <fmt/core.h>
#include <fuse.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <utility>

#include "clusterd/backup/mover/context.h"
#include "clusterd/base/digest.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::mover {

// restic reads two files at a time.
constexpr std::size_t kMaxLoadedSegments = 16;

// All callbacks run on one thread.
struct SegmentFiles::State {
  struct Segment {
    std::size_t disk = 0;
    std::uint64_t index = 0;
    auto operator<=>(const Segment&) const = default;
  };
  // The segments of a folder are not listed, because there are many.
  struct Folder {
    std::set<std::string> names;
    std::optional<Segment> first;
  };

  Manifest& manifest;
  const Stamp stamp;
  std::vector<block::NbdSource>& sources;
  std::atomic<bool>& stop;
  std::map<std::string, std::string> files{};  // by absolute path
  std::map<std::string, Folder, std::less<>> folders{};
  std::map<Segment, std::string> loaded{};  // until restic has read their last byte
  bool has_all_digests = false;
  std::atomic<std::uint64_t> bytes_read{0};
  std::mutex mutex{};
  std::optional<Failure> failure{};  // guarded by mutex, as is `difference`
  std::optional<DiskDifference> difference{};
  std::string directory{};
  fuse* session = nullptr;
  std::thread thread{};

  static State& current() { return *static_cast<State*>(fuse_get_context()->private_data); }

  void add_to_folders(const std::string& path) {
    const std::size_t slash = path.rfind('/');
    const std::string parent = slash == 0 ? "/" : path.substr(0, slash);
    if (folders[parent].names.insert(path.substr(slash + 1)).second && slash != 0) {
      add_to_folders(parent);
    }
  }

  std::uint64_t folder_end(const Segment& first) const {
    return std::min<std::uint64_t>(first.index + kSegmentsPerFolder,
                                   manifest.disks[first.disk].stamps.size());
  }

  std::optional<Segment> find_segment(std::string_view path) const {
    const std::size_t slash = path.rfind('/');
    const auto folder = folders.find(path.substr(0, slash));
    if (folder == folders.end() || !folder->second.first) return std::nullopt;
    const Segment& first = *folder->second.first;
    std::uint64_t index = 0;
    const char* end = path.data() + path.size();
    if (std::from_chars(path.data() + slash + 1, end, index).ptr != end || index < first.index ||
        index >= folder_end(first) || !has_file({first.disk, index})) {
      return std::nullopt;
    }
    return Segment{first.disk, index};
  }

  bool has_file(const Segment& segment) const {
    return manifest.disks[segment.disk].stamps[segment.index] != kZeroSegment;
  }

  std::uint64_t length_of(const Segment& segment) const {
    return manifest.disks[segment.disk].segment_length(segment.index);
  }

  void fail(Failure cause, std::optional<DiskDifference> found = std::nullopt) {
    const std::lock_guard lock(mutex);
    failure = std::move(cause);
    difference = std::move(found);
  }

  // Reads a segment into `loaded`, unless it is there, and sets or checks its digest.
  void load(const Segment& segment) {
    if (failure || loaded.contains(segment)) return;
    if (loaded.size() == kMaxLoadedSegments) {
      return fail({FailureCode::internal, "restic has not read the segments in their order"});
    }
    ManifestDisk& disk = manifest.disks[segment.disk];
    const std::uint64_t start = segment.index * disk.segment_size;
    std::string& bytes = loaded[segment];
    bytes.resize(length_of(segment));
    if (const Status read = sources[segment.disk].read(bytes.data(), start, bytes.size()); !read) {
      return fail(source_failure(read.error()));
    }
    bytes_read += bytes.size();
    Digest& digest = disk.digests[segment.index];
    if (digest == Digest{}) {
      digest = digest_of(bytes);
    } else if (digest != digest_of(bytes)) {
      fail({FailureCode::source_failed,
            fmt::format("the disk {} has changed unnoticed at byte {}", disk.target, start)},
           DiskDifference{disk.target, start, bytes.size()});
    }
  }

  // restic reads the manifest last, but may not have begun with the segments just before it.
  void complete_manifest() {
    if (std::exchange(has_all_digests, true)) return;
    for (Segment at; at.disk < manifest.disks.size(); ++at.disk) {
      const std::vector<Digest>& digests = manifest.disks[at.disk].digests;
      for (at.index = 0; at.index < digests.size(); ++at.index) {
        if (has_file(at) && digests[at.index] == Digest{}) load(at);
      }
    }
    const std::lock_guard lock(mutex);
    files[manifest_path()] = encode_manifest(manifest);
  }

  static std::string manifest_path() { return fmt::format("/{}", kManifestFile); }

  static void* initialize(fuse_conn_info*, fuse_config* config) {
    config->use_ino = 1;
    config->direct_io = 1;  // a backup must not displace the host's page cache
    config->entry_timeout = config->attr_timeout = 3600;
    return &current();
  }

  static int get_attributes(const char* path, struct stat* info, fuse_file_info*) {
    const State& self = current();
    Stamp modified = 0;
    *info = {};
    info->st_mode = S_IFREG | 0400;
    if (const auto segment = self.find_segment(path)) {
      info->st_size = static_cast<off_t>(self.length_of(*segment));
      modified = self.manifest.disks[segment->disk].stamps[segment->index];
    } else if (const auto file = self.files.find(path); file != self.files.end()) {
      info->st_size = static_cast<off_t>(file->second.size());
      modified = self.stamp;
    } else if (self.folders.contains(path)) {
      info->st_mode = S_IFDIR | 0700;
    } else {
      return -ENOENT;
    }
    // restic stores these values. If they are constant, it can share unchanged folders.
    info->st_ino = digest_of(path).value >> 32;
    info->st_nlink = 1;
    info->st_mtim = {modified / 1'000'000'000, modified % 1'000'000'000};
    return 0;
  }

  static int read_folder(const char* path, void* buffer, fuse_fill_dir_t fill, off_t,
                         fuse_file_info*, fuse_readdir_flags) {
    const State& self = current();
    const auto found = self.folders.find(path);
    if (found == self.folders.end()) return -ENOENT;
    std::set<std::string> names = found->second.names;
    if (const auto& first = found->second.first) {
      for (std::uint64_t index = first->index; index < self.folder_end(*first); ++index) {
        if (!self.has_file({first->disk, index})) continue;
        const std::string segment = segment_path(self.manifest.disks[first->disk].target, index);
        names.insert(segment.substr(segment.rfind('/') + 1));
      }
    }
    for (const std::string& name : names) {
      if (fill(buffer, name.c_str(), nullptr, 0, fuse_fill_dir_flags{}) != 0) return -ENOMEM;
    }
    return 0;
  }

  static int read_file(const char* path, char* buffer, std::size_t wanted, off_t position,
                       fuse_file_info*) {
    State& self = current();
    const auto offset = static_cast<std::uint64_t>(position);
    const auto copy_from = [&](std::string_view bytes) {
      if (self.failure) return -EIO;  // only this thread writes it
      return offset < bytes.size() ? static_cast<int>(bytes.copy(buffer, wanted, offset)) : 0;
    };
    if (path == manifest_path()) self.complete_manifest();
    if (const auto file = self.files.find(path); file != self.files.end()) {
      return copy_from(file->second);
    }
    const auto segment = self.find_segment(path);
    if (!segment) return -ENOENT;
    if (offset >= self.length_of(*segment)) return 0;
    self.load(*segment);
    const int size = copy_from(self.loaded[*segment]);
    if (offset + wanted >= self.length_of(*segment)) self.loaded.erase(*segment);
    return size;
  }
};

SegmentFiles::SegmentFiles(Manifest& manifest, Stamp stamp, std::vector<block::NbdSource>& sources,
                           std::atomic<bool>& stop)
    : state_(new State{manifest, stamp, sources, stop}) {
  state_->files[State::manifest_path()] = encode_manifest(manifest);
  for (const auto& [name, bytes] : manifest.files) state_->files["/files/" + name] = bytes;
  for (const auto& file : state_->files) state_->add_to_folders(file.first);
  for (std::size_t disk = 0; disk < manifest.disks.size(); ++disk) {
    for (std::uint64_t i = 0; i < manifest.disks[disk].stamps.size(); ++i) {
      if (!state_->has_file({disk, i})) continue;
      const std::string path = "/" + segment_path(manifest.disks[disk].target, i);
      const std::string folder = path.substr(0, path.rfind('/'));
      const State::Segment first{disk, i - i % kSegmentsPerFolder};
      state_->folders[folder].first = first;
      state_->add_to_folders(folder);
      i = state_->folder_end(first) - 1;
    }
  }
}

SegmentFiles::~SegmentFiles() {
  if (state_->thread.joinable()) {
    state_->stop = true;
    // MNT_FORCE aborts the connection, which ends the thread's loop.
    ::umount2(state_->directory.c_str(), MNT_FORCE | MNT_DETACH);
    state_->thread.join();
    fuse_unmount(state_->session);
  }
  if (state_->session != nullptr) fuse_destroy(state_->session);
}

std::optional<Failure> SegmentFiles::mount(const std::string& directory) {
  fuse_operations operations{};
  operations.init = State::initialize;
  operations.getattr = State::get_attributes;
  operations.readdir = State::read_folder;
  operations.read = State::read_file;
  std::string program = "clusterd-mover";
  std::string options = "-oro,fsname=clusterd-mover";
  char* words[] = {program.data(), options.data()};
  fuse_args arguments = FUSE_ARGS_INIT(2, words);
  state_->directory = directory;
  state_->session = fuse_new(&arguments, &operations, sizeof operations, state_.get());
  fuse_opt_free_args(&arguments);
  if (state_->session == nullptr || (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST) ||
      fuse_mount(state_->session, directory.c_str()) != 0) {
    return Failure{FailureCode::internal,
                   "cannot mount a FUSE file system; check that /dev/fuse exists and that the "
                   "kernel module fuse is loaded"};
  }
  state_->thread =
      start_thread_without_signals([session = state_->session] { fuse_loop(session); });
  return std::nullopt;
}

std::uint64_t SegmentFiles::file_count() const {
  std::uint64_t count = state_->files.size();
  for (const ManifestDisk& disk : state_->manifest.disks) {
    for (const Stamp stamp : disk.stamps) count += stamp == kZeroSegment ? 0 : 1;
  }
  return count;
}

std::uint64_t SegmentFiles::total_size() const {
  std::uint64_t size = 0;
  const std::lock_guard lock(state_->mutex);
  for (const auto& file : state_->files) size += file.second.size();
  for (const ManifestDisk& disk : state_->manifest.disks) size += disk.data_bytes();
  return size;
}

std::uint64_t SegmentFiles::bytes_read() const {
  return state_->bytes_read;
}

std::optional<Failure> SegmentFiles::failure() const {
  const std::lock_guard lock(state_->mutex);
  return state_->failure;
}

std::optional<DiskDifference> SegmentFiles::difference() const {
  const std::lock_guard lock(state_->mutex);
  return state_->difference;
}

}  // namespace clusterd::mover
