#include "clusterd/daemon/identity.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <optional>

#include "clusterd/os/safe_file.h"

namespace clusterd::node_daemon {
namespace {

Result<Uuid> read_uuid(const std::string& file) {
  std::ifstream in(file);
  std::string line;
  if (!in || !std::getline(in, line)) return Error{"cannot read " + file};
  const auto uuid = Uuid::parse(line);
  if (!uuid) return Error{file + " does not contain 32 hexadecimal digits"};
  if (uuid->is_nil()) return Error{file + " contains only zeros"};
  return *uuid;
}

std::string reason() {
  return std::strerror(errno);
}

// Returns the id that renew_boot() has put in place of `boot`, or `boot` if there is none.
Result<Uuid> renewed(const Uuid& boot, const std::string& file) {
  std::ifstream in(file);
  if (!in) return boot;
  std::string before;
  std::string since;
  const auto old_boot = in >> before >> since ? Uuid::parse(before) : std::nullopt;
  const auto new_boot = Uuid::parse(since);
  if (!old_boot || !new_boot) {
    return Error{file + " does not contain two UUIDs. Reboot this host, then remove the file"};
  }
  return *old_boot == boot ? *new_boot : boot;
}

}  // namespace

Result<NodeIdentity> read_identity(NodeId node, const IdentityFiles& files) {
  const auto machine = read_uuid(files.machine_id);
  if (!machine) return machine.error().in("machine id");
  const auto kernel = read_uuid(files.boot_id);
  if (!kernel) return kernel.error().in("boot id");
  const auto boot = renewed(kernel.value(), files.renewed_boot);
  if (!boot) return boot.error().in("boot id");
  std::uint64_t drawn = 0;
  if (getrandom(&drawn, sizeof drawn, 0) != static_cast<ssize_t>(sizeof drawn)) {
    return Error{"cannot draw a random number: " + reason()};
  }
  // Command ids are the incarnation plus a counter, for which the low 16 bits leave room. Setting
  // bit 0 keeps the value from being 0, which is invalid.
  const Incarnation incarnation((drawn << 16) | 1);
  return NodeIdentity{node, MachineId{machine.value()}, BootId{boot.value()}, incarnation};
}

Status renew_boot(const IdentityFiles& files) {
  const auto kernel = read_uuid(files.boot_id);
  if (!kernel) return kernel.error().in("boot id");
  Uuid fresh;
  if (getrandom(fresh.bytes.data(), fresh.bytes.size(), 0) !=
      static_cast<ssize_t>(fresh.bytes.size())) {
    return Error{"cannot draw a random number: " + reason()};
  }
  return replace_file(files.renewed_boot, kernel.value().str() + " " + fresh.str() + "\n");
}

Result<Descriptor> lock_host(const std::string& run_dir) {
  const std::string file = run_dir + "/clusterd.lock";
  Descriptor lock(open(file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!lock) return Error{"cannot open " + file + ": " + reason()};
  if (flock(lock.get(), LOCK_EX | LOCK_NB) == 0) return lock;
  return Error{errno == EWOULDBLOCK ? "another clusterd is running on this host" : reason()}.in(
      file);
}

}  // namespace clusterd::node_daemon
