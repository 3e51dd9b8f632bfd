#include "clusterd/config/declarations_file.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "clusterd/config/agent_options.h"
#include "clusterd/config/domain_file.h"
#include "clusterd/config/find_renames.h"
#include "clusterd/config/guest_files.h"
#include "clusterd/config/image_choice.h"
#include "clusterd/config/input_files.h"
#include "clusterd/config/input_limits.h"
#include "clusterd/config/plan_excerpt.h"
#include "clusterd/config/profile_hardware.h"
#include "clusterd/config/read_sections.h"
#include "clusterd/config/time_zone.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/render.h"

namespace clusterd::config {
namespace {

namespace fs = std::filesystem;

constexpr const char* kVmNeedsDisks =
    "the VM needs `disks`, or else `domain`: a file with its libvirt XML";

// The exports of release 0.1.0 have no quotes around odd characters, and must rebuild a cluster.
bool has_form_of_export(std::string_view text) {
  std::size_t at = 0;
  for (const char* section : {"\nfence_devices:", "\nnodes:", "\nprofiles:", "\nvms:"}) {
    at = text.find(section, at);
  }
  return text.starts_with("cluster:\n  name: ") && at != text.npos;
}

class Loader {
 public:
  Loader(const AgentMetadata& metadata, Purpose purpose, StoredConfiguration fetch_stored = {})
      : metadata_(metadata), purpose_(purpose), fetch_stored_(std::move(fetch_stored)) {}

  LoadedDeclarations load(std::set<std::string> paths) {
    const std::string first = paths.empty() ? "" : *paths.begin();
    if (paths.erase("-") != 0) read_pipe("<stdin>", stdin);
    auto files = find_yaml_files(paths, out_.errors);
    check_total_size(files);
    if (!session_.is_over_limit) GuestFiles::order(files);
    for (const auto& file : files) {
      if (!session_.is_over_limit) read_file(file, paths.contains(file));
    }
    check_disks_of_profiles();
    store_in_order();
    for (const Finding& finding : check_request_size(out_.declarations)) {
      exceed(find_place(out_.places, finding.path).value_or(Place{first}),
             finding.path + ": " + render(finding.notice));
    }
    // The checks of the whole would take long, and their findings would follow from these errors.
    if (session_.is_over_limit || out_.errors.left_out() != 0) {
      out_.declarations = {};
      out_.domain_files.clear();
    }
    out_.errors.sort();
    return std::move(out_);
  }

  LoadedDeclarations parse(const std::string& origin, const std::string& text) {
    reads_domains_ = false;
    read_text(origin, text);
    store_in_order();
    return std::move(out_);
  }

 private:
  // Inserting into a SharedMap in any other order takes quadratic time.
  void store_in_order() {
    for (auto& [name, vm] : vms_) out_.declarations.vms.emplace(name, std::move(vm));
    for (auto& [digest, xml] : xml_) out_.declarations.domain_xml.emplace(digest, std::move(xml));
  }

  // The plan of a change examines the VMs whose profile is only in the stored configuration.
  void check_disks_of_profiles() {
    const auto& profiles = out_.declarations.profiles;
    for (const auto& [name, place] : without_disks_) {
      const auto profile = profiles.find(vms_.at(name).profile);
      if (profile == profiles.end()) continue;
      const std::optional<VmHardware>& hardware = profile->second.hardware;
      if ((hardware && hardware->is_set()) || out_.errors.count_if_full()) continue;
      out_.errors.push_back({place, fmt::format("vms.{}: {}", name, kVmNeedsDisks)});
    }
  }

  void exceed(Place place, std::string message) {
    out_.errors.push_back({std::move(place), std::move(message)});
    session_.is_over_limit = true;
  }

  void check_total_size(const std::vector<std::string>& files) {
    std::uintmax_t total = 0;
    for (const std::string& file : files) {
      std::error_code problem;  // reading the file reports it
      const std::uintmax_t size = fs::file_size(file, problem);
      total += problem ? 0 : size;
      if (total <= kMaxYamlBytes) continue;
      return exceed({file},
                    fmt::format("too much YAML ({} bytes with this file): the limit for all "
                                "files together is {} MiB",
                                total, kMaxYamlBytes >> 20));
    }
  }

  void read_file(const std::string& file, bool is_argument) {
    std::error_code problem;
    if (fs::is_fifo(file, problem)) return read_pipe(file, nullptr);
    directory_ = fs::path(file).parent_path();
    auto text = read_text_file(file, kMaxYamlBytes, out_.errors);
    if (text && !guest_files_.is_data(file, *text, is_argument)) read_text(file, std::move(*text));
  }

  void read_pipe(const std::string& name, std::FILE* stream) {
    directory_.clear();
    auto text = read_text_stream(name, stream, kMaxYamlBytes, out_.errors);
    if (!text) return;
    if (text->empty()) {
      out_.errors.push_back({{name}, "no input: the command that writes it may have failed"});
    }
    read_text(name, std::move(*text));
  }

  void read_text(const std::string& file, std::string text) {
    session_.checks_bare_text = reads_domains_ && !has_form_of_export(text);
    const auto documents =
        YamlValue::documents(file, std::move(text), session_, out_.errors, out_.places);
    if (!documents) return;
    for (const YamlValue& root : *documents) read_document(root);
  }

  static void read_cluster(const YamlValue& section, ClusterSettings& cluster) {
    read_section(section, cluster);
    if (cluster.time_zone.empty()) return;
    if (auto offsets = read_time_zone(cluster.time_zone)) {
      cluster.utc_offsets = std::move(*offsets);
    } else {
      reject_time_zone(section);
    }
  }

  static void reject_time_zone(const YamlValue& section) {
    section.find("time_zone")
        ->error(
            "unknown time zone: expected a name such as Europe/Berlin, as `timedatectl "
            "list-timezones` prints it");
  }

  void read_document(const YamlValue& root) {
    if (const auto mark = root.find("outdated_version")) {
      return mark->error(
          "these files are an earlier configuration, whose disks and fence targets may be "
          "outdated. Use `clusterctl config rollback`, or copy what you need to your current "
          "files");
    }
    auto& d = out_.declarations;
    YamlValue::Keys readers;
    readers["cluster"] = [&](const YamlValue& v) {
      if (v.is_null()) return;
      claim(v);
      read_cluster(v, d.cluster.emplace());
    };
    for_each_section(
        [&](const auto& row) { readers[row.key] = this->reader_for(d.*row.declared); });
    root.keys(readers);
  }

  template <class Map>
  YamlValue::Visit reader_for(Map& objects) {
    return [this, &objects](const YamlValue& section) {
      section.entries(
          [&](const std::string& name, const YamlValue& v) { this->add(objects, name, v); });
    };
  }

  // Records an error if another file or document has declared the same object.
  void claim(const YamlValue& v) {
    const auto [first, is_new] = declared_.emplace(v.path(), v.place());
    if (is_new) return;
    v.error(fmt::format("already declared at {}:{}", first->second.file, first->second.line));
  }

  template <class Object>
  void add(std::map<std::string, Object>& into, const std::string& name, const YamlValue& v) {
    Object object;
    read_section(v, object);
    claim(v);
    into.emplace(name, std::move(object));
    if constexpr (std::is_same_v<Object, FenceDevice>) check_device(v, into.at(name));
  }

  void add(std::map<std::string, VmPolicy>& into, const std::string& name, const YamlValue& v) {
    ProfileKeys profile;
    std::optional<YamlValue> seed;
    const auto cloud_init = [&](const YamlValue& value) { seed = value; };
    read_section(v, profile, {{"cloud_init", cloud_init}});
    read_seed(seed, profile.hardware);
    resolve_hardware(v, profile.hardware);
    for (const std::string& path : keys_of_one_vm(profile.hardware)) {
      v.find(path).value_or(v).error("each VM needs its own value, so a profile cannot set it");
    }
    if (profile.hardware != VmHardware{}) profile.policy.hardware = std::move(profile.hardware);
    claim(v);
    into.emplace(name, std::move(profile.policy));
  }

  void add(VmDeclarations&, const std::string& name, const YamlValue& v) {
    VmDeclaration vm = read_vm(name, v);
    claim(v);
    vms_.emplace(name, std::move(vm));
  }

  VmDeclaration read_vm(const std::string& name, const YamlValue& value) {
    VmDeclaration vm;
    std::optional<std::string> file;
    const auto domain = [&](const YamlValue& v) {
      file = v.text(schema::formats::text(limits::kDetail));
    };
    std::optional<YamlValue> seed;
    const auto cloud_init = [&](const YamlValue& v) { seed = v; };
    const bool is_map = read_section(value, vm, {{"domain", domain}, {"cloud_init", cloud_init}});
    read_seed(seed, vm.hardware);
    // The name in the XML depends on `renamed_from`, which may be a later key.
    if (file && reads_domains_) read_domain_file(name, *file, *value.find("domain"), vm);
    if (is_map) check_source_of_xml(name, value, vm);
    resolve_hardware(value, vm.hardware);
    if (!vm.profile.empty() && !value.has("domain")) {
      record_empty_keys(vm, [&](const std::string& path) {
        const auto given = value.find(path);
        return given && !given->is_null();
      });
    }
    return vm;
  }

  void read_seed(const std::optional<YamlValue>& seed, VmHardware& hardware) {
    const auto base = reads_domains_ ? std::optional(directory_) : std::nullopt;
    if (seed) guest_files_.read(*seed, base, hardware, out_.errors);
  }

  // Checks the time zone, and makes the paths absolute.
  void resolve_hardware(const YamlValue& value, VmHardware& hardware) const {
    // UTC, the default, needs no database.
    const std::string& zone = hardware.time_zone;
    if (!zone.empty() && zone != "UTC" && !read_time_zone(zone)) reject_time_zone(value);
    const auto resolve_path = [&](std::string& path) {
      if (!path.empty() && reads_domains_)
        path = fs::absolute(directory_ / path).lexically_normal();
    };
    for (auto& [target, disk] : hardware.disks) {
      if (disk.image.empty() || !reads_domains_) continue;
      disk.image = absolute_image_path(directory_ / disk.image);
    }
    std::ranges::for_each(hardware.isos, resolve_path);
  }

  // The XML is either in a file or generated, so each key belongs to one of the two.
  void check_source_of_xml(const std::string& name, const YamlValue& value, VmDeclaration& vm) {
    if (value.has("domain")) {
      schema::for_each_key(vm.hardware, [&](const auto& key) {
        const auto found = value.find(key.path());
        if (found)
          found->error("with `domain`, the XML describes the hardware. Remove one of them");
      });
      vm.hardware = {};
    } else if (vm.hardware.is_set() || (purpose_ == Purpose::apply && !vm.profile.empty())) {
      if (!vm.hardware.is_set() && !vms_.contains(name)) without_disks_[name] = value.place();
      const auto sizes = value.find("disk_sizes");
      if (sizes) sizes->error("without `domain`, each disk has its own `size`");
    } else if (purpose_ == Purpose::apply && !value.has("disks") && !value.has("isos")) {
      value.error(kVmNeedsDisks);
    }
  }

  void read_domain_file(const std::string& vm, const std::string& relative_path,
                        const YamlValue& value, VmDeclaration& declaration) {
    const fs::path path = directory_ / relative_path;
    std::error_code problem;
    // After a symbolic link to a directory, ".." leads elsewhere than the shorter name suggests.
    const fs::path shorter = path.lexically_normal();
    const bool is_same =
        shorter.native() == path.native() || fs::equivalent(path, shorter, problem);
    const std::string file = (is_same ? shorter : path).string();
    if (!fs::exists(file, problem)) {
      value.error("no such file: " + sanitize_line(file));
      return;
    }
    auto xml = read_text_file(file, limits::kDomainXml, out_.errors);
    if (!xml) return;
    xml = without_former_name(std::move(*xml), vm, declaration.renamed_from);
    if (fetch_stored_ && xml_.size() >= kMaxExcerptVms)
      stored_ = std::exchange(fetch_stored_, {})();
    const bool is_stored = stored_ != nullptr && stored_->vms.contains(vm);
    auto facts =
        read_domain(file, *xml, vm, out_.errors, is_stored ? &stored_->vms.at(vm).domain : nullptr);
    if (!facts) return;
    xml_.emplace(facts->xml, compressed(facts->xml, *xml));
    out_.domain_files.emplace(facts->xml, file);
    declaration.domain = std::move(*facts);
  }

  // Decompressing is several times faster than compressing.
  [[nodiscard]] CompressedText compressed(Digest digest, const std::string& xml) const {
    if (stored_ == nullptr) return xml;
    const auto known = stored_->domain_xml.find(digest);
    if (known == stored_->domain_xml.end() || known->second.text() != xml) return xml;
    return known->second;
  }

  void check_device(const YamlValue& value, const FenceDevice& device) {
    if (!metadata_ || device.agent.empty()) return;
    auto known = metadata_cache_.find(device.agent);
    if (known == metadata_cache_.end()) {
      known = metadata_cache_.emplace(device.agent, metadata_(device.agent)).first;
    }
    if (known->second) {
      check_agent_options(value.path(), device, known->second.value(), out_.places, out_.errors);
      return;
    }
    const auto place = find_place(out_.places, value.path() + ".agent");
    out_.errors.push_back(
        {place.value_or(value.place()), value.path() + ".agent: " + known->second.error().message});
  }

  const AgentMetadata& metadata_;
  const Purpose purpose_;
  StoredConfiguration fetch_stored_;  // empty once it has been called
  const Configuration* stored_ = nullptr;
  bool reads_domains_ = true;
  fs::path directory_;  // the base of the relative paths in the current file
  YamlSession session_;
  GuestFiles guest_files_;
  Places declared_;
  std::map<std::string, Place> without_disks_;  // the VMs that need those of their profile
  std::map<std::string, VmDeclaration> vms_;
  std::map<Digest, CompressedText> xml_;
  std::map<std::string, Result<std::string>> metadata_cache_;
  LoadedDeclarations out_;
};

}  // namespace

LoadedDeclarations load_declarations(const std::string& path, const AgentMetadata& metadata,
                                     Purpose purpose) {
  return Loader(metadata, purpose).load({path});
}

LoadedDeclarations load_declarations(const std::set<std::string>& paths,
                                     const AgentMetadata& metadata, Purpose purpose) {
  return Loader(metadata, purpose).load(paths);
}

LoadedDeclarations reload_declarations(const std::set<std::string>& paths,
                                       const AgentMetadata& metadata,
                                       const StoredConfiguration& stored) {
  return Loader(metadata, Purpose::apply, stored).load(paths);
}

LoadedDeclarations parse_declarations(const std::string& origin, const std::string& text) {
  const AgentMetadata none;
  return Loader(none, Purpose::plan).parse(origin, text);
}

std::optional<Place> find_place(const Places& places, std::string path) {
  while (!path.empty()) {
    const auto found = places.find(path);
    if (found != places.end()) return found->second;
    const auto cut = path.find_last_of(".[");
    path.resize(cut == std::string::npos ? 0 : cut);
  }
  return std::nullopt;
}

}  // namespace clusterd::config
