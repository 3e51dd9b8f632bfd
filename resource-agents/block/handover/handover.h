// The steps with which one QEMU process hands over the bitmaps that its images cannot store, and
// the next one continues them (D5). Every call can block on QEMU or on the storage.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/block/capture/capture.h"

namespace clusterd::block {

// Why a QEMU process ends.
enum class QemuEnd : std::uint8_t { migration, stop, switchover };

// libvirt kills QEMU at the end of a stop or a migration, before its bitmaps could be queried. A
// mirror job therefore repeats the guest's writes on a qcow2 image in memory, which discards their
// data. QEMU stores that image's bitmaps when it exits or hands over the guest.
class OutgoingChanges {
 public:
  OutgoingChanges(libvirt::Session& session, VmId vm) : session_(session), vm_(vm) {}

  // Returns whether the domain has a usable bitmap that would end with QEMU. Changes nothing.
  [[nodiscard]] Result<bool> inspect();
  // Starts the mirrors, which end_capture() removes with the job. Fails if the domain has another
  // block job. Cancel the job when its operation ends: no further mirror is requested then.
  [[nodiscard]] Status begin(const JobContext& job);
  // Returns the record. After a stop, it has only the disks that can prove later that nothing has
  // written to them. For a switchover, a DiskStamp suffices. Fails unless QEMU has closed the
  // images.
  // Precondition: begin() has succeeded, and QEMU has exited before any call of end_capture().
  [[nodiscard]] Result<ChangeRecord> collect(QemuEnd end);

 private:
  struct Disk {
    BlockNode node;
    std::string mirror{};  // the name of the job and of its target
    Descriptor image{};
  };

  [[nodiscard]] Status start_mirror(const JobContext& job, Disk& disk);

  libvirt::Session& session_;
  const VmId vm_;
  libvirt::Domain domain_;
  std::string xml_;
  std::map<std::string, Disk> disks_;  // by target
};

// Call the steps in the order of their declaration, and stop at the first failure. No bitmap is
// usable before complete().
class IncomingChanges {
 public:
  IncomingChanges(libvirt::Session& session, VmId vm, ChangeRecord record)
      : session_(session), vm_(vm), record_(std::move(record)) {}

  // Only for a start, and before libvirt changes the owner of the files: drops the disks of the
  // domain `xml` that have changed since the stop.
  [[nodiscard]] Status check_files(const std::string& xml);
  // In place of a record: the guest has just started on disks that have the replication's `point`.
  // They get its bitmap if track() ends before `deadline`.
  void start_from(std::string point, libvirt::Clock::time_point deadline);
  // Begins to record the guest's writes, and drops the disks that QEMU has already written to.
  [[nodiscard]] Status track();
  // Creates the record's bitmaps, including the writes since track().
  [[nodiscard]] Status complete();

 private:
  [[nodiscard]] ChangeRecord record_of_point() const;
  [[nodiscard]] Status complete_disk(const BlockNode& node, const DiskChanges& changes);

  libvirt::Session& session_;
  const VmId vm_;
  ChangeRecord record_;
  std::string point_;  // these two are those of start_from()
  libvirt::Clock::time_point deadline_;
  libvirt::Domain domain_;
  LiveDisks live_;
};

}  // namespace clusterd::block
