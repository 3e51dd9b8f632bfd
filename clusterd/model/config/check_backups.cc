#include "clusterd/model/config/check_backups.h"

#include <algorithm>
#include <map>
#include <string>
#include <string_view>

#include "clusterd/model/config/time_window.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_server.h"

namespace clusterd {
namespace {

bool starts_with_any(std::string_view text, std::initializer_list<std::string_view> prefixes) {
  return std::any_of(prefixes.begin(), prefixes.end(),
                     [&](std::string_view prefix) { return text.starts_with(prefix); });
}

// Returns the part before the '@' of a location with a URL such as scheme://user:password@host.
std::string_view user_part_of(std::string_view location) {
  const std::size_t scheme = location.find("://");
  if (scheme == location.npos) return {};
  std::string_view authority = location.substr(scheme + 3);
  authority = authority.substr(0, authority.find('/'));
  const std::size_t user_end = authority.rfind('@');
  return authority.substr(0, user_end == authority.npos ? 0 : user_end);
}

// Other variables, such as LD_PRELOAD or RESTIC_REPOSITORY, would change what the mover does.
bool is_repository_credential(std::string_view name) {
  const auto is_allowed = [](char c) {
    return (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
  };
  return name == kPasswordSecret || name == kRestPasswordSecret ||
         (starts_with_any(name, {"AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "ST_"}) &&
          std::all_of(name.begin(), name.end(), is_allowed));
}

class BackupChecker {
 public:
  explicit BackupChecker(const Configuration& config) : config_(config) {}

  std::vector<Finding> run() && {
    for (const auto& [name, repository] : config_.repositories) check_repository(name, repository);
    for (const auto& [name, profile] : config_.profiles) {
      if (profile.backup) check_policy("profiles." + name + ".backup", *profile.backup);
    }
    for (const auto& [name, vm] : config_.vms) {
      if (vm.policy.backup) check_policy("vms." + name + ".backup", *vm.policy.backup);
    }
    return std::move(findings_);
  }

 private:
  void check_repository(const std::string& name, const Repository& repository) {
    const std::string path = "repositories." + name;
    std::string_view location = repository.location;
    if (!starts_with_any(location, {"/", "sftp:", "s3:", "rest:", "azure:", "b2:", "gs:", "swift:",
                                    "rclone:"})) {
      findings_.push_back({path + ".location", notice::repository_location_invalid()});
    } else if (user_part_of(location).find(':') != location.npos) {
      findings_.push_back({path + ".location", notice::repository_location_secret()});
    }
    // Two names for one repository would each have their own slots and exclusive jobs.
    while (location.ends_with('/')) location.remove_suffix(1);
    const std::string& first = names_.emplace(location, name).first->second;
    if (first != name) findings_.push_back({path + ".location", notice::repository_same_as(first)});
    if (!repository.secrets.contains(kPasswordSecret)) {
      findings_.push_back({path + ".secrets", notice::repository_password_missing()});
    }
    for (const auto& [key, file] : repository.secrets) {
      if (is_repository_credential(key)) continue;
      findings_.push_back({path + ".secrets." + key, notice::repository_secret_invalid()});
    }
    if (repository.secrets.contains(kRestPasswordSecret) &&
        (!location.starts_with("rest:https://") || user_part_of(location).empty())) {
      findings_.push_back({path + ".location", notice::repository_login_invalid()});
    }
    if (repository.append_only && !location.starts_with("rest:")) {
      findings_.push_back({path + ".append_only", notice::repository_append_only_invalid()});
    }
    check_copy(path, name, repository.copy_to);
    check_window(path, repository.window);
  }

  void check_policy(const std::string& path, const BackupPolicy& policy) {
    if (policy == BackupPolicy{}) return;
    if (policy.repository.empty()) {
      findings_.push_back({path, notice::backup_repository_missing()});
    } else {
      check_reference(path + ".repository", policy.repository);
    }
    check_copy(path, policy.repository, policy.copy_to);
    check_window(path, policy.window);
  }

  void check_reference(const std::string& path, const std::string& name) {
    if (config_.repositories.contains(name)) return;
    findings_.push_back({path, notice::repository_unknown(name)});
  }

  void check_copy(const std::string& path, const std::string& from, const std::string& to) {
    if (to.empty()) return;
    check_reference(path + ".copy_to", to);
    if (to == from) findings_.push_back({path + ".copy_to", notice::repository_copy_to_itself()});
  }

  void check_window(const std::string& path, const std::string& window) {
    if (window.empty() || TimeWindow::parse(window, config_.cluster.utc_offsets)) return;
    findings_.push_back({path + ".window", notice::backup_window_invalid(window)});
  }

  const Configuration& config_;
  std::map<std::string_view, std::string> names_;  // by location
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> check_backups(const Configuration& config) {
  return BackupChecker(config).run();
}

}  // namespace clusterd
