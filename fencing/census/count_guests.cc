#include "fencing/census/count_guests.h"

#include <fcntl.h>

#include <cerrno>
#include <pugixml.hpp>
#include <string_view>

#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"
#include "clusterd/os/transient_unit.h"
#include "fencing/census/process_list.h"
#include "resource-agents/libvirt/files/guard_files.h"

namespace clusterd::census {
namespace {

// Adds the domain `name` to the census, and removes its process from `processes.qemu`.
Status count_domain(const std::string& directory, const std::string& name, Processes& processes,
                    Census& census) {
  pugi::xml_document document;
  document.load_file((directory + "/" + name + ".xml").c_str());
  const pugi::xml_node status = document.child("domstatus");
  const auto uuid = Uuid::parse(status.child("domain").child_value("uuid"));
  if (!uuid) return Error{"cannot read libvirt's status file of " + name};
  const auto leaves = libvirt::migrates_externally(name, directory);
  if (!leaves) return leaves.error();
  const std::string pid = status.attribute("pid").value();
  const std::string_view state = status.attribute("state").value();
  processes.qemu.erase(pid);
  if (!leaves.value() && (!processes.all.contains(pid) || state == "crashed")) return ok_status();
  ++census.guests;
  if (!leaves.value() && state == "paused") census.paused.insert(VmId{*uuid});
  return ok_status();
}

// dpkg has the first lock while it runs, and APT has the second one between its calls of dpkg.
Result<bool> is_installing(const std::string& dpkg) {
  for (const char* name : {"/lock", "/lock-frontend"}) {
    const Descriptor file(::open((dpkg + name).c_str(), O_RDONLY | O_CLOEXEC));
    if (!file && errno == ENOENT) continue;
    struct flock lock{};
    lock.l_type = F_WRLCK;
    if (!file || ::fcntl(file.get(), F_OFD_GETLK, &lock) != 0) {
      return system_error(dpkg + name, errno);
    }
    if (lock.l_type != F_UNLCK) return true;
  }
  return false;
}

// The unit is `activating` between two attempts. It has no limit on them, so it becomes `inactive`
// or `failed` only if it is stopped.
Result<bool> is_service_stopped() {
  if (!has_systemd()) return false;
  const auto shown =
      run_tool({"systemctl", "show", "--value", "--property=ActiveState", "clusterd.service"},
               Duration(2000), ToolStderr::discarded);
  if (!shown) return shown.error();
  if (!shown.value().succeeded) return Error{"systemctl cannot show clusterd.service"};
  return shown.value().output == "inactive\n" || shown.value().output == "failed\n";
}

}  // namespace

Result<Census> count_guests(const HostPaths& paths) {
  constexpr std::string_view kSuffix = ".xml";
  auto listed = list_processes(paths.proc);
  if (!listed) return listed.error();
  Processes processes = std::move(listed).value();
  const auto files = list_directory(paths.domains, IfMissing::empty);
  if (!files) return files.error();
  Census census;
  for (const std::string& file : files.value()) {
    if (!file.ends_with(kSuffix)) continue;
    const std::string name = file.substr(0, file.size() - kSuffix.size());
    const Status counted = count_domain(paths.domains, name, processes, census);
    if (!counted) return counted.error();
  }
  // After a fence, such a VM would start although it may be running outside the cluster (R30).
  const auto departed = libvirt::DepartureRecords(paths.state_dir, paths.run_dir).all();
  if (!departed) return departed.error();
  census.guests += static_cast<std::uint32_t>(processes.qemu.size() + departed.value().size());
  const auto powered_off = libvirt::GuestShutdowns(paths.run_dir).all();
  if (!powered_off) return powered_off.error();
  census.powered_off.insert(powered_off.value().begin(), powered_off.value().end());
  if (census.paused.size() > kMaxCensusVms || census.powered_off.size() > kMaxCensusVms) {
    return Error{"too many guests are paused or powered off"};
  }
  const auto installing = is_installing(paths.dpkg);
  if (!installing) return installing.error();
  census.upgrading = installing.value();
  return census;
}

Result<Census> take_local_census() {
  auto counted = count_guests({});
  // While a guest runs, the state of the service makes no difference.
  if (!counted || counted.value().guests > counted.value().paused.size()) return counted;
  const auto stopped = is_service_stopped();
  if (!stopped) return stopped.error();
  Census census = std::move(counted).value();
  census.stopped = stopped.value();
  return census;
}

}  // namespace clusterd::census
