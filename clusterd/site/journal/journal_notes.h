// A node keeps a note of each journal that it has opened, so that a later daemon can remove the
// journal when its VM has left the plan. Listing `journal_dir` instead would also find the journals
// of another cluster that shares the directory.
//
// The note STATE_DIR/journals/UUID contains the `journal_dir`.
#pragma once

#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::site {

// Records durably that the VM has a journal in `journal_dir`. Fails on an I/O error.
[[nodiscard]] Status note_journal(const std::string& state_dir, const VmId& vm,
                                  const std::string& journal_dir);

// Returns the paths of the noted journals. Fails on an I/O error.
[[nodiscard]] Result<std::map<VmId, std::string>> noted_journals(const std::string& state_dir);

// Removes the journal at `path`, and then the VM's note. Either may be missing. Can block on the
// journal's storage, and fails on an I/O error.
[[nodiscard]] Status remove_noted_journal(const std::string& state_dir, const VmId& vm,
                                          const std::string& path);

}  // namespace clusterd::site
