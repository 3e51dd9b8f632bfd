// The readable titles of the kinds of tasks. JSON and the arguments of notices keep the stable
// names, so that the engine produces no text and stored notices get the titles too.
#pragma once

#include <string>
#include <string_view>

namespace clusterd {

// Returns a noun phrase that "of SUBJECT" can follow, such as "deletion of a restore point" for
// "delete". `kind` is the stable name of a TaskKind, a BackupJobKind or a SiteOpKind. Any other
// name, such as one of a later version, is returned with blanks for its underscores.
// The template of a notice gets the title with the format specification {kind:task}.
[[nodiscard]] std::string task_title(std::string_view kind);

}  // namespace clusterd
