#include "clusterd/engine/admin/commands/usable_paths.h"

#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/characters.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/config_limits.h"

namespace clusterd {
namespace {

struct UnusablePath {
  std::string key;                    // such as "storage.san.directory"
  std::optional<std::string> device;  // of a domain
  std::string path;
  Notice problem;
};

std::optional<Notice> character_problem(std::string_view path) {
  for (path = path.substr(0, utf8_prefix(path)); !path.empty();) {
    const char32_t code = take_character(path);
    if (kind_of_character(code) != CharacterKind::control) continue;
    return notice::path_has_character(character_name(code));
  }
  return std::nullopt;
}

// `added` is the number of bytes that the path of a disk can have in addition.
std::optional<Notice> length_problem(const std::string& path, std::size_t added) {
  if (path.size() + added <= kMaxDiskPath) return std::nullopt;
  return notice::path_too_long(path.size(), kMaxDiskPath - added);
}

std::optional<Notice> need_problem(const Need& need) {
  if (auto problem = character_problem(need.name)) return problem;
  if (need.kind != NeedKind::writable_file && need.kind != NeedKind::writable_device) {
    return std::nullopt;
  }
  return need.name.starts_with('/') ? length_problem(need.name, 0) : notice::path_is_relative();
}

// Collects the unusable paths of objects.
class PathFinder {
 public:
  template <class Section>
  void add_object(const std::string& key, const Section& object) {
    add_keys(key, object);
  }
  void add_object(const std::string&, const VmPolicy&) {}  // the path of a probe names no file
  void add_object(const std::string& key, const StoragePool& pool) {
    constexpr std::size_t kVolumeFile = 64;  // a slash and a name
    add_keys(key, pool);
    add(key + ".directory", pool.directory, length_problem(pool.directory, kVolumeFile));
  }
  void add_object(const std::string& key, const Repository& repository) {
    add_keys(key, repository);
    add_text(key + ".location", repository.location);
  }
  void add_object(const std::string& key, const RecoveryPlan& plan) {
    for (const auto& [from, to] : plan.disks) add_text(key + ".disks", to);
  }
  void add_object(const std::string& key, const VmDeclaration& vm) {
    for (const auto& [target, disk] : vm.hardware.disks) {
      if (!disk.image.empty())
        add_text((key + ".disks.").append(target).append(".image"), disk.image);
    }
    // The facts have the paths of the ISOs, but with question marks for most control characters.
    for (const std::string& iso : vm.hardware.isos) add_text(key + ".isos", iso);
    const std::string domain = vm.hardware.is_set() ? key : key + ".domain";
    for (const Need& need : vm.domain.needs) add(domain, need.name, need_problem(need));
    for (const auto& [device, facts] : vm.domain.devices) {
      for (const Need& need : facts.needs) {
        if (vm.hardware.is_set() && need.kind == NeedKind::readable_path) continue;
        add(domain, need.name, need_problem(need), device);
      }
    }
  }

  [[nodiscard]] const std::vector<UnusablePath>& found() const { return found_; }

 private:
  void add(const std::string& key, const std::string& path, std::optional<Notice> problem,
           std::string_view device = {}) {
    if (!problem) return;
    found_.push_back({key, std::nullopt, path, std::move(*problem)});
    if (!device.empty()) found_.back().device = device;
  }
  void add_text(const std::string& key, const std::string& path) {
    add(key, path, character_problem(path));
  }

  // The paths of a mirror, which are nested more deeply, have a stricter check of their own.
  template <class Section>
  void add_keys(const std::string& key, const Section& section) {
    schema::for_each_key(section, [&]<class T>(const schema::Key<const T>& row) {
      if (row.format.kind != schema::Kind::path) return;
      if constexpr (std::is_same_v<T, std::string>) {
        this->add_text(key + "." + row.path(), row.value);
      } else if constexpr (std::is_same_v<T, std::map<std::string, std::string>>) {
        for (const auto& [name, path] : row.value) {
          this->add_text((key + ".").append(row.path()).append(".").append(name), path);
        }
      }
    });
  }

  std::vector<UnusablePath> found_;
};

// Includes the disks that were attached to a running VM, which an export then declares.
std::set<std::string> unusable_paths_in_use(const ClusterState& state) {
  PathFinder stored;
  stored.add_object("", state.config.cluster);
  for_each_section([&](const auto& row) {
    for (const auto& [name, object] : state.config.*row.stored) stored.add_object("", object);
  });
  for (const auto& [id, vm] : state.vms) {
    if (!vm.definition.effective) continue;
    VmDeclaration running;
    running.domain = *vm.definition.effective;
    stored.add_object("", running);
  }
  std::set<std::string> paths;
  for (const UnusablePath& one : stored.found()) paths.insert(one.path);
  return paths;
}

}  // namespace

std::vector<Finding> check_new_paths(const ClusterState& state, const ChangeConfiguration& change) {
  PathFinder declared;
  if (change.upsert.cluster) declared.add_object("cluster", *change.upsert.cluster);
  for_each_section([&](const auto& row) {
    for (const auto& [name, object] : change.upsert.*row.declared) {
      declared.add_object(object_path({row.id, name}), object);
    }
  });
  if (declared.found().empty()) return {};
  const std::set<std::string> in_use = unusable_paths_in_use(state);
  // Below level 4, a restore or a rebuild is not marked as such.
  const bool may_have_existed = change.existed || state.feature_level < 4;
  std::vector<Finding> findings;
  for (const auto& [key, device, path, problem] : declared.found()) {
    if (may_have_existed || in_use.contains(path)) {
      findings.push_back(
          {key, notice::config_path_in_use_unusable(device, problem), Severity::warning});
    } else {
      findings.push_back({key, notice::config_path_unusable(device, problem)});
    }
  }
  return findings;
}

}  // namespace clusterd
