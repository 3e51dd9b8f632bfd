// What the jobs of clusterd-mover share: the channel to the caller, and a private directory.
#pragma once

#include <optional>
#include <string>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/os/helper/caller.h"

namespace clusterd::mover {

// Returns whether the job should stop. Any thread may call it. Every wait of the mover calls this
// and has a deadline of its own, so the call also reports that the mover does not hang.
[[nodiscard]] bool cancelled();

// Returns the failure for an error of a block::NbdSource.
[[nodiscard]] Failure source_failure(const Error& error);

using helper::send_progress;
// Writes the result. Any thread may call it.
void send_reply(const Reply& reply);

// After enter_private_namespace(), this is an empty tmpfs that only this process and its children
// see. It vanishes with them, and so does everything that is mounted below it.
inline constexpr const char* kPrivateDirectory = "/run/clusterd-mover";
// Moves the process into its own mount namespace. Call it before any thread is started.
[[nodiscard]] std::optional<Failure> enter_private_namespace();

}  // namespace clusterd::mover
