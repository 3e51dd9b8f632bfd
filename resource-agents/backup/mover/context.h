// What the jobs of clusterd-mover share: the channel to the caller, and a private directory.
#pragma once

#include <optional>
#include <string>

#include "clusterd/os/helper/caller.h"
#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::mover {

using helper::cancelled;

// Returns the failure for an error of a block::NbdSource.
[[nodiscard]] Failure source_failure(const Error& error);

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
