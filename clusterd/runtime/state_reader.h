// The ReportReader for a copy of the state.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/model/api/principal.h"
#include "clusterd/ports/report_reader.h"
#include "clusterd/runtime/recent_status.h"
#include "clusterd/runtime/reports.h"

namespace clusterd {

// All of these are optional.
struct ReaderAids {
  Archive* archive = nullptr;
  RecentStatus* recent = nullptr;
  // Called for each request that edits a copy of the state.
  std::function<ScratchState*()> scratch{};
  std::shared_ptr<const void> owner{};  // of the state and the local view
};

class StateReader final : public ReportReader {
 public:
  // `state`, `local`, `reserve` and what `aids` points to must outlive the reader.
  StateReader(const ClusterState& state, const LocalView& local, ClusterTime now,
              ReserveWatch& reserve, Bindings bindings = {}, ReaderAids aids = {});

  [[nodiscard]] ControlReply ask(const ControlRequest& request) override;
  [[nodiscard]] std::vector<CommandForecast> forecast_commands(
      const std::vector<ControlRequest>& commands, Duration& budget) override;
  [[nodiscard]] std::optional<Notice> outdated() override { return reports_.outdated(); }
  [[nodiscard]] std::shared_ptr<const StatusReport> status() override;
  [[nodiscard]] StatusReport nodes() override { return reports_.nodes(); }
  [[nodiscard]] Found<VmDetails> vm(const std::string& name) override;
  [[nodiscard]] Found<std::set<std::string>> select_vms(const std::string& selector) override;
  [[nodiscard]] StorageReport storage() override { return reports_.storage(); }
  [[nodiscard]] StorageReport pools() override { return reports_.pools(); }
  [[nodiscard]] TaskListReport tasks() override;
  [[nodiscard]] Found<SnapshotListReport> snapshots(const std::string& vm) override;
  [[nodiscard]] FailoverList failovers() override { return reports_.failovers(std::nullopt); }
  [[nodiscard]] Found<HistoryLines> history(const GetHistory& wanted) override;
  [[nodiscard]] Found<ForecastReport> what_if(const WhatIf& question) override;

 private:
  // Calls `build` unless `request` is invalid, and treats its rejection as serve_query() does.
  template <class Build>
  [[nodiscard]] auto checked(const ControlRequest& request, Build build) const;

  ReaderAids aids_;
  Bindings bindings_;
  Reports reports_;
  std::shared_ptr<const StatusReport> status_;
};

}  // namespace clusterd
