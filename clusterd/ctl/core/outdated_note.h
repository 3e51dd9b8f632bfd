// Marks the output of a command that comes from an outdated node (codec/outdated_mark.h).
//
// No command has to take care of this: send_request() remembers the mark of the latest reply,
// print_json() adds it as the key `outdated`, and main() prints it when the command has ended. A
// command that polls is thus not marked for a moment in which the node was joining a new view.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/api/control.h"

namespace clusterd::ctl {

// Selects the node that the user has addressed, by its Options::host. Call it before any request.
void watch_for_outdated(const std::string& host);

// If `reply` is from that node, moves its mark out of it, or forgets the previous mark if it has
// none. Any thread may call it.
void take_outdated_mark(const std::string& host, ControlReply& reply);

// Returns the mark of the latest reply of that node.
[[nodiscard]] std::optional<Notice> latest_outdated_mark();

// Prints that mark to standard error, unless it has been printed since the node became outdated.
void print_outdated_note();

}  // namespace clusterd::ctl
