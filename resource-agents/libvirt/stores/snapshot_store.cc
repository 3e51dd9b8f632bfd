#include "resource-agents/libvirt/stores/snapshot_store.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <memory>
#include <optional>
#include <pugixml.hpp>
#include <sstream>
#include <utility>

#include "clusterd/os/file.h"
#include "resource-agents/libvirt/files/external_migration.h"

namespace clusterd::libvirt {
namespace {

constexpr std::chrono::milliseconds kSnapshotWatchDelay{100};
constexpr const char* kBitmapDisks = "/*/disks/disk[@checkpoint='bitmap']";

// Freeing a handle clears libvirt's last error.
struct FreeSnapshot {
  void operator()(virDomainSnapshotPtr snapshot) const { virDomainSnapshotFree(snapshot); }
  void operator()(virDomainCheckpointPtr checkpoint) const { virDomainCheckpointFree(checkpoint); }
};
using SnapshotHandle = std::unique_ptr<virDomainSnapshot, FreeSnapshot>;
using CheckpointHandle = std::unique_ptr<virDomainCheckpoint, FreeSnapshot>;

pugi::xml_document parse_entry(const std::string& xml) {
  pugi::xml_document document;
  document.load_string(xml.c_str());  // libvirt has written it
  return document;
}

std::string print_entry(const pugi::xml_document& document) {
  std::ostringstream xml;
  document.print(xml, "", pugi::format_raw);
  return xml.str();
}

// The VM may have been renamed, and the parent may have been deleted while the entry was pending.
std::string adapt_entry(const std::string& xml, virDomainPtr domain, const NamedXml& all) {
  const auto document = parse_entry(xml);
  auto entry = document.document_element();
  entry.child("domain").child("name").text().set(virDomainGetName(domain));
  entry.remove_child("inactiveDomain");  // a revert would make an adopted domain persistent again
  if (!all.contains(entry.child("parent").child_value("name"))) entry.remove_child("parent");
  return print_entry(document);
}

SnapshotHandle define_snapshot(Session& session, virDomainPtr domain, const std::string& xml,
                               bool current) {
  unsigned flags = VIR_DOMAIN_SNAPSHOT_CREATE_REDEFINE;
  if (current) flags |= VIR_DOMAIN_SNAPSHOT_CREATE_CURRENT;
  return SnapshotHandle(session.call("virDomainSnapshotCreateXML", [&] {
    return virDomainSnapshotCreateXML(domain, xml.c_str(), flags);
  }));
}

CheckpointHandle define_checkpoint(Session& session, virDomainPtr domain, const std::string& xml,
                                   unsigned flags = 0) {
  session.count("virDomainCheckpointCreateXML");
  return CheckpointHandle(virDomainCheckpointCreateXML(
      domain, xml.c_str(), flags | VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE));
}

Status delete_checkpoint(Session& session, const CheckpointHandle& checkpoint, unsigned flags) {
  session.count("virDomainCheckpointDelete");
  if (virDomainCheckpointDelete(checkpoint.get(), flags) == 0) return ok_status();
  return last_error("cannot delete a checkpoint");
}

// Returns the checkpoint if one of its bitmaps is missing or inconsistent, and otherwise null.
// libvirt validates bitmaps only while it redefines a checkpoint, which could undo a change by a
// backup tool. That is therefore done only if libvirt cannot compute the size of a bitmap.
Result<CheckpointHandle> find_if_broken(Session& session, virDomainPtr domain,
                                        const std::string& name) {
  CheckpointHandle checkpoint(virDomainCheckpointLookupByName(domain, name.c_str(), 0));
  constexpr unsigned kFlags = VIR_DOMAIN_CHECKPOINT_XML_SIZE | VIR_DOMAIN_CHECKPOINT_XML_SECURE;
  session.count("virDomainCheckpointGetXMLDesc");
  const Text xml(checkpoint ? virDomainCheckpointGetXMLDesc(checkpoint.get(), kFlags) : nullptr);
  if (xml) {
    const std::string without_size = std::string(kBitmapDisks) + "[not(@size)]";
    if (!parse_entry(xml.get()).select_node(without_size.c_str()) ||
        define_checkpoint(session, domain, xml.get(),
                          VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE_VALIDATE)) {
      return CheckpointHandle();
    }
  }
  if (last_error_code() == VIR_ERR_NO_DOMAIN_CHECKPOINT) return CheckpointHandle();
  if (last_error_code() == VIR_ERR_CHECKPOINT_INCONSISTENT) {
    return Result<CheckpointHandle>(std::move(checkpoint));
  }
  return last_error("cannot check the checkpoint " + name);
}

bool is_guest_running(Session& session, virDomainPtr domain) {
  int state = VIR_DOMAIN_NOSTATE;
  session.count("virDomainGetState");
  return virDomainGetState(domain, &state, nullptr, 0) == 0 && state == VIR_DOMAIN_RUNNING;
}

// Returns whether the QEMU process for which `domain` was looked up still exists.
bool has_same_process(Session& session, virDomainPtr domain) {
  const Domain now = find_domain(session, id_of(domain));
  const unsigned id = virDomainGetID(domain);
  return now && id != static_cast<unsigned>(-1) && virDomainGetID(now.get()) == id;
}

// Before 11.2, libvirt loads an internal snapshot before it adds the hot-pluggable vCPUs, so QEMU
// rejects their state. Returns the snapshot with those vCPUs on QEMU's command line, or nullopt if
// it needs no change. The command line cannot express a gap between vCPUs.
std::optional<std::string> with_boot_vcpus(Session& session, const std::string& xml) {
  const auto document = parse_entry(xml);
  const auto guest = document.select_node("/*[memory/@snapshot='internal']/domain").node();
  const auto added = guest.select_nodes("vcpus/vcpu[@enabled='yes' and @hotpluggable='yes']");
  unsigned long version = 0;
  if (added.empty() ||
      guest.select_node("vcpus/vcpu[@enabled='no']/following-sibling::vcpu[@enabled='yes']") ||
      (virConnectGetLibVersion(session.connection(), &version) == 0 && version >= 11'002'000)) {
    return std::nullopt;
  }
  // By default, these devices have one queue for each vCPU on the command line.
  const std::size_t queues = guest.select_nodes("vcpus/vcpu[@hotpluggable='no']").size();
  for (const pugi::xpath_node& device :
       guest.select_nodes("devices/disk[target/@bus='virtio'] | "
                          "devices/controller[@type='scsi' and starts-with(@model, 'virtio')]")) {
    auto driver = device.node().child("driver");
    if (!driver) driver = device.node().append_child("driver");
    if (!driver.attribute("queues")) driver.append_attribute("queues") = queues;
  }
  for (const pugi::xpath_node& vcpu : added) vcpu.node().attribute("hotpluggable") = "no";
  return print_entry(document);
}

// Returns whether with_boot_vcpus() would change a snapshot that libvirt has.
Result<bool> needs_boot_vcpus(Session& session, virDomainPtr domain, const SnapshotFiles& files) {
  const auto defined = files.read_defined(virDomainGetName(domain));
  if (!defined) return defined.error();
  for (const auto& [name, xml] : defined.value().snapshots) {
    if (!with_boot_vcpus(session, xml)) continue;
    // This query waits for a running deletion, which a redefinition would undo.
    virDomainMemoryStatStruct unused{};
    session.count("virDomainMemoryStats");
    if (virDomainMemoryStats(domain, &unused, 1, 0) < 0) return last_error("cannot check " + name);
    return true;
  }
  return false;
}

}  // namespace

SnapshotStore::SnapshotStore(const std::string& run_dir, FirmwareStore& keys, Outbox& outbox,
                             FirmwareStore::Log log)
    : files_(run_dir),
      keys_(keys),
      outbox_(outbox),
      log_(std::move(log)),
      watcher_(kSnapshotWatchDelay,
               [this](const std::string& directory, const auto&) { on_change(directory); }) {
  for (const std::string& root : files_.roots()) watcher_.watch(root);
}

void SnapshotStore::on_change(const std::string& directory) {
  if (std::ranges::count(files_.roots(), directory) == 0) {
    const std::string name = std::filesystem::path(directory).filename();
    pugi::xml_document status;  // only an active domain has this file
    status.load_file(fmt::format("{}/{}.xml", kStatusDirectory, name).c_str());
    const auto uuid = Uuid::parse(status.child("domstatus").child("domain").child_value("uuid"));
    if (uuid) outbox_.post(FirmwareChanged{VmId{*uuid}, FileSet::snapshots});
    return;
  }
  const auto names = list_directory(directory, IfMissing::empty);
  if (!names) return log_("Cannot watch for snapshots: " + names.error().message);
  std::set<std::string> paths;
  for (const std::string& name : names.value()) paths.insert(directory + "/" + name);
  for (const std::string& path : paths) watcher_.watch(path);
  for (const std::string& path : std::exchange(watched_[directory], paths)) {
    if (!paths.contains(path)) watcher_.unwatch(path);
  }
}

void SnapshotStore::announce(VmId vm) {
  if (files_.has(vm, SnapshotRecord::last) || files_.has(vm, SnapshotRecord::pending)) {
    outbox_.post(FirmwareChanged{vm, FileSet::snapshots});
  }
}

SnapshotStore::Guest& SnapshotStore::guest_of(VmId vm) {
  const std::lock_guard lock(mutex_);
  return guests_[vm];
}

FirmwareCaptured SnapshotStore::capture(Session& session, const CaptureFirmware& request,
                                        Clock::time_point deadline) {
  FirmwareCaptured captured{request.vm, request.query_id, {}, {}, FileSet::snapshots};
  Status done = ok_status();
  if (request.active) {
    done = session.ensure(deadline);
    if (done) done = capture_active(session, request, captured);
  } else if (const auto leaving = find_leaving(request.vm)) {
    done = seal(request, *leaving, captured.files);
  } else if (files_.has(request.vm, SnapshotRecord::last)) {
    done = seal(request, files_.read(request.vm, SnapshotRecord::last), captured.files);
  } else if (files_.has(request.vm, SnapshotRecord::received)) {
    done = Error{"the libvirt hook could not save the metadata when the domain stopped"};
  }
  if (!done) captured.problem = done.error().message;
  return captured;
}

Status SnapshotStore::capture_active(Session& session, const CaptureFirmware& request,
                                     FirmwareCaptured& captured) {
  const Domain domain = find_domain(session, request.vm);
  if (!domain && last_error_code() != VIR_ERR_NO_DOMAIN)
    return last_error("cannot find the domain");
  captured.unfinished = true;
  if (!domain) return ok_status();
  const std::unique_lock lock(guest_of(request.vm).changing, std::try_to_lock);
  Status updated = lock ? receive(session, domain.get(), request) : ok_status();
  // The paused copy on the target of a migration has not loaded its bitmaps yet.
  const bool may_change = lock && is_guest_running(session, domain.get());
  if (may_change) {
    if (updated) {
      // libvirt rejects other numbers of queues for a snapshot that it still has.
      const auto needed = needs_boot_vcpus(session, domain.get(), files_);
      if (!needed) updated = needed.error();
      if (needed && needed.value()) updated = move_aside(session, domain.get());
      const Status restored = define_pending(session, domain.get());
      if (updated) updated = restored;
    }
    const Status checked = delete_broken_checkpoints(session, domain.get());
    if (updated) updated = checked;
  }
  const auto defined = files_.read_defined(virDomainGetName(domain.get()));
  // libvirt deletes the files after QEMU has ended, which is no deletion by a user.
  if (!has_same_process(session, domain.get())) return ok_status();
  captured.unfinished = !may_change;
  const Status sealed = seal(request, defined, captured.files);
  return sealed ? updated : sealed;
}

Result<SnapshotMetadata> SnapshotStore::open_logged(const CaptureFirmware& request) {
  const auto file = request.logged.find(FirmwareKind::snapshots);
  if (file == request.logged.end() || file->second.content.empty()) return SnapshotMetadata{};
  const auto ring = keys_.keys();
  if (!ring) return ring.error();
  const auto text = ring.value().open(request.vm, FirmwareKind::snapshots, file->second);
  if (!text) return text.error();
  return SnapshotMetadata::parse(text.value());
}

// Encrypts `defined` together with the entries that libvirt lacks.
Status SnapshotStore::seal(const CaptureFirmware& request, const Result<SnapshotMetadata>& defined,
                           FirmwareFiles& sealed) {
  if (!defined) return defined.error();
  SnapshotMetadata all = defined.value();
  const bool received = files_.has(request.vm, SnapshotRecord::received);
  const auto pending = files_.read(request.vm, SnapshotRecord::pending);
  if (!pending) return pending.error();
  all.add(pending.value());
  if (all.empty() && (!received || request.logged.empty())) return ok_status();
  if (!received) {
    const auto logged = open_logged(request);
    if (!logged) return logged.error();
    if (logged.value().lineage == request.lineage) all.add(logged.value());
  }
  all.lineage = request.lineage;
  const auto ring = keys_.keys();
  if (!ring) return ring.error();
  FirmwareFile file;
  file.modified = std::chrono::system_clock::now().time_since_epoch() / std::chrono::nanoseconds(1);
  const Status done = ring.value().seal(request.vm, FirmwareKind::snapshots, all.str(), file);
  if (!done) return done.error().in("the metadata");
  sealed[FirmwareKind::snapshots] = std::move(file);
  return ok_status();
}

// Adds the replicated metadata to the `pending` record, once in each run.
Status SnapshotStore::receive(Session& session, virDomainPtr domain,
                              const CaptureFirmware& request) {
  if (files_.has(request.vm, SnapshotRecord::received)) return ok_status();
  guest_of(request.vm).intact.clear();  // domain ids repeat after a restart of libvirt
  const auto logged = open_logged(request);
  if (!logged) return logged.error();
  const auto earlier = files_.read(request.vm, SnapshotRecord::pending);
  if (!earlier) return earlier.error();
  SnapshotMetadata pending = earlier.value();
  if (logged.value().lineage == request.lineage) {
    pending.add(logged.value());
  } else if (!logged.value().empty()) {
    log_(fmt::format("Discarding the snapshots and checkpoints of {}, whose disks were replaced",
                     virDomainGetName(domain)));
    // An image that was overwritten in place still has the bitmaps.
    for (const auto& [name, xml] : logged.value().checkpoints) {
      if (Status removed = remove_bitmaps(session, domain, xml); !removed) return removed;
    }
  }
  if (!has_same_process(session, domain)) return Error{"the domain has stopped"};
  const Status written = files_.write(request.vm, SnapshotRecord::pending, pending);
  return written ? files_.write(request.vm, SnapshotRecord::received, {}) : written;
}

// An entry that libvirt rejects stays pending, because another node may accept it.
Status SnapshotStore::define_pending(Session& session, virDomainPtr domain) {
  const auto pending = files_.read(id_of(domain), SnapshotRecord::pending);
  if (!pending) return pending.error();
  if (pending.value().empty()) return ok_status();
  const auto defined = files_.read_defined(virDomainGetName(domain));
  if (!defined) return defined.error();
  SnapshotMetadata all = defined.value();
  all.add(pending.value());
  SnapshotMetadata rejected;
  Status outcome = ok_status();
  for (const auto kind : {&SnapshotMetadata::checkpoints, &SnapshotMetadata::snapshots}) {
    const NamedXml& entries = pending.value().*kind;
    for (const std::string& name : parents_first(entries)) {
      if ((defined.value().*kind).contains(name)) continue;
      std::string xml = adapt_entry(entries.at(name), domain, all.*kind);
      xml = with_boot_vcpus(session, xml).value_or(xml);
      const bool accepted =
          kind == &SnapshotMetadata::snapshots
              ? define_snapshot(session, domain, xml, name == all.current) != nullptr
              : define_checkpoint(session, domain, xml) != nullptr;
      if (accepted) continue;
      const bool is_busy = last_error_code() == VIR_ERR_OPERATION_TIMEOUT;
      if (outcome) outcome = last_error("cannot define " + name);
      // A handle would also reach the domain of the next run.
      if (is_busy || !has_same_process(session, domain)) return outcome;
      (rejected.*kind)[name] = entries.at(name);
    }
  }
  if (rejected.snapshots.contains(all.current)) rejected.current = all.current;
  // The `last` record may lack what was defined while the domain stopped.
  if (!has_same_process(session, domain)) return outcome;
  const Status written = files_.write(id_of(domain), SnapshotRecord::pending, rejected);
  return written ? outcome : written;
}

// libvirt refuses an incremental backup from a broken checkpoint. It also refuses to delete one
// whose bitmap is missing, so a backup tool could not even begin a new chain.
Status SnapshotStore::delete_broken_checkpoints(Session& session, virDomainPtr domain) {
  const auto defined = files_.read_defined(virDomainGetName(domain));
  if (!defined) return defined.error();
  Guest& guest = guest_of(id_of(domain));
  auto known = std::exchange(guest.intact, {});
  const unsigned id = virDomainGetID(domain);
  if (std::exchange(guest.domain_id, id) != id) known.clear();
  for (const auto& [name, xml] : defined.value().checkpoints) {
    const Digest digest = digest_of(xml);
    const auto broken = known.contains(digest) ? Result<CheckpointHandle>(CheckpointHandle())
                                               : find_if_broken(session, domain, name);
    if (!broken) return broken.error();
    if (!broken.value()) {
      guest.intact.insert(digest);
      continue;
    }
    log_(
        fmt::format("Deleting the checkpoint {} of {}, because its bitmaps are missing or "
                    "inconsistent. The tool that created it must make a full backup",
                    name, virDomainGetName(domain)));
    if (delete_checkpoint(session, broken.value(), 0)) continue;
    Status done =
        delete_checkpoint(session, broken.value(), VIR_DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY);
    if (done) done = remove_bitmaps(session, domain, xml);
    if (!done) return done;
  }
  return ok_status();
}

// Removes the remaining bitmaps of the former checkpoint `xml`, unless its name is in use again.
// libvirt removes no bitmap of a checkpoint if one is missing, so each disk gets its own.
Status SnapshotStore::remove_bitmaps(Session& session, virDomainPtr domain,
                                     const std::string& xml) {
  const auto former = parse_entry(xml);
  const auto name = former.document_element().child("name");
  for (const pugi::xpath_node& disk : former.select_nodes(kBitmapDisks)) {
    if (CheckpointHandle{virDomainCheckpointLookupByName(domain, name.child_value(), 0)}) break;
    pugi::xml_document single;
    auto entry = single.append_child("domaincheckpoint");
    entry.append_copy(name);
    entry.append_copy(former.document_element().child("creationTime"));
    entry.append_child("disks").append_copy(disk.node());
    const CheckpointHandle checkpoint = define_checkpoint(session, domain, print_entry(single));
    if (!checkpoint) return last_error("cannot remove the bitmaps of a checkpoint");
    const Status removed = delete_checkpoint(session, checkpoint, 0);
    if (removed) continue;
    // libvirt has no error code for a missing bitmap, which is the usual cause.
    log_(fmt::format("No bitmap was removed from {}: {}", virDomainGetName(domain),
                     removed.error().message));
    Status done =
        delete_checkpoint(session, checkpoint, VIR_DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY);
    if (!done) return done;
  }
  return ok_status();
}

Status SnapshotStore::without_snapshots(Session& session, virDomainPtr domain,
                                        const std::function<Status()>& migrate) {
  constexpr std::chrono::seconds kLongestWait{30};
  const std::unique_lock lock(guest_of(id_of(domain)).changing, kLongestWait);
  if (!lock) return Error{"libvirt is still busy with the snapshots or checkpoints of the domain"};
  if (Status ready = move_aside(session, domain); !ready) return ready;
  const auto defined = files_.read_defined(virDomainGetName(domain));
  if (!defined) return defined.error();
  std::unique_lock entries(mutex_);
  leaving_[id_of(domain)] = defined.value();
  entries.unlock();
  Status migrated = migrate();
  entries.lock();
  leaving_.erase(id_of(domain));
  return migrated;
}

std::optional<SnapshotMetadata> SnapshotStore::find_leaving(VmId vm) {
  const std::lock_guard lock(mutex_);
  const auto found = leaving_.find(vm);
  return found == leaving_.end() ? std::nullopt : std::optional(found->second);
}

Status SnapshotStore::move_aside(Session& session, virDomainPtr domain) {
  session.count("virDomainSnapshotNum");
  if (virDomainSnapshotNum(domain, 0) == 0) return ok_status();
  const auto defined = files_.read_defined(virDomainGetName(domain));
  if (!defined) return defined.error();
  const auto earlier = files_.read(id_of(domain), SnapshotRecord::pending);
  if (!earlier) return earlier.error();
  SnapshotMetadata pending = defined.value();
  pending.checkpoints.clear();
  pending.add(earlier.value());
  if (Status kept = files_.write(id_of(domain), SnapshotRecord::pending, pending); !kept)
    return kept;
  // Children go first, because libvirt would give them another parent.
  const auto names = parents_first(defined.value().snapshots);
  for (auto name = names.rbegin(); name != names.rend(); ++name) {
    const SnapshotHandle snapshot(virDomainSnapshotLookupByName(domain, name->c_str(), 0));
    if (!snapshot && last_error_code() == VIR_ERR_NO_DOMAIN_SNAPSHOT) continue;
    const auto remove = [&] {
      return virDomainSnapshotDelete(snapshot.get(), VIR_DOMAIN_SNAPSHOT_DELETE_METADATA_ONLY);
    };
    if (!snapshot || session.call("virDomainSnapshotDelete", remove) < 0) {
      return last_error("cannot move the snapshot " + *name + " aside");
    }
  }
  return ok_status();
}

}  // namespace clusterd::libvirt
