// Keeps a freeze from counting as a backup inside a Windows guest (docs/design/backups.md).
//
// By default, the Windows agent announces a full VSS backup. SQL Server then bases its differential
// backups on that one, which it can never restore.
#pragma once

#include <functional>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::backup {

// Succeeds if the guest does not run Windows, or if its agent is now set to copy-only backups.
// Otherwise the error has the cause and the remedy. `wait` is called while a program runs in the
// guest: it pauses for a moment, and returns false to give up.
[[nodiscard]] Status ensure_copy_only(const libvirt::AgentCommand& send,
                                      const std::function<bool()>& wait);

}  // namespace clusterd::backup
