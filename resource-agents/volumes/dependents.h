// Finds the images that depend on given files or devices: by being another name of one, or by
// having one as a backing file or a data file at any depth (V15). Every call can block on a
// storage.
#pragma once

#include <sys/stat.h>

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/model/vm/volume.h"
#include "clusterd/os/storage_user.h"

namespace clusterd::volumes {

class DependentFinder {
 public:
  // Files that root may not access are accessed as `fallback`.
  explicit DependentFinder(StorageUser fallback) : fallback_(fallback) {}

  // Adds a volume whose dependents are wanted. `path` is empty for an RBD image, and may be
  // missing. Add all volumes before the first disk.
  void add_volume(const VolumeName& volume, const std::string& path);

  // Examines a disk of a VM or of a job, which `label` names in the result. Returns nullopt if its
  // whole chain was read, an empty string if the disk is missing, and otherwise the cause.
  std::optional<std::string> add_disk(const std::string& label, const std::string& path,
                                      bool has_header);
  // Examines any other file of a storage. Only what its header names counts.
  void add_file(const std::string& path);

  // Returns the first disk or file that was found to need each volume.
  [[nodiscard]] const std::map<VolumeName, std::string>& dependents() const { return dependents_; }

 private:
  struct File {
    std::string name;  // without its directory, and after all symbolic links
    struct stat status{};
  };
  struct Wanted {
    VolumeName volume;
    std::string path;
    File file;
  };

  // Returns nullopt with the cause in errno.
  [[nodiscard]] std::optional<File> find(const std::string& path) const;
  void match(const std::string& label, const File& file, const std::string& except);
  void match_text(const std::string& label, const std::string& text, const std::string& except);
  std::optional<std::string> follow(const std::string& label, std::string path);

  StorageUser fallback_;
  std::map<VolumeName, std::string> paths_;
  // By the inode or the device number, and by the file's name.
  std::multimap<std::string, Wanted> wanted_;
  std::set<std::string> examined_;
  std::map<VolumeName, std::string> dependents_;
};

}  // namespace clusterd::volumes
