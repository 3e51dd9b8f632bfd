#include "resource-agents/libvirt/files/snapshot_files.h"

#include <unistd.h>

#include <pugixml.hpp>
#include <sstream>
#include <string_view>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::libvirt {
namespace {

void add_snapshot_entry(SnapshotMetadata& metadata, pugi::xml_node entry) {
  const std::string name = entry.child_value("name");
  const bool is_snapshot = std::string_view(entry.name()) == "domainsnapshot";
  // Only libvirt's files have this element.
  if (is_snapshot && entry.child("active").text().as_bool()) metadata.current = name;
  entry.remove_child("active");
  std::ostringstream xml;
  entry.print(xml, "", pugi::format_raw);
  (is_snapshot ? metadata.snapshots : metadata.checkpoints)[name] = xml.str();
}

}  // namespace

void SnapshotMetadata::add(const SnapshotMetadata& older) {
  if (!older.current.empty() && (current.empty() || older.snapshots.contains(current))) {
    current = older.current;
  }
  snapshots.insert(older.snapshots.begin(), older.snapshots.end());
  checkpoints.insert(older.checkpoints.begin(), older.checkpoints.end());
}

std::string SnapshotMetadata::str() const {
  pugi::xml_document document;
  auto root = document.append_child("metadata");
  root.append_attribute("current") = current.c_str();
  root.append_attribute("lineage") = lineage;
  for (const NamedXml* entries : {&snapshots, &checkpoints}) {
    for (const auto& [name, xml] : *entries) root.append_buffer(xml.data(), xml.size());
  }
  std::ostringstream text;
  root.print(text, "", pugi::format_raw);
  return text.str();
}

Result<SnapshotMetadata> SnapshotMetadata::parse(const std::string& text) {
  pugi::xml_document document;
  if (!document.load_buffer(text.data(), text.size())) return Error{"the metadata is damaged"};
  const auto root = document.child("metadata");
  SnapshotMetadata metadata;
  metadata.current = root.attribute("current").value();
  metadata.lineage = root.attribute("lineage").as_ullong();
  for (const pugi::xml_node& entry : root.children()) add_snapshot_entry(metadata, entry);
  return metadata;
}

std::vector<std::string> parents_first(const NamedXml& entries) {
  std::map<std::string, std::string> parents;  // of the entries that are not in `order` yet
  for (const auto& [name, xml] : entries) {
    pugi::xml_document document;
    document.load_buffer(xml.data(), xml.size());
    parents[name] = document.document_element().child("parent").child_value("name");
  }
  std::vector<std::string> order;
  while (!parents.empty()) {
    std::vector<std::string> ancestors;
    for (auto next = parents.extract(parents.begin()); next;
         next = parents.extract(next.mapped())) {
      ancestors.push_back(next.key());
    }
    order.insert(order.end(), ancestors.rbegin(), ancestors.rend());
  }
  return order;
}

Result<std::vector<std::string>> SnapshotFiles::defined_files(const std::string& name) const {
  std::vector<std::string> paths;
  for (const std::string& root : roots_) {
    const std::string directory = root + "/" + name + "/";
    const auto files = list_directory(directory, IfMissing::empty);
    if (!files) return files.error();
    for (const std::string& file : files.value()) {
      if (file.ends_with(".xml")) paths.push_back(directory + file);
    }
  }
  return paths;
}

Result<SnapshotMetadata> SnapshotFiles::read_defined(const std::string& name) const {
  const auto paths = defined_files(name);
  if (!paths) return paths.error();
  SnapshotMetadata metadata;
  for (const std::string& path : paths.value()) {
    const auto file = read_stable(path);
    if (!file) return file.error();
    if (!file.value()) continue;
    // QEMU's user may own a parent directory, and a snapshot's XML can give a guest any host file.
    if (file.value()->owner != ::geteuid()) return Error{path + " does not belong to root"};
    pugi::xml_document document;
    if (!document.load_string(file.value()->bytes.c_str())) return Error{path + " is damaged"};
    add_snapshot_entry(metadata, document.document_element());
  }
  return metadata;
}

std::string SnapshotFiles::path_of(VmId vm, SnapshotRecord record) const {
  constexpr std::array kSuffixes{".received", ".pending", ".last"};
  return records_ + "/" + vm.str() + kSuffixes.at(static_cast<std::size_t>(record));
}

bool SnapshotFiles::has(VmId vm, SnapshotRecord record) const {
  return ::access(path_of(vm, record).c_str(), F_OK) == 0;
}

Result<SnapshotMetadata> SnapshotFiles::read(VmId vm, SnapshotRecord record) const {
  const auto text = read_file(path_of(vm, record));
  if (!text) return text.error();
  if (!text.value()) return SnapshotMetadata{};
  return SnapshotMetadata::parse(*text.value());
}

Status SnapshotFiles::write(VmId vm, SnapshotRecord record, const SnapshotMetadata& content) const {
  const Status made = make_directories(records_, 0700);
  return made ? replace_file(path_of(vm, record), content.str()) : made;
}

Status SnapshotFiles::begin_run(VmId vm, const std::string& name) const {
  using enum SnapshotRecord;
  for (const SnapshotRecord record : {received, pending, last}) {
    if (Status removed = remove_file(path_of(vm, record)); !removed) return removed;
  }
  const auto stale = defined_files(name);
  if (!stale) return stale.error();
  for (const std::string& path : stale.value()) {
    if (Status removed = remove_file(path); !removed) return removed;
  }
  return ok_status();
}

Status SnapshotFiles::end_run(VmId vm, const std::string& name) const {
  using enum SnapshotRecord;
  // A revert has left this record, which must not survive a failure below.
  if (Status removed = remove_file(path_of(vm, last)); !removed) return removed;
  const auto defined = read_defined(name);
  if (!defined) return defined.error();
  if (defined.value().empty() && !has(vm, received) && !has(vm, pending)) return ok_status();
  return write(vm, last, defined.value());
}

}  // namespace clusterd::libvirt
