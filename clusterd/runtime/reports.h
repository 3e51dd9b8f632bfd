// Builds the reports of one copy of the state, as one reader may see them. The replies to
// clusterctl and the API encode them (read_requests.h), and pages show them (state_reader.h).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/read_scope.h"
#include "clusterd/model/state.h"
#include "clusterd/ports/archive.h"
#include "clusterd/ports/report_reader.h"
#include "clusterd/runtime/read_filter.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

// A request must be valid before its report is built. The reports of an outdated node have no
// conclusions (engine/admin/status/outdated.h).
class Reports {
 public:
  // The references and `archive`, which may be null, must outlive this object.
  Reports(const ClusterState& state, const LocalView& local, ClusterTime now, ReserveWatch& reserve,
          Archive* archive, const Bindings& bindings);

  [[nodiscard]] const ClusterState& state() const { return state_; }
  [[nodiscard]] const LocalView& local() const { return outdated_view_ ? *outdated_view_ : local_; }
  [[nodiscard]] ClusterTime now() const { return now_; }
  // Returns null for a reader that sees all VMs.
  [[nodiscard]] const ReadFilter* filter() const { return filter_ ? &*filter_ : nullptr; }
  [[nodiscard]] const std::optional<Notice>& outdated() const { return outdated_; }
  // Returns why an outdated node has no reply.
  [[nodiscard]] Notice unavailable() const;

  [[nodiscard]] StatusReport status() const;
  // Returns a status that has only the nodes.
  [[nodiscard]] StatusReport nodes() const;
  // Returns a status that has only the VMs, or only those that are called `name`.
  [[nodiscard]] StatusReport vms(const std::string& name) const;
  [[nodiscard]] Found<ExplainReport> explanation(const std::string& name) const;
  [[nodiscard]] StorageReport storage() const;
  [[nodiscard]] StorageReport pools() const;  // as in ReportReader
  [[nodiscard]] Found<TaskListReport> tasks(const std::optional<TaskId>& id) const;
  [[nodiscard]] Found<SnapshotListReport> snapshots(const std::string& name) const;
  [[nodiscard]] FailoverList failovers(std::optional<std::uint64_t> id) const;
  // Reads the archive, which may block, if the events in the state do not satisfy the query.
  [[nodiscard]] Found<HistoryLines> history(const GetHistory& wanted) const;
  // Requires a current node, and a question that does not name this site.
  [[nodiscard]] Found<ForecastReport> forecast(const WhatIf& question) const;

 private:
  template <class Report>
  [[nodiscard]] Report limited(Report report) const;
  [[nodiscard]] StatusReport vms_to_filter(const std::string& name, bool all) const;

  const ClusterState& state_;
  const LocalView& local_;
  ClusterTime now_;
  ReserveWatch& reserve_;
  Archive* archive_;
  std::optional<Notice> outdated_;
  std::optional<LocalView> outdated_view_;
  std::optional<ReadFilter> filter_;
};

}  // namespace clusterd
