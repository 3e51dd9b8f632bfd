#include "resource-agents/libvirt/stores/firmware_store.h"

#include <fmt/core.h>

#include <filesystem>
#include <pugixml.hpp>
#include <set>
#include <sstream>
#include <string_view>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/vm/identity_mark.h"
#include "clusterd/os/file.h"
#include "clusterd/os/space_reserve.h"
#include "clusterd/os/trusted_path.h"
#include "resource-agents/libvirt/files/tpm_state.h"
#include "resource-agents/libvirt/firmware/file_marker.h"

namespace clusterd::libvirt {
namespace {

const char* firmware_name(FirmwareKind kind) {
  return kind == FirmwareKind::uefi ? "UEFI variables" : "TPM state";
}

// Returns the path that the <nvram> element gives; empty if libvirt chooses it.
std::string explicit_nvram(const pugi::xml_node& nvram) {
  const std::string source = nvram.child("source").attribute("file").value();
  return source.empty() ? std::string(trimmed(nvram.text().get())) : source;
}

bool has_nvram_file(const pugi::xml_node& os) {
  const auto is = [](const pugi::xml_attribute& attribute, std::string_view value) {
    return attribute.value() == value;
  };
  const auto loader = os.child("loader");
  const auto type = os.child("nvram").attribute("type");
  if (is(loader.attribute("stateless"), "yes") || (type && !is(type, "file"))) return false;
  if (!explicit_nvram(os.child("nvram")).empty()) return true;
  if (is(loader.attribute("type"), "rom")) return false;
  return is(os.attribute("firmware"), "efi") ||
         (is(loader.attribute("type"), "pflash") && is(loader.attribute("readonly"), "yes"));
}

// Returns the format of the UEFI variables that the XML demands; empty if libvirt chooses it.
std::string declared_variables_format(const pugi::xml_node& os) {
  if (os.child("varstore")) return "json";  // since libvirt 12.1
  for (const auto& format :
       {os.child("nvram").attribute("format"), os.child("nvram").attribute("templateFormat"),
        os.child("loader").attribute("format")}) {
    if (format) return format.value();
  }
  return "";
}

std::string variables_format_of(const std::string& path) {
  return path.ends_with(".json") ? "json" : path.ends_with(".qcow2") ? "qcow2" : "raw";
}

// The content must never choose the format: a guest could forge a header that names a host file.
Status check_variables_format(const std::string& path, const std::string& bytes) {
  const char* found = bytes.starts_with("QFI\xfb") ? "qcow2"
                      : bytes.starts_with('{')     ? "json"
                                                   : "raw";
  if (variables_format_of(path) == found) return ok_status();
  return Error{fmt::format(
      "the UEFI variables for {} have the format {}; declare the file with <nvram format=...>, or "
      "with <varstore> for json",
      path, found)};
}

std::string explicit_variables(const pugi::xml_node& os) {
  const auto varstore = os.child("varstore");
  return varstore ? varstore.attribute("path").value() : explicit_nvram(os.child("nvram"));
}

// Returns the file of the UEFI variables, or an empty text. libvirt names it after the format of
// the firmware that it selects, which only the XML or the name in `captured` can show.
std::string variables_path(const std::filesystem::path& nvram_dir, const std::string& name,
                           const pugi::xml_node& os, const FirmwareFiles& captured) {
  if (!os.child("varstore") && !has_nvram_file(os)) return "";
  if (std::string path = explicit_variables(os); !path.empty()) return path;
  const auto file = captured.find(FirmwareKind::uefi);
  const std::string last = file == captured.end() ? "" : file->second.path;
  std::string format = declared_variables_format(os);
  if (format.empty()) format = variables_format_of(last);
  if (format == "json") return nvram_dir.parent_path() / "varstore" / (name + ".json");
  const char* extension = format == "qcow2" ? ".qcow2" : last.ends_with(".raw") ? ".raw" : ".fd";
  return nvram_dir / (name + "_VARS" + extension);
}

// TPM state in the clear stays in libvirt's directory, so that an operator has one place to
// protect.
std::string replaced_tpm_directory(const FirmwareOptions& options, VmId vm) {
  return options.swtpm_dir + "/replaced/" + vm.str();
}

}  // namespace

FirmwarePaths FirmwareStore::paths(VmId vm, const std::string& name, const std::string& xml) const {
  FirmwarePaths paths;
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return paths;
  const auto os = document.child("domain").child("os");
  const std::string variables = variables_path(options_.nvram_dir, name, os, {});
  if (!variables.empty()) paths[FirmwareKind::uefi] = variables;
  const auto backend = domain::emulated_tpm(document.child("domain"));
  if (!backend) return paths;
  const bool old = std::string_view(backend.attribute("version").value()) == "1.2";
  const std::string file = old ? "/tpm-00.permall" : "/tpm2-00.permall";
  std::string& path = paths[old ? FirmwareKind::tpm1 : FirmwareKind::tpm2];
  if (const auto source = backend.child("source")) {  // since libvirt 10.10
    path = source.attribute("path").value();
    if (std::string_view(source.attribute("type").value()) == "dir") path += file;
  } else {
    path = tpm_directory(vm) + (old ? "/tpm1.2" : "/tpm2") + file;
  }
  return paths;
}

bool FirmwareStore::is_named_after_domain(const std::string& path) const {
  const std::filesystem::path directory = std::filesystem::path(path).parent_path();
  const std::filesystem::path nvram_dir = options_.nvram_dir;
  return directory == nvram_dir || directory == nvram_dir.parent_path() / "varstore";
}

Result<bool> FirmwareStore::is_foreign(VmId vm, const std::string& path) const {
  if (!is_named_after_domain(path)) return false;
  const auto marker = read_marker(path);
  if (!marker) return marker.error();
  if (marker.value().owner) return marker.value().owner != vm;
  return marker.value().location != FirmwareLocation{} && has_identity_mark(vm.uuid);
}

Status FirmwareStore::evict_foreign(VmId vm, const std::string& path) {
  const auto foreign = is_foreign(vm, path);
  if (!foreign) return foreign.error();
  if (!foreign.value()) return ok_status();
  const auto marker = read_marker(path);
  if (!marker) return marker.error();
  const auto local = read_stable(path);
  if (!local) return local.error();
  const VmId owner = marker.value().owner.value_or(vm);
  Status done = local.value() ? save(owner, FirmwareKind::uefi, path, *local.value()) : ok_status();
  if (done) done = remove_file(path);
  return done ? remove_file(path + kMarkerSuffix) : done;
}

// The file under the former name may be newer than the replicated content, or the only copy.
Status FirmwareStore::follow_rename(VmId vm, const std::string& path, const FirmwareFile& file) {
  if (path == file.path || !is_named_after_domain(file.path) ||
      variables_format_of(path) != variables_format_of(file.path)) {
    return ok_status();
  }
  // A VM that has taken over the marker of an earlier release has kept its location.
  const auto foreign = is_foreign(vm, file.path);
  if (!foreign) return foreign.error();
  if (foreign.value()) return ok_status();
  const auto location = read_location(file.path);
  if (!location) return location.error();
  const auto former = read_stable(file.path);
  if (!former) return former.error();
  if (location.value() != file.location || !former.value()) return ok_status();
  const auto displaced = read_stable(path);
  if (!displaced) return displaced.error();
  if (displaced.value()) {
    if (Status saved = save(vm, FirmwareKind::uefi, path, *displaced.value()); !saved) return saved;
  }
  std::error_code error;
  std::filesystem::rename(file.path, path, error);
  if (!error) std::filesystem::rename(file.path + kMarkerSuffix, path + kMarkerSuffix, error);
  return error ? Error{"cannot rename " + file.path + ": " + error.message()} : ok_status();
}

FirmwareCaptured FirmwareStore::capture(const CaptureFirmware& request) {
  FirmwareCaptured captured{request.vm, request.query_id, {}, {}};
  for (const auto& [kind, path] : request.paths) {
    const Status done = capture_file(request, kind, captured.files);
    if (!done) add_to_list(captured.problem, done.error().in(firmware_name(kind)).message, "; ");
  }
  if (const Status listed = follow(request.vm, captured.files); !listed) {
    log_(fmt::format(
        "Later changes to the UEFI variables and the TPM state of {} are not copied: {}",
        request.vm.str(), listed.error().message));
  }
  return captured;
}

// The list is not synced, because a report waits for it, and the next capture writes it again.
Status FirmwareStore::follow(VmId vm, const FirmwareFiles& files) {
  if (files.empty()) return ok_status();
  firmware::FollowedVm followed{options_.key_file, {}};
  for (const auto& [kind, file] : files) {
    // A file on shared storage needs no copy, and must not block those of the others.
    const ResolvedPath real = resolve_trusted_links(file.path);
    if (real.shared_device) continue;
    followed.files.push_back(
        {kind, real.path, saved_tpm_path(vm, file.path), file.location, file.modified});
  }
  const std::string directory = firmware::followed_directory(state_dir_);
  if (Status made = make_directories(directory, 0700); !made) return made;
  const std::string path = directory + "/" + vm.str();
  return publish_file(path, path + ".new", to_bytes(followed));
}

// When an adopted domain stops, libvirt deletes its TPM state after the hook has saved it.
std::string FirmwareStore::saved_tpm_path(VmId vm, const std::string& path) const {
  const std::string directory = tpm_directory(vm);
  if (!path.starts_with(directory + "/")) return "";
  return saved_tpm_directory(options_.swtpm_dir, vm.uuid).string() + path.substr(directory.size());
}

Result<std::string> FirmwareStore::open_newest(VmId vm, FirmwareKind kind,
                                               const FirmwareFile& file) {
  const auto ring = keys();
  if (!ring) return ring.error();
  auto found =
      options_.find_copies ? options_.find_copies(vm, file.location) : firmware::FoundCopies{};
  auto later = firmware::open_later_copy(ring.value(), vm, kind, file, found);
  if (!found.problem.empty()) {
    log_(fmt::format("The {} of {} may lack the last writes, because a copy is unavailable: {}",
                     firmware_name(kind), vm.str(), found.problem));
  }
  if (!later) return ring.value().open(vm, kind, file);
  log_(fmt::format("Using a copy of the {} of {} that is newer than the replicated state",
                   firmware_name(kind), vm.str()));
  return std::move(*later);
}

Result<std::map<FirmwareKind, std::string>> FirmwareStore::open_exactly(
    VmId vm, const std::string& name, const std::string& xml, const FirmwareFiles& files) {
  std::map<FirmwareKind, std::string> contents;
  for (const auto& [kind, path] : paths(vm, name, xml)) {
    if (!files.contains(kind)) continue;
    const auto ring = keys();
    const auto bytes = ring ? ring.value().open(vm, kind, files.at(kind)) : ring.error();
    if (!bytes) return bytes.error();
    contents[kind] = bytes.value();
  }
  return contents;
}

Status FirmwareStore::capture_file(const CaptureFirmware& request, FirmwareKind kind,
                                   FirmwareFiles& files) {
  const std::string& path = request.paths.at(kind);
  if (!request.active) {
    const auto foreign = is_foreign(request.vm, path);
    if (!foreign) return foreign.error();
    if (foreign.value()) return ok_status();
  }
  std::string source = path;
  auto content = read_stable(source);
  auto location = read_location(source);
  const std::string saved = saved_tpm_path(request.vm, path);
  const bool complete = content && content.value() && location && location.value().value != 0;
  if (!complete && !saved.empty()) {
    if (auto kept = read_stable(saved); kept && kept.value()) {
      source = saved;
      content = std::move(kept);
    }
  }
  if (!content) return content.error();
  if (!content.value()) return request.active ? Error{path + " is missing"} : ok_status();
  location = mark_location(
      source, is_named_after_domain(source) ? std::optional(request.vm) : std::nullopt);
  if (!location) return location.error();
  FirmwareFile& file = files[kind] = {path, location.value(), content.value()->modified};
  const auto ring = keys();
  if (!ring) return ring.error();
  return ring.value().seal(request.vm, kind, content.value()->bytes, file);
}

Status FirmwareStore::restore(VmId vm, const std::string& name, const std::string& xml,
                              const FirmwareFiles& files) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());  // paths() returns nothing for invalid XML
  const auto os = document.child("domain").child("os");
  const auto nvram = os.child("nvram");
  const std::string variables = variables_path(options_.nvram_dir, name, os, files);
  if (Status evicted = evict_foreign(vm, variables); !evicted) return evicted;
  if (files.empty()) return ok_status();
  // The hook would do this later, and the files that it has saved may be the newest.
  if (Status restored = restore_tpm_state(options_.swtpm_dir, vm.uuid); !restored) return restored;
  if (files.contains(FirmwareKind::uefi) && !variables.empty() && explicit_variables(os).empty()) {
    if (Status moved = follow_rename(vm, variables, files.at(FirmwareKind::uefi)); !moved) {
      return moved;
    }
  }
  for (const auto& [kind, declared] : paths(vm, name, xml)) {
    const auto file = files.find(kind);
    if (file == files.end()) continue;
    const bool uefi = kind == FirmwareKind::uefi;
    const std::string path = uefi ? variables : declared;
    const Status restored =
        restore_file(vm, kind, path, uefi ? nvram.attribute("template").value() : "", file->second);
    if (!restored)
      return restored.error().in(fmt::format("cannot restore the {}", firmware_name(kind)));
  }
  return ok_status();
}

Result<std::string> FirmwareStore::select_variables(const std::string& name, const std::string& xml,
                                                    const FirmwareFiles& files) const {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  auto os = document.child("domain").child("os");
  const std::string path = variables_path(options_.nvram_dir, name, os, files);
  if (path.empty() || !explicit_variables(os).empty()) return xml;
  const auto local = read_stable(path);
  if (!local) return local.error();
  if (!local.value()) return xml;
  if (const Status fits = check_variables_format(path, local.value()->bytes); !fits) {
    return fits.error();
  }
  const std::string format = variables_format_of(path);
  const char* const kind = format == "json" ? "varstore" : "nvram";
  auto element = os.child(kind) ? os.child(kind) : os.append_child(kind);
  element.remove_children();
  for (const char* attribute : {"type", "format", "path"}) element.remove_attribute(attribute);
  if (format == "json") {
    element.append_attribute("path") = path.c_str();
  } else {
    element.append_attribute("format") = format.c_str();
    element.text() = path.c_str();
  }
  std::ostringstream text;
  document.save(text, "", pugi::format_raw);
  return text.str();
}

Status FirmwareStore::check_new_variables(const std::string& name, const std::string& xml,
                                          const FirmwareFiles& files,
                                          const std::string& bytes) const {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  const auto os = document.child("domain").child("os");
  const std::string written = variables_path(options_.nvram_dir, name, os, {});
  if (written.empty() || !explicit_variables(os).empty()) return ok_status();
  const std::string used = variables_path(options_.nvram_dir, name, os, files);
  if (used == written) return check_variables_format(written, bytes);
  return Error{"libvirt keeps the UEFI variables in " + used + "; declare that file in the XML"};
}

Status FirmwareStore::restore_file(VmId vm, FirmwareKind kind, const std::string& path,
                                   const std::string& nvram_template, const FirmwareFile& file) {
  if (file.content.empty()) return ok_status();
  const auto local = read_stable(path);
  if (!local) return local.error();
  const auto location = read_location(path);
  if (!location) return location.error();
  // Both times come from the same file, so the clocks of the nodes do not matter.
  if (local.value() && location.value() == file.location &&
      local.value()->modified >= file.modified) {
    return ok_status();
  }
  const auto bytes = open_newest(vm, kind, file);
  if (!bytes) return bytes.error();
  if (local.value() && local.value()->bytes == bytes.value()) return ok_status();
  // A new path with a template of another size belongs to other firmware, which cannot use the old
  // variables. If the template is unreadable, libvirt reports that when it needs the template.
  std::error_code unreadable;
  const auto template_size = std::filesystem::file_size(nvram_template, unreadable);
  if (path != file.path && !unreadable && template_size != bytes.value().size()) {
    log_(
        fmt::format("Domain {} starts with new UEFI variables, because those from {} do not fit "
                    "its template",
                    vm.str(), file.path));
    return ok_status();
  }
  Status done = local.value() ? save(vm, kind, path, *local.value()) : ok_status();
  SpaceReserve::beside(directory_).make_room(bytes.value().size());
  if (done && path.starts_with(tpm_directory(vm) + "/")) {
    // These are libvirt's modes. It gives the inner directory and its files to swtpm's user.
    done = make_directories(tpm_directory(vm), 0711);
    if (done) done = make_directories(std::filesystem::path(path).parent_path(), 0700);
  }
  return done ? replace_file(path, bytes.value()) : done;
}

Status FirmwareStore::save_displaced(VmId vm, const FirmwareFiles& files) {
  for (const auto& [kind, file] : files) {
    const auto location = read_location(file.path);
    if (!location) return location.error();
    if (location.value() == file.location) continue;
    const auto foreign = is_foreign(vm, file.path);
    if (!foreign) return foreign.error();
    // Only the marker goes, because QEMU may have opened the file by now.
    if (foreign.value()) {
      if (Status removed = remove_file(file.path + kMarkerSuffix); !removed) return removed;
    }
    const auto local = read_stable(file.path);
    if (!local) return local.error();
    Status saved = local.value() ? save(vm, kind, file.path, *local.value()) : ok_status();
    if (!saved) return saved;
  }
  return ok_status();
}

// The file is usually just outdated. It may also have changes that this node could not replicate
// before it failed, and nothing here can distinguish the two.
Status FirmwareStore::save(VmId vm, FirmwareKind kind, const std::string& path,
                           const FileContent& content) {
  constexpr std::size_t kKept = 5;
  constexpr std::int64_t kNanosecondsPerMillisecond = 1'000'000;
  const bool is_tpm = kind != FirmwareKind::uefi;
  const std::string directory =
      is_tpm ? replaced_tpm_directory(options_, vm) : saved_directory(vm) + "/uefi";
  const std::string copy =
      fmt::format("{}/{:013}", directory, content.modified / kNanosecondsPerMillisecond);
  SpaceReserve::beside(directory_).make_room(content.bytes.size());
  Status done = is_tpm ? make_directories(options_.swtpm_dir, 0711) : ok_status();
  if (done) done = make_directories(directory, 0700);
  if (done) done = replace_file(copy, content.bytes);
  if (!done) return done;
  log_(fmt::format("Saved {} as {}, because the cluster replaces it", path, copy));
  std::set<std::string> others;
  std::error_code error;
  for (std::filesystem::directory_iterator next(directory, error), end; !error && next != end;
       next.increment(error)) {
    if (next->path() != copy) others.insert(next->path());
  }
  if (error) return Error{"cannot read " + directory + ": " + error.message()};
  for (; done && others.size() >= kKept; others.erase(others.begin())) {
    done = remove_file(*others.begin());
  }
  return done;
}

Status FirmwareStore::forget(VmId vm, const FirmwareFiles& files) {
  std::error_code error;
  const auto remove_tree = [&](const std::filesystem::path& tree) {
    if (!error) std::filesystem::remove_all(tree, error);
  };
  remove_tree(firmware::followed_directory(state_dir_) + "/" + vm.str());
  remove_tree(firmware::received_directory(state_dir_, vm));
  remove_tree(saved_directory(vm));
  remove_tree(replaced_tpm_directory(options_, vm));
  if (Status restored = restore_tpm_state(options_.swtpm_dir, vm.uuid); !restored) return restored;
  for (const auto& [kind, file] : files) {
    const auto location = read_location(file.path);
    if (!location) return location.error();
    const auto foreign = is_foreign(vm, file.path);
    if (!foreign) return foreign.error();
    if (foreign.value()) continue;  // the next VM of that name may have started here already
    // A file without a marker has never been captured, so it is not known to be a copy.
    if (location.value() == FirmwareLocation{} || location.value() == file.location) continue;
    Status removed = remove_file(file.path);
    if (removed) removed = remove_file(file.path + kMarkerSuffix);
    if (!removed) return removed;
    // libvirt initializes a new TPM only if the directory is missing.
    if (file.path.starts_with(tpm_directory(vm) + "/")) {
      remove_tree(std::filesystem::path(file.path).parent_path());
    }
  }
  return error ? Error{error.message()} : ok_status();
}

Result<firmware::KeyRing> FirmwareStore::keys() {
  return firmware::KeyRing::load(options_.key_file, key_directory());
}

std::string FirmwareStore::saved_directory(VmId vm) const {
  return directory_ + "/replaced/" + vm.str();
}

std::string FirmwareStore::tpm_directory(VmId vm) const {
  return options_.swtpm_dir + "/" + vm.str();
}

}  // namespace clusterd::libvirt
