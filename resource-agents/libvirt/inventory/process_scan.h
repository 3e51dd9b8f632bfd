// Finds QEMU processes in /proc, because libvirt alone cannot confirm that a VM is absent (R23). A
// libvirtd that has lost /run forgets its running domains, and libvirtd reports a domain as
// destroyed if it cannot kill the process within 80 s.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

// The users besides root that QEMU may run as. nullopt: not known, so every user may be one.
using QemuUsers = std::optional<std::set<uid_t>>;

// Returns the processes that have `-uuid UUID` in their command line, by VM. This includes killed
// processes that are blocked on disk I/O, because their last writes may still land, and excludes
// zombies. Fails if a process cannot be read, or if the VM of a blocked QEMU cannot be identified.
// Reading a command line can block, so call this on a worker thread.
//
// A process is ignored if it belongs neither to root nor to one of `users`, or if it runs in a
// container, that is, in a PID namespace below the caller's. Other namespaces do not make a
// container: libvirt gives each QEMU its own mount namespace.
[[nodiscard]] Result<std::map<VmId, pid_t>> processes_by_uuid(
    const QemuUsers& users, const std::string& proc_directory = "/proc");

// The following functions describe one process. They return nullopt or false if it is unreadable.

// Returns the VM in the command line of the process. Can block, as processes_by_uuid() does.
[[nodiscard]] std::optional<VmId> vm_of_process(pid_t pid,
                                                const std::string& proc_directory = "/proc");
// Returns whether the process is exiting. That takes long with much memory or with pending I/O.
[[nodiscard]] bool is_exiting(pid_t pid, const std::string& proc_directory = "/proc");
// Returns whether the process is gone, or all its threads have begun to exit in the kernel. A
// signal that is only pending does not count, because its thread may be in the middle of a write.
// If the pid has been reused, the earlier process is gone, so a true result holds for it too.
[[nodiscard]] bool has_ended(pid_t pid, const std::string& proc_directory = "/proc");
// Returns whether a thread is in uninterruptible sleep, or waits for a FUSE server.
[[nodiscard]] bool waits_for_storage(pid_t pid, const std::string& proc_directory = "/proc");

struct RunningThread {
  std::string name;         // the kernel keeps only its first 15 bytes
  std::uint64_t ticks = 0;  // its processor time, in the kernel's clock ticks of 10 ms
};
// Returns the threads that run or wait for a processor, by their ids.
[[nodiscard]] std::map<pid_t, RunningThread> running_threads(
    pid_t pid, const std::string& proc_directory = "/proc");

}  // namespace clusterd::libvirt
