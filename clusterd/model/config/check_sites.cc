#include "clusterd/model/config/check_sites.h"

#include <algorithm>
#include <map>
#include <string>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/data/site_offer.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/standby_rules.h"

namespace clusterd {
namespace {

bool is_allowable_prefix(const std::string& prefix) {
  const bool rooted = (prefix.starts_with('/') && prefix.size() > 1) ||
                      (prefix.starts_with("rbd:") && prefix.size() > 5);
  return rooted && prefix.ends_with('/') && prefix.find("//") == prefix.npos &&
         prefix.find("/./") == prefix.npos && prefix.find("/../") == prefix.npos;
}

class SiteChecker {
 public:
  explicit SiteChecker(const Configuration& config) : config_(config) {}

  std::vector<Finding> run() && {
    for (const auto& [name, site] : config_.sites) check_site(name, site);
    for (const auto& [name, plan] : config_.recovery_plans) {
      const std::string path = "recovery_plans." + name;
      check_members(path, name, plan);
      check_mappings(path, plan);
      check_instants(path + ".instant_every", plan);
      const auto site = config_.sites.find(plan.site);
      if (site == config_.sites.end()) {
        error(path + ".site", notice::config_unknown_site(plan.site));
      } else if (plan.received) {
        check_permissions(name, plan, site->second);
      }
    }
    check_files();
    return std::move(findings_);
  }

 private:
  void error(std::string path, Notice problem) {
    findings_.push_back({std::move(path), std::move(problem)});
  }

  void check_site(const std::string& name, const Site& site) {
    const std::string path = "sites." + name;
    if (name == config_.cluster.name) error(path, notice::config_site_is_this_cluster(name));
    for (const std::string& address : site.addresses) {
      if (parse_site_address(address)) continue;
      error(path + ".addresses", notice::config_site_address_invalid(address));
    }
    for (const std::string& prefix : site.allow_paths) {
      if (!is_allowable_prefix(prefix)) {
        error(path + ".allow_paths", notice::config_allowed_path_invalid(prefix));
      } else if (const std::string* other = other_site_at(name, prefix)) {
        error(path + ".allow_paths", notice::config_allowed_paths_overlap(prefix, *other));
      }
    }
    for (const std::string& repository : site.allow_repositories) {
      if (config_.repositories.contains(repository)) continue;
      error(path + ".allow_repositories", notice::repository_unknown(repository));
    }
    if (site.backup_keep.last != 0) {
      error(path + ".backup_keep.last", notice::config_site_keeps_by_count());
    }
  }

  // Returns another site that has an allowed path or its journal below `prefix`, or nullptr.
  [[nodiscard]] const std::string* other_site_at(const std::string& own,
                                                 const std::string& prefix) const {
    const auto& shared = config_.sites.at(own).journal_dir;
    for (const auto& [name, site] : config_.sites) {
      if (name == own) continue;
      if (site.journal_dir != shared && (site.journal_dir + "/").starts_with(prefix)) return &name;
      for (const std::string& theirs : site.allow_paths) {
        if (theirs.starts_with(prefix)) return &name;
      }
    }
    return nullptr;
  }

  void check_members(const std::string& path, const std::string& name, const RecoveryPlan& plan) {
    constexpr std::size_t kMaxXml = kMaxOfferSize / 2;
    std::size_t xml_size = 0;
    for (const std::string& vm : plan.vms) {
      const std::string item = path + ".vms[" + vm + "]";
      const std::string& first = plans_.emplace(vm, name).first->second;
      if (first != name) error(item, notice::config_vm_in_two_plans(vm, first));
      const auto declared = config_.vms.find(vm);
      if (declared == config_.vms.end()) {
        error(item, notice::config_unknown_vm(vm));
        continue;
      }
      const auto xml = config_.domain_xml.find(declared->second.domain.xml);
      if (xml != config_.domain_xml.end()) xml_size += xml->second.size();
      check_rules(item, vm, declared->second, plan);
      const auto* dependencies = effective_value(config_, declared->second, &VmPolicy::start_after);
      if (dependencies == nullptr || plan.received) continue;
      for (const std::string& dependency : *dependencies) {
        if (plan.vms.contains(dependency)) continue;
        findings_.push_back(
            {item, notice::config_dependency_outside_plan(vm, dependency), Severity::warning});
      }
    }
    if (plan.vms.size() > kMaxPlanVms || xml_size > kMaxXml) {
      error(path + ".vms", notice::config_plan_too_large(kMaxPlanVms, Bytes{kMaxXml}));
    }
    for (const auto& [vm, command] : plan.after_start) {
      const std::string key = path + ".after_start." + vm;
      if (!plan.vms.contains(vm)) error(key, notice::config_vm_not_in_plan(vm));
      if (command.empty() || !command.front().starts_with('/')) {
        error(key, notice::config_after_start_invalid());
      }
    }
  }

  void check_rules(const std::string& item, const std::string& name, const VmDeclaration& vm,
                   const RecoveryPlan& plan) {
    if (plan.received) {
      const auto* backup = effective_value(config_, vm, &VmPolicy::backup);
      if (backup == nullptr || backup->keep == Retention{}) return;
      return findings_.push_back({"vms." + name + ".backup.keep",
                                  notice::config_standby_keep_unused(name, plan.site),
                                  Severity::warning});
    }
    // An empty `allow` would let the VM run on every node of the recovery site.
    const auto* rules = effective_value(config_, vm, &VmPolicy::placement);
    const auto is_mapped = [&](const auto& node) { return plan.placement.nodes.contains(node); };
    if (rules != nullptr && !rules->allow.empty() && plan.placement.rules == StandbyRules::keep &&
        std::ranges::none_of(rules->allow, is_mapped)) {
      error(item, notice::config_allowed_nodes_unmapped(name, rules->allow));
    }
  }

  void check_instants(const std::string& path, const RecoveryPlan& plan) {
    if (!plan.storage_adapter.empty() && plan.instant_every > Duration(0)) {
      error(path, notice::config_instant_with_adapter());
    } else if (plan.history < 2 * plan.instant_every) {
      error(path, notice::config_instant_needs_history(2 * plan.instant_every));
    }
  }

  void check_mappings(const std::string& path, const RecoveryPlan& plan) {
    for (const auto& [from, to] : plan.placement.labels) {
      const std::string label = from.substr(0, from.find('='));
      if (is_label(label) && (label != from || is_label(to))) continue;
      error(path + ".placement.labels", notice::config_label_mapping_invalid(from, to));
    }
    for (const auto& [from, to] : plan.repositories) {
      if (plan.received || config_.repositories.contains(from)) continue;
      error(path + ".repositories." + from, notice::repository_unknown(from));
    }
    for (const auto& [from, to] : plan.disks) {
      if (!from.starts_with('/') && from.find(':') == from.npos) {
        error(path + ".disks", notice::config_mapping_invalid(from));
      }
      if (!to.starts_with('/') && !to.starts_with("rbd:")) {
        error(path + ".disks", notice::config_mapping_invalid(to));
      }
    }
  }

  void check_permissions(const std::string& name, const RecoveryPlan& plan, const Site& site) {
    const auto require = [&](const char* key, const auto& allowed, const std::string& used) {
      if (used.empty() || allowed.contains(used)) return;
      error("sites." + plan.site + "." + key, notice::config_not_allowed_for_site(name, used, key));
    };
    require("allow_adapters", site.allow_adapters, plan.storage_adapter);
    require("allow_repositories", site.allow_repositories, plan.seed_from);
    for (const auto& [from, to] : plan.repositories) {
      require("allow_repositories", site.allow_repositories, to);
    }
    // A rule that names an exclusive node opens that node for the VM.
    for (const auto& [from, to] : plan.placement.nodes) {
      require("allow_nodes", site.allow_nodes, to);
    }
  }

  // Through its console log, a guest could otherwise write another disk, or the header of its own.
  void check_files() {
    std::map<std::string_view, const std::string*> users;
    for (const auto& [name, plan] : config_.recovery_plans) {
      for (const std::string& file : plan.files) users[file] = &name;
    }
    if (users.empty()) return;
    for (const auto& [name, vm] : config_.vms) {
      for (const auto& [key, device] : vm.domain.devices) {
        std::vector<std::string> sources = device.reads;
        sources.push_back(device.writes);
        for (const std::string& source : sources) {
          const auto user = users.find(source);
          if (user == users.end()) continue;
          error("vms." + name + ".domain", notice::config_disk_is_plan_file(source, *user->second));
        }
      }
    }
  }

  const Configuration& config_;
  std::map<std::string_view, std::string> plans_;  // by VM
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> check_sites(const Configuration& config) {
  return SiteChecker(config).run();
}

}  // namespace clusterd
