// What the jobs of clusterd-mover share: the channel to the caller, and a private directory.
#pragma once

#include <optional>
#include <string>

#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::mover {

// Gives up what the process has inherited from the daemon, which is favored by the scheduler and
// protected from the OOM killer.
void drop_priority();

// Makes SIGTERM, SIGINT, SIGHUP and a closed standard output cancel the job, and keeps inherited
// descriptors from the programs that the mover starts. Call it once, before any thread is started.
void watch_caller();
// Returns whether the job should stop. Any thread may call it.
[[nodiscard]] bool cancelled();

// Writes one line to the caller. Any thread may call these. Progress is limited to four lines a
// second, except for its end.
void send_progress(const Progress& progress);
void send_reply(const Reply& reply);

// After enter_private_namespace(), this is an empty tmpfs that only this process and its children
// see. It vanishes with them, and so does everything that is mounted below it.
inline constexpr const char* kPrivateDirectory = "/run/clusterd-mover";
// Moves the process into its own mount namespace. Call it before any thread is started.
[[nodiscard]] std::optional<Failure> enter_private_namespace();

}  // namespace clusterd::mover
