// Capture: the disks of an active domain at one instant, as NBD exports, together with the blocks
// that have changed since earlier captures (D4, D5 and docs/design/backups.md#captures).
//
// The capture drives QEMU's block jobs itself. During a backup job of libvirt 9.0, libvirt would
// lose the event of a guest agent that connects, and would delay all other events by 30 s.
//
// QEMU 7.2 aborts when a client of an export in an I/O thread disconnects, and its main loop can
// hang while a reply does not fit into a client's socket. The capture therefore opens all
// connections itself and leaves a duplicate of each client end in QEMU, so that the death of a
// reader or of the daemon disconnects nothing. A reader has these obligations:
// - It never sends NBD_CMD_DISC or an invalid request, and never calls shutdown(2).
// - It has one command in flight on each connection, whose reply has at most 128 KiB.
// - It reads with NBD_CMD_FLAG_DF. Otherwise QEMU itself disconnects after a failed read.
// - It locks the socket while it sends a command; see capture_group.h.
//
// A guest's write never fails for lack of scratch space, even if the capture is abandoned. The old
// block is then lost, and reading it fails.
//
// A VM can have one capture for each consumer at a time. A capture permits an external snapshot,
// but QEMU rejects a commit, a block copy and a resize from begin() on.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/directory_watcher.h"
#include "resource-agents/block/capture/capture_group.h"
#include "resource-agents/block/capture/capture_record.h"
#include "resource-agents/block/capture/captured_disk.h"
#include "resource-agents/block/capture/guest_pause.h"
#include "resource-agents/block/capture/scratch_file.h"
#include "resource-agents/block/guest/qmp.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::block {

struct CaptureRequest {
  VmId domain;
  std::string directory;  // for scratch files and the record; it exists
  std::string prefix;     // of the consumer's bitmaps; no others are read or removed
  std::string point;      // a name that was never used before; empty if no bitmap shall be added
  std::set<std::string> targets;  // the disks to capture
  std::set<std::string> shared;   // those of them with other writers, which get no bitmap
  std::uint64_t reserve = 0;      // see ScratchFile
  int connections = kConnectionsPerDisk;
  // Set by a consumer that stores the point only after the capture has ended. The bitmaps of all
  // other points are then removed when the new one is added, and end_capture() removes none.
  std::optional<std::set<std::string>> kept_points{};
};

// Call the steps in the order of their declaration, and stop at the first failure. Afterwards, call
// end_capture() in every case.
class Capture {
 public:
  Capture(libvirt::Session& session, CaptureRequest request)
      : session_(session), request_(std::move(request)) {}

  // Finds the disks. Fails if one is missing, or if the domain has a job that is no capture.
  [[nodiscard]] Status inspect();
  // Creates the scratch files, encrypted if a disk is. Fails if there is not enough space.
  [[nodiscard]] Status reserve();
  // Adds the bitmaps of the new point, and removes those that cannot be trusted.
  [[nodiscard]] Status track();
  // Fixes the instant. This is the only step for which a guest needs to be frozen.
  [[nodiscard]] Status begin();
  // Takes the place of begin(). Waits for the window and pauses the guest across it, if there is
  // still time for that. Also fails if `cancelled` returns true during the wait.
  [[nodiscard]] Result<PauseOutcome> begin_at(const PauseWindow& window,
                                              const std::function<bool()>& cancelled);
  // Fails if a disk was switched or resized since inspect().
  [[nodiscard]] Result<std::vector<CapturedDisk>> connect();
  // Call this about every 100 ms while the disks are read. Makes no call to libvirt. Fails when the
  // scratch space runs short, and the capture must then be ended at once.
  [[nodiscard]] Status renew_reserve();
  // Call this together with renew_reserve(). Fails while another program migrates or saves the
  // domain. QEMU can complete neither during a capture, so the capture must then be ended at once.
  [[nodiscard]] Status check_guest_stays() const;
  // Call this before data that was read is used, also beside renew_reserve(). If it fails, the data
  // must not be used. Each failure is reported once.
  [[nodiscard]] Status check_scratch() const;
  // Call this once the consumer has stored the point. end_capture() then keeps the new bitmaps and
  // removes the older ones, instead of the reverse.
  [[nodiscard]] Status confirm();

  // The live XML of the domain, after inspect().
  [[nodiscard]] const std::string& xml() const { return xml_; }

 private:
  struct Disk {
    std::string target;
    BlockNode node;
    std::string scratch_node;  // also the id of its job
    std::map<std::string, std::string> bases;
    std::optional<ScratchFile> scratch;
  };

  [[nodiscard]] Monitor monitor() const { return {session_, domain_.get()}; }
  [[nodiscard]] Status track_disk(Disk& disk);
  [[nodiscard]] Status attach_scratch(const Disk& disk, std::size_t descriptor_set);
  [[nodiscard]] Status start_jobs();
  [[nodiscard]] Status check_disks_unchanged();
  [[nodiscard]] Status join_server(CaptureGroup::Server& server);
  [[nodiscard]] Status watch_libvirt_jobs();
  [[nodiscard]] Status add_export(const Disk& disk);

  libvirt::Session& session_;
  const CaptureRequest request_;
  libvirt::Domain domain_;
  std::string xml_;
  CaptureRecord record_;
  std::string secret_;  // the id in QEMU of the scratch files' passphrase; empty if they have none
  std::vector<Disk> disks_;
  std::optional<CaptureGroup::Pause> snapshot_pause_;  // belongs to the watcher's thread
  std::optional<DirectoryWatcher> job_watcher_;
};

struct LiveDisks {
  std::string xml;
  BlockNodes nodes;  // by target; a drive without a medium has none
};
// Describes the disks of an active domain, and changes nothing. A bitmap is usable only if it has
// an intact anchor (bitmap_anchor.h).
[[nodiscard]] Result<LiveDisks> inspect_disks(libvirt::Session& session, virDomainPtr domain);

// Removes the bitmaps whose names `is_obsolete` selects, as far as QEMU permits it.
[[nodiscard]] Status remove_bitmaps(const Monitor& monitor,
                                    const std::function<bool(const std::string&)>& is_obsolete);

// Like end_capture(), which must still follow, but keeps the old and the new bitmaps. It is for a
// consumer that has read the disks, and does not know yet whether it will confirm its point.
[[nodiscard]] Status release_capture(libvirt::Session& session, const std::string& directory);

// Undoes whatever a capture with this directory has left in QEMU, at whichever step it stopped, and
// also in a later process. Leaves the files. Does nothing if there was no capture.
// It takes 10 s longer if a connection that has not completed its handshake is still open.
// Fails if libvirt cannot be reached or the job has not ended yet; the caller must then try again.
[[nodiscard]] Status end_capture(libvirt::Session& session, const std::string& directory);

}  // namespace clusterd::block
