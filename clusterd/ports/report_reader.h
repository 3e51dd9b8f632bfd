// What the web console reads: typed reports from one copy of the state, as one reader may see them.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/command_forecast.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/failover_report.h"
#include "clusterd/model/api/history_line.h"
#include "clusterd/model/api/inventory_report.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/api/task_report.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/vm/disk_snapshot.h"

namespace clusterd {

// A report, or why there is none.
template <class Report>
using Found = std::variant<Report, Notice>;

struct VmDetails {
  ExplainReport explanation;
  InventoryVm inventory;  // the VM as the status has it, with its devices
  // Nullopt for a deleted VM. A page must not show the paths, commands and bodies of its probes.
  std::optional<ResolvedVm> declared{};
};

// The reports may contain the digests that model/config/query_digests.h hides. Replies do not.
class ReportReader {
 public:
  ReportReader() = default;
  virtual ~ReportReader() = default;
  ReportReader(const ReportReader&) = delete;
  ReportReader& operator=(const ReportReader&) = delete;

  // Replies to a query as to clusterctl, and to a command as runtime/command_check.h describes.
  [[nodiscard]] virtual ControlReply ask(const ControlRequest& request) = 0;
  // Returns one forecast for each command, as forecast_commands() in that file describes.
  [[nodiscard]] virtual std::vector<CommandForecast> forecast_commands(
      const std::vector<ControlRequest>& commands, Duration& budget) = 0;
  // Returns notice::outdated if this node may not have the current state.
  [[nodiscard]] virtual std::optional<Notice> outdated() = 0;
  // Never returns null. Its VMs are sorted by name.
  [[nodiscard]] virtual std::shared_ptr<const StatusReport> status() = 0;
  // Returns a status that has only `synced` and the nodes.
  [[nodiscard]] virtual StatusReport nodes() = 0;
  [[nodiscard]] virtual Found<VmDetails> vm(const std::string& name) = 0;
  // Returns the names of the VMs that match a selector.
  [[nodiscard]] virtual Found<std::set<std::string>> select_vms(const std::string& selector) = 0;
  [[nodiscard]] virtual StorageReport storage() = 0;
  // Returns only `synced` and the pools, without `provisioned`.
  [[nodiscard]] virtual StorageReport pools() = 0;
  [[nodiscard]] virtual TaskListReport tasks() = 0;
  [[nodiscard]] virtual Found<SnapshotListReport> snapshots(const std::string& vm) = 0;
  [[nodiscard]] virtual FailoverList failovers() = 0;
  [[nodiscard]] virtual Found<HistoryLines> history(const GetHistory& wanted) = 0;
  [[nodiscard]] virtual Found<ForecastReport> what_if(const WhatIf& question) = 0;
};

}  // namespace clusterd
