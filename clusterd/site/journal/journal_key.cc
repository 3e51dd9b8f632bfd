#include "clusterd/site/journal/journal_key.h"

#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/site/delta/data_cipher.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "clusterd/site/journal/rules/journal_content.h"
#include "resource-agents/block/job/job_context.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::site {
namespace {

using libvirt::firmware::KeyRing;

Result<KeyRing> key_ring_of(const block::JobOptions& options) {
  return libvirt::FirmwareStore(options.firmware, options.state_dir, options.log).keys();
}

std::string owner_of_journal_key(const VmId& vm) {
  return "journal " + vm.str();
}

Result<JournalKey> seal_journal_key(const KeyRing& ring, const VmId& vm, const DataKey& key,
                                    bool covers_disks) {
  FirmwareFile sealed;
  const Status done = ring.seal(owner_of_journal_key(vm), key.bytes, sealed);
  if (!done) return done.error();
  return JournalKey{sealed.key, sealed.content, covers_disks};
}

Status save_journal_key(DeltaLog& log, JournalKey key) {
  ReplicaRecord record = log.content().record;
  record.key = std::move(key);
  return log.save(std::move(record));
}

}  // namespace

Status encrypt_journal(const block::JobOptions& options, const VmId& vm, DeltaLog& log,
                       JournalSecrets secrets) {
  const bool covers_disks = secrets == JournalSecrets::firmware_and_disks;
  if (const auto& stored = log.content().record.key) {
    if (stored->covers_disks || !covers_disks) return ok_status();
    return save_journal_key(log, {stored->sealed_with, stored->content, true});
  }
  if (secrets == JournalSecrets::none) return ok_status();
  const auto ring = key_ring_of(options);
  const auto key = ring ? random_data_key() : ring.error();
  const auto sealed =
      key ? seal_journal_key(ring.value(), vm, key.value(), covers_disks) : key.error();
  if (!sealed) return sealed.error().in("cannot store the key of the journal");
  const Status unlocked = log.unlock(key.value());
  return unlocked ? save_journal_key(log, sealed.value()) : unlocked;
}

Status unlock_journal(const block::JobOptions& options, const VmId& vm, DeltaLog& log) {
  const auto stored = log.content().record.key;
  if (!stored) return ok_status();
  const auto ring = key_ring_of(options);
  const auto bytes =
      ring ? ring.value().open(owner_of_journal_key(vm),
                               {.key = stored->sealed_with, .content = stored->content})
           : ring.error();
  if (!bytes) return bytes.error().in("cannot decrypt the journal");
  const DataKey key{bytes.value()};
  if (Status unlocked = log.key() ? ok_status() : log.unlock(key); !unlocked) return unlocked;
  // This fails only without a current key. The recovery points are still readable then.
  const auto renewed = seal_journal_key(ring.value(), vm, key, stored->covers_disks);
  if (!renewed || renewed.value().sealed_with == stored->sealed_with) return ok_status();
  return save_journal_key(log, renewed.value());
}

}  // namespace clusterd::site
