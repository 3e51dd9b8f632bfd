// Finds the active domains and their QEMU processes in libvirt's status files, without a call to
// libvirt. The functions can block, so call them on a worker thread.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/ids.h"
#include "clusterd/os/process_handle.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::libvirt {

struct RecordedDomain {
  VmId vm;
  std::string name;
  pid_t pid = 0;               // its process may have ended, and the pid may have been reused
  std::string agent_socket{};  // on which QEMU offers the guest agent's channel; empty: none
  // libvirt has made it for this run. QEMU may create files there, whatever its user and its
  // AppArmor profile are.
  std::string directory{};
  std::vector<GuestInterface> interfaces{};
};

// Returns the domain `name`, or nullopt if it has no valid status file.
[[nodiscard]] std::optional<RecordedDomain> recorded_domain(
    const std::string& name, const std::string& directory = kStatusDirectory);
// Returns all domains with a valid status file. Fails if the directory exists but is unreadable.
[[nodiscard]] Result<std::vector<RecordedDomain>> recorded_domains(
    const std::string& directory = kStatusDirectory);
// Returns the domain of a VM, or nullopt. It is normally called `name`, but a VM may have been
// declared again under another name than that of its running domain. Fails like the above.
[[nodiscard]] Result<std::optional<RecordedDomain>> find_recorded_domain(VmId vm,
                                                                         const std::string& name);

// Returns the domain's process, or nullopt unless that pid has the domain's UUID in its arguments.
[[nodiscard]] std::optional<ProcessHandle> open_qemu(const RecordedDomain& domain);

// The domains whose guests keep the libvirt daemon busy.
struct AgentFloods {
  std::vector<RecordedDomain> certain;
  // These have a busy thread's name, but so has a sound domain, or else `waits_for_storage` is set.
  std::vector<RecordedDomain> possible;
  bool waits_for_storage = false;  // the daemon does, so a busy thread need not be the cause
};

// Watches the threads of the libvirt daemon for up to a second. libvirt parses the messages of a
// guest on a thread that is named after the domain, which ordinary messages occupy only for
// moments. Finds nothing if the daemon has ended.
[[nodiscard]] AgentFloods find_agent_floods(pid_t daemon,
                                            const std::vector<RecordedDomain>& domains);

// Deletes the socket of the domain's guest agent, so that no new libvirt daemon can connect to it.
// The guest keeps running, and its next QEMU process has a new socket. Fails if the domain has no
// such socket, or if it cannot be deleted.
[[nodiscard]] Status disconnect_agent(const RecordedDomain& domain);

// Returns whether a thread of the QEMU of the domain `name` waits for a storage in the kernel. Also
// returns true if the process is not known, because the storage cannot be ruled out then.
[[nodiscard]] bool may_qemu_wait_for_storage(const std::string& name);

}  // namespace clusterd::libvirt
