#include "clusterd/config/find_renames.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <pugixml.hpp>
#include <utility>

#include "clusterd/domain/domain.h"
#include "clusterd/domain/recovered_domain.h"
#include "clusterd/domain/values.h"
#include "clusterd/notices/renames.h"

namespace clusterd::config {
namespace {

constexpr std::size_t kMaxFormerNames = 16;  // the limit of `renamed_from`

std::optional<VmId> uuid_in_file(const VmDeclaration& vm) {
  if (!vm.hardware.is_set()) return vm.domain.uuid;
  const auto uuid = Uuid::parse(vm.hardware.uuid);
  return uuid ? std::optional(VmId{*uuid}) : std::nullopt;
}

class RenameFinder {
 public:
  RenameFinder(const Declarations& files, const Configuration& stored)
      : files_(files), stored_(stored) {
    for (const auto& [name, vm] : stored.vms) names_.emplace(vm.domain.uuid, name);
    for (const auto& [name, vm] : files.vms) {
      const auto uuid = uuid_in_file(vm);
      uuid ? find_by_uuid(name, vm, *uuid) : find_by_name(name, vm);
    }
    for (const auto& [from, to] : renames_) {
      if (!stored.vms.contains(to) || renames_.contains(to)) continue;
      findings_.push_back({"vms." + to, notice::rename_name_taken(from, to)});
    }
    if (!renames_.empty()) check_references();
  }

  [[nodiscard]] const VmRenames& renames() const { return renames_; }
  [[nodiscard]] const std::vector<Finding>& findings() const { return findings_; }

 private:
  void add(const std::string& from, const std::string& to) {
    const auto [first, is_new] = renames_.emplace(from, to);
    if (!is_new) findings_.push_back({"vms." + to, notice::rename_twice(from, first->second)});
  }

  // Returns the stored VMs that `renamed_from` newly names. The key may stay in a file for ever, so
  // a name that the stored VM lists already belongs to a later VM.
  std::vector<std::string> sources_of(const std::string& name, const VmDeclaration& vm) const {
    const auto known = stored_.vms.find(name);
    std::vector<std::string> sources;
    for (const std::string& former : vm.renamed_from) {
      const bool is_done =
          known != stored_.vms.end() && known->second.renamed_from.contains(former);
      if (former != name && !is_done && stored_.vms.contains(former)) sources.push_back(former);
    }
    // So does one that another of these VMs has given up.
    for (const std::string& source : std::vector(sources)) {
      for (const std::string& former : stored_.vms.at(source).renamed_from) {
        if (!stored_.vms.contains(former)) continue;
        if (!stored_.vms.at(former).renamed_from.contains(source)) std::erase(sources, former);
      }
    }
    return sources;
  }

  void find_by_uuid(const std::string& name, const VmDeclaration& vm, const VmId& uuid) {
    const auto known = names_.find(uuid);
    if (known == names_.end()) {
      for (const std::string& source : sources_of(name, vm)) {
        findings_.push_back({"vms." + name + ".renamed_from",
                             notice::rename_other_uuid(source, name), Severity::warning});
      }
      return;
    }
    const std::string& from = known->second;
    if (from == name) return;
    // Unless the old name has another UUID in the files, this may be a copy of its declaration.
    if (files_.vms.contains(from) && uuid_in_file(files_.vms.at(from)).value_or(uuid) == uuid) {
      return findings_.push_back({"vms." + name, notice::rename_old_name_declared(from, name)});
    }
    add(from, name);
  }

  void find_by_name(const std::string& name, const VmDeclaration& vm) {
    const std::vector<std::string> sources = sources_of(name, vm);
    if (sources.empty()) return;
    const std::string path = "vms." + name + ".renamed_from";
    if (sources.size() > 1) {
      findings_.push_back({path, notice::rename_several_sources(sources)});
    } else if (files_.vms.contains(sources.front())) {
      // The stored VM could also be the later one, in a cluster that is being rebuilt.
      findings_.push_back({path, notice::rename_old_name_declared(sources.front(), name)});
    } else {
      add(sources.front(), name);
    }
  }

  // Stored rules follow a rename. Those in the files would fail when they are applied again.
  void check_references() {
    VmRenames gone = renames_;
    std::erase_if(gone, [&](const auto& rename) { return files_.vms.contains(rename.first); });
    const auto check = [&](const std::string& path, const std::set<std::string>& names) {
      for (const std::string& name : names) {
        if (!gone.contains(name)) continue;
        findings_.push_back({fmt::format("{}[{}]", path, name),
                             notice::rename_stale_reference(name, gone.at(name))});
      }
    };
    const auto check_policy = [&](const std::string& path, const VmPolicy& policy) {
      if (policy.start_after) check(path + ".start_after", *policy.start_after);
      if (!policy.placement) return;
      check(path + ".placement.affinity", policy.placement->affinity);
      check(path + ".placement.anti_affinity", policy.placement->anti_affinity);
      check(path + ".placement.prefer.affinity", policy.placement->prefer.affinity);
      check(path + ".placement.prefer.anti_affinity", policy.placement->prefer.anti_affinity);
    };
    for (const auto& [name, vm] : files_.vms) check_policy("vms." + name, vm.policy);
    for (const auto& [name, profile] : files_.profiles) check_policy("profiles." + name, profile);
    for (const auto& [name, plan] : files_.recovery_plans) {
      check("recovery_plans." + name + ".vms", plan.vms);
    }
  }

  const Declarations& files_;
  const Configuration& stored_;
  std::map<VmId, std::string> names_;  // of the stored VMs
  VmRenames renames_;
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> apply_renames(ApplyConfiguration& request, Configuration& stored,
                                   StorageReport& storage) {
  const RenameFinder finder(request.upsert, stored);
  const VmRenames& renames = finder.renames();
  if (std::ranges::count(finder.findings(), Severity::error, &Finding::severity) != 0) {
    return finder.findings();
  }
  for (const auto& [from, to] : renames) {
    if (!request.upsert.vms.contains(from)) request.deletions.insert({ConfigSection::vms, from});
  }
  stored = with_renamed_vms(std::move(stored), renames);
  for (VolumeReport& volume : storage.volumes) {
    volume.used_by = name_after(renames, volume.used_by);
    volume.record.vm = name_after(renames, volume.record.vm);
  }
  return finder.findings();
}

std::vector<Finding> check_former_names(const Declarations& files, const Configuration& stored,
                                        const std::set<std::string>& fresh) {
  VmRenames done;
  for (const auto& [name, vm] : stored.vms) {
    if (files.vms.contains(name)) continue;
    for (const std::string& former : vm.renamed_from) done.emplace(former, name);
  }
  std::vector<Finding> findings;
  for (const auto& [name, vm] : files.vms) {
    if (stored.vms.contains(name) || uuid_in_file(vm) || fresh.contains(name)) continue;
    auto found = done.find(name);
    for (const std::string& former : vm.renamed_from) {
      if (found == done.end()) found = done.find(former);
    }
    if (found == done.end()) continue;
    findings.push_back(
        {"vms." + name, notice::rename_file_outdated(name, found->first, found->second)});
  }
  return findings;
}

std::string without_former_name(std::string xml, const std::string& vm,
                                const std::set<std::string>& former) {
  if (former.empty()) return xml;
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());  // the caller reports invalid XML
  const std::string name = domain::text_of(document.child("domain").child("name"));
  return former.contains(name) ? domain::renamed_domain(xml, vm) : xml;
}

Configuration with_renamed_domains(const Configuration& config, const VmRenames& renames) {
  Configuration renamed = with_renamed_vms(config, renames);
  for (const auto& [from, to] : renames) {
    VmDeclaration vm = renamed.vms.at(to);
    const std::string xml = domain::renamed_domain(config.domain_xml.at(vm.domain.xml).text(), to);
    vm.domain = domain::read(xml).facts;
    renamed.domain_xml.insert_or_assign(vm.domain.xml, xml);
    renamed.vms.insert_or_assign(to, std::move(vm));
  }
  return renamed;
}

Declarations declare_rename(const Configuration& stored, const std::string& from,
                            const std::string& to) {
  const Configuration renamed = with_renamed_domains(stored, {{from, to}});
  VmDeclaration vm = renamed.vms.at(to);
  vm.renamed_from.erase(to);
  if (vm.renamed_from.size() == kMaxFormerNames) vm.renamed_from.erase(vm.renamed_from.begin());
  vm.renamed_from.insert(from);
  Declarations declared;
  declared.domain_xml.insert_or_assign(vm.domain.xml, renamed.domain_xml.at(vm.domain.xml));
  declared.vms.insert_or_assign(to, std::move(vm));
  return declared;
}

}  // namespace clusterd::config
