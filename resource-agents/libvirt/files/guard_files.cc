#include "resource-agents/libvirt/files/guard_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <fstream>
#include <utility>
#include <vector>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/space_reserve.h"

namespace clusterd::libvirt {
namespace {

Error guard_error(const std::string& doing) {
  return system_error("cannot " + doing, errno);
}

// Creates the directory and its parent if they are missing, durably. On a full file system, it also
// makes room for a new file of this size.
Status make_directory(const std::string& path, std::size_t bytes = 0) {
  SpaceReserve::beside(path).make_room(bytes);
  const std::string parent = path.substr(0, path.rfind('/'));
  struct stat found {};
  if (::stat(path.c_str(), &found) == 0) return ok_status();
  if (::mkdir(parent.c_str(), 0700) == 0) {
    Status synced = sync_folder(parent + "/..");
    if (!synced) return synced;
  } else if (errno != EEXIST) {
    return guard_error("create " + parent);
  }
  if (::mkdir(path.c_str(), 0700) != 0 && errno != EEXIST) return guard_error("create " + path);
  return sync_folder(parent);
}

Status create_empty_file(const std::string& path, bool durable) {
  const auto file = File::open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW);
  if (!file) return file.error();
  return durable ? file.value().sync(::fsync) : ok_status();
}

// Creates the empty file `name` in `directory`, durably.
Status add_file(const std::string& directory, const std::string& name) {
  Status made = make_directory(directory);
  if (!made) return made;
  Status written = create_empty_file(directory + "/" + name, true);
  if (!written) return written;
  return sync_folder(directory);
}

// Returns the VMs whose UUID is the name of a file in the directory, apart from an extension.
Result<std::set<VmId>> vms_in(const std::string& directory) {
  const auto names = list_directory(directory, IfMissing::empty);
  if (!names) return names.error();
  std::set<VmId> vms;
  for (const auto& name : names.value()) {
    if (const auto uuid = Uuid::parse(name.substr(0, name.find('.')))) vms.insert(VmId{*uuid});
  }
  return vms;
}

bool is_missing(const std::string& path) {
  return ::access(path.c_str(), F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR);
}

// Removes a file durably, if it exists.
Status remove_guard_file(const std::string& path) {
  // This is checked first, because unlink fails on a read-only file system.
  if (is_missing(path)) return ok_status();
  if (::unlink(path.c_str()) != 0 && errno != ENOENT) return guard_error("remove " + path);
  return sync_folder(path.substr(0, path.rfind('/')));
}

}  // namespace

Status Grants::clear() {
  const auto names = list_directory(directory_, IfMissing::empty);
  if (!names) return names.error();
  const std::lock_guard lock(mutex_);
  for (const auto& name : names.value()) {
    const std::string path = directory_ + "/" + name;
    if (::unlink(path.c_str()) != 0 && errno != ENOENT) return guard_error("remove " + path);
  }
  return ok_status();
}

Status Grants::issue(VmId vm, OpId op) {
  const std::lock_guard lock(mutex_);
  Record& record = records_[vm];
  if (op <= record.revoked) return Error{"operation " + op.str() + " was revoked"};
  Status made = make_directory(directory_);
  if (!made) return made;
  // The hook must never read a partial grant.
  Status written = publish_file(path_of(vm), path_of(vm) + ".new", op.str() + "\n");
  if (written) record.issued = op;
  return written;
}

Status Grants::revoke(VmId vm, OpId op) {
  const std::lock_guard lock(mutex_);
  Record& record = records_[vm];
  record.revoked = std::max(record.revoked, op);
  if (record.issued > op) return ok_status();
  // This also removes a grant of an earlier daemon, whose operations are always older.
  if (::unlink(path_of(vm).c_str()) != 0 && errno != ENOENT && errno != ENOTDIR) {
    return guard_error("remove " + path_of(vm));
  }
  return ok_status();
}

Status Protection::load() {
  const auto names = list_directory(directory_, IfMissing::empty);
  if (!names) return names.error();
  const std::lock_guard lock(mutex_);
  for (const auto& name : names.value()) {
    const auto uuid = Uuid::parse(name);
    if (uuid) vms_.insert(VmId{*uuid});
  }
  // An earlier daemon may have ended before it synced these files, which are not written again.
  return vms_.empty() ? ok_status() : sync_folder(directory_);
}

void Protection::add(VmId vm) {
  const std::lock_guard lock(mutex_);
  added_.insert(vm);
  vms_.insert(vm);
}

// The files are empty, so syncing their directory makes them durable.
Status Protection::write() {
  const std::lock_guard writing(writing_);
  std::unique_lock lock(mutex_);
  std::set<VmId> added = std::exchange(added_, {});
  lock.unlock();
  unwritten_.merge(added);
  if (unwritten_.empty()) return ok_status();
  Status written = make_directory(directory_);
  for (const VmId& vm : unwritten_) {
    if (!written) break;
    SpaceReserve::beside(directory_).make_room(0);
    written = create_empty_file(directory_ + "/" + vm.str(), false);
  }
  if (written) written = sync_folder(directory_);
  if (!written) return written.error().in("cannot register VMs with the libvirt hook");
  unwritten_.clear();
  return ok_status();
}

std::set<VmId> Protection::all() const {
  const std::lock_guard lock(mutex_);
  return vms_;
}

bool Protection::contains(VmId vm) const {
  const std::lock_guard lock(mutex_);
  return vms_.contains(vm);
}

Status HookRecords::add_qemu_user(uid_t user) const {
  const std::string name = std::to_string(user);
  // This runs at every start of a domain, which should not wait for two fsync calls.
  if (::access((users_ + "/" + name).c_str(), F_OK) == 0) return ok_status();
  return add_file(users_, name);
}

Result<std::set<uid_t>> HookRecords::qemu_users() const {
  const auto names = list_directory(users_, IfMissing::empty);
  if (!names) return names.error();
  std::set<uid_t> users;
  for (const auto& name : names.value()) {
    uid_t user = 0;
    if (std::from_chars(name.data(), name.data() + name.size(), user).ec == std::errc{}) {
      users.insert(user);
    }
  }
  return users;
}

Status SavedDomains::save(VmId vm, SavedBy author, const std::string& xml) const {
  const Status made = make_directory(directory_, xml.size());
  return made ? replace_file(path_of(vm, author), xml) : made;
}

Status SavedDomains::remove(VmId vm, SavedBy author) const {
  return remove_guard_file(path_of(vm, author));
}

bool SavedDomains::has(VmId vm, SavedBy author) const {
  return !is_missing(path_of(vm, author));
}

Result<std::string> SavedDomains::read(VmId vm, SavedBy author) const {
  std::ifstream file(path_of(vm, author));
  std::string xml;
  if (!std::getline(file, xml, '\0')) return guard_error("read " + path_of(vm, author));
  return xml;
}

Result<std::set<VmId>> SavedDomains::all() const {
  return vms_in(directory_);
}

std::string SavedDomains::path_of(VmId vm, SavedBy author) const {
  return directory_ + "/" + vm.str() + (author == SavedBy::hook ? ".stopped.xml" : ".running.xml");
}

Status VmFiles::add(VmId vm) const {
  return add_file(directory_, vm.str());
}

Status VmFiles::remove(VmId vm) const {
  return remove_guard_file(directory_ + "/" + vm.str());
}

Result<std::set<VmId>> VmFiles::all() const {
  return vms_in(directory_);
}

Status DepartureRecords::remove(VmId vm) const {
  for (const auto& [kind, files] : files_) {
    if (Status removed = files.remove(vm); !removed) return removed;
  }
  return ok_status();
}

Result<std::map<VmId, DepartureKind>> DepartureRecords::all() const {
  std::map<VmId, DepartureKind> found;
  for (const auto& [kind, files] : files_) {
    const auto vms = files.all();
    if (!vms) return vms.error();
    for (const VmId& vm : vms.value()) found.emplace(vm, kind);
  }
  return found;
}

Status ResumePermits::clear() const {
  const auto vms = all();
  if (!vms) return vms.error();
  for (const VmId& vm : vms.value()) {
    if (Status removed = remove(vm); !removed) return removed;
  }
  return ok_status();
}

Status HookFlag::set() const {
  return add_file(directory_, name_);
}

Status HookFlag::clear() const {
  return remove_guard_file(path());
}

bool HookFlag::is_set() const {
  return !is_missing(path());
}

}  // namespace clusterd::libvirt
