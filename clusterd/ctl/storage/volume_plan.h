// The part of `apply` that concerns VMs without XML: their XML, and the volumes that they lack.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/ctl/core/session.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/check.h"

namespace clusterd::ctl {

// Returns the report, or the failed reply.
[[nodiscard]] std::variant<StorageReport, ControlReply> fetch_storage(const Options& options);

class VolumePlan {
 public:
  // Completes the VMs of `request` with generate_domains(). With `reuses`, a disk that is to be
  // filled may instead be a volume that has data. Fails with the reply to a query.
  [[nodiscard]] static std::variant<VolumePlan, ControlReply> make(const Options& options,
                                                                   ApplyConfiguration& request,
                                                                   bool reuses);

  // Returns the stored configuration on which the plan rests, or nullptr if it needs none.
  [[nodiscard]] const Configuration* stored() const { return stored_ ? &*stored_ : nullptr; }
  [[nodiscard]] const std::vector<Finding>& findings() const { return findings_; }
  [[nodiscard]] bool lacks_volumes() const { return !orders_.empty(); }
  // Returns a notice for each volume that a VM gets.
  [[nodiscard]] const std::vector<Notice>& steps() const { return steps_; }

  // Declares the storage and the mirrors of `request` if the volumes need them, and creates one
  // volume after the other. Returns the
  // version of the configuration that follows from its own change, or else the first failure and
  // what has been kept.
  [[nodiscard]] std::variant<ConfigVersion, ControlReply> create(
      const Options& options, const ApplyConfiguration& request) const;

 private:
  void add_volumes(const std::string& name, const VmDeclaration& vm, const StorageReport& storage);
  // Adds the id of the snapshot that `content` names, if any. Returns why it cannot be copied.
  [[nodiscard]] std::optional<Notice> resolve_snapshot(VolumeContent& content) const;
  [[nodiscard]] Declarations prerequisites(const Declarations& files) const;

  bool reuses_ = false;
  std::optional<Configuration> stored_;
  std::vector<SnapshotReport> snapshots_;
  std::vector<Finding> findings_;
  std::vector<VolumeOrder> orders_;
  std::vector<Notice> steps_;
};

}  // namespace clusterd::ctl
