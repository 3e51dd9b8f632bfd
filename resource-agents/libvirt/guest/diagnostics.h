// Collects the diagnostics of a guest that is unhealthy or has not come up. The functions run on a
// worker and may block. At the deadline, a stop proceeds with the files that exist by then.
#pragma once

#include <string>

#include "clusterd/model/vm/vm.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/connection/worker_pool.h"
#include "resource-agents/libvirt/guest/diagnostics_store.h"

namespace clusterd::libvirt {

// No call to QEMU's monitor or to the guest agent begins later than this after `begun`. If a call
// is still blocked when the stop proceeds (kDiagnosticsTimeout, 4 s), it has waited for two
// seconds. That is enough for monitor_hangs() to detect it, so the stop does not wait for the
// monitor.
inline constexpr Duration kLastDiagnosticsCall{2000};

// Writes reason.txt, counters.txt, serial.log, screen.png and agent.txt to `set_name` (from
// DiagnosticsStore::begin), each as soon as it is available. missing.txt explains omitted files.
void collect_diagnostics(Session& session, DiagnosticsStore& files, const std::string& set_name,
                         VmId vm, const DiagnosticsRequest& request, Clock::time_point begun);

// Writes all guest memory to memory.elf, for gdb or crash. The guest is paused meanwhile, and only
// destroying it interrupts the dump. Does not begin if the deadline has expired (`ticket` is
// claimed). An error is also written to memory.txt.
[[nodiscard]] Status dump_memory(Session& session, DiagnosticsStore& files,
                                 const std::string& set_name, VmId vm, Clock::time_point deadline,
                                 const Ticket& ticket);
// Writes the reason why there is no memory dump to memory.txt.
void record_missing_dump(DiagnosticsStore& files, const std::string& set_name, VmId vm,
                         const std::string& why);

// Returns the last whole lines of a file, at most `limit` bytes. Fails, without blocking, if it is
// not a regular file.
[[nodiscard]] Result<std::string> read_log_tail(const std::string& path, std::size_t limit);

}  // namespace clusterd::libvirt
