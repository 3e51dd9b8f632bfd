// The key of a journal. It is random, and the journal's record has it encrypted with the cluster's
// KeyRing, so every node of the site can read the journal, and its storage cannot.
//
// Both functions read small local files, and may write the record. After a failure, the journal
// must be opened again.
#pragma once

#include <cstdint>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::site {

// An earlier daemon would take an encrypted delta for damaged, and remove it with its points. From
// this feature level on, no such daemon can become the receiving node.
inline constexpr std::uint32_t kEncryptedJournalLevel = 4;

enum class JournalSecrets : std::uint8_t { none, firmware, firmware_and_disks };

// Makes the journal of `vm` encrypt at least `secrets` from now on. Fails if Corosync has no key.
// Precondition: unlock_journal() has succeeded.
[[nodiscard]] Status encrypt_journal(const block::JobOptions& options, const VmId& vm,
                                     DeltaLog& log, JournalSecrets secrets);

// Gives the journal its key, if it has one. After Corosync's key was replaced, it also encrypts the
// journal's key again, so that no node needs the earlier one. Fails without changing the journal if
// this node cannot decrypt the key.
[[nodiscard]] Status unlock_journal(const block::JobOptions& options, const VmId& vm,
                                    DeltaLog& log);

}  // namespace clusterd::site
