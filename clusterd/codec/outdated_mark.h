// A node that may not have the current state appends notice::outdated to its reply to every query.
// Clients pass this mark on in one place each: ctl/core/outdated_note.h and web/site.cc.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/api/control.h"

namespace clusterd {

// Returns the mark of `reply`, or nullopt if the node that has sent it is current.
[[nodiscard]] std::optional<Notice> outdated_mark_of(const ControlReply& reply);

// Returns the compact text of a JSON object, with `mark` as its first key, `outdated`. Returns
// `json` unchanged without a mark, or if it is no object. Does not parse the text.
[[nodiscard]] std::string with_outdated_key(std::string json, const std::optional<Notice>& mark);

}  // namespace clusterd
