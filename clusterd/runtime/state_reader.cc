#include "clusterd/runtime/state_reader.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>

#include "clusterd/codec/validate.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/command_check.h"
#include "clusterd/runtime/read_requests.h"
#include "clusterd/runtime/vm_inventory.h"

namespace clusterd {

StateReader::StateReader(const ClusterState& state, const LocalView& local, ClusterTime now,
                         ReserveWatch& reserve, Bindings bindings, ReaderAids aids)
    : aids_(std::move(aids)),
      bindings_(std::move(bindings)),
      reports_(state, local, now, reserve, aids_.archive, bindings_) {}

template <class Build>
auto StateReader::checked(const ControlRequest& request, Build build) const {
  const auto problem = validate(request);
  auto found = problem ? decltype(build())(notice::control_request_invalid(*problem)) : build();
  if (auto* cause = std::get_if<Notice>(&found)) {
    ControlReply reply{ReplyCode::rejected, {*cause}};
    finish_reply(reports_, reply);
    *cause = reply.notices.front();
  }
  return found;
}

ControlReply StateReader::ask(const ControlRequest& request) {
  const bool edits_copy = std::holds_alternative<ApplyConfiguration>(request) ||
                          classify(request).kind == RequestKind::change;
  ScratchState* scratch = edits_copy && aids_.scratch ? aids_.scratch() : nullptr;
  ControlReply reply = serve_query(request, reports_, bindings_, scratch);
  if (classify(request).needs == Role::reader) {
    hide_query_digests(reply.payload);
    hide_query_digests(reply.notices);
  }
  return reply;
}

std::vector<CommandForecast> StateReader::forecast_commands(
    const std::vector<ControlRequest>& commands, Duration& budget) {
  const Principal reader{"this user", bindings_};
  return clusterd::forecast_commands(commands, reports_.state(), reports_.local(), reports_.now(),
                                     bindings_.empty() ? nullptr : &reader,
                                     aids_.scratch ? aids_.scratch() : nullptr, budget);
}

std::shared_ptr<const StatusReport> StateReader::status() {
  if (status_) return status_;
  status_ = aids_.recent != nullptr ? aids_.recent->get(reports_, bindings_)
                                    : std::make_shared<const StatusReport>(reports_.status());
  return status_;
}

Found<VmDetails> StateReader::vm(const std::string& name) {
  return checked(ExplainVm{name}, [&]() -> Found<VmDetails> {
    auto explained = reports_.explanation(name);
    if (const auto* problem = std::get_if<Notice>(&explained)) return *problem;
    VmDetails details{std::get<ExplainReport>(std::move(explained)), {}};
    const auto& vms = status()->vms;
    const auto listed = std::ranges::find(vms, details.explanation.vm.uuid, &VmReport::uuid);
    if (listed == vms.end()) return notice::unknown_vm(name);
    const Configuration& config = reports_.state().config;
    details.inventory = with_devices(reports_.state(), DeviceLister(config), *listed);
    if (const auto declared = config.vms.find(name); declared != config.vms.end()) {
      details.declared = resolve(config, declared->second);
      auto& description = details.declared->description;
      if (const ReadFilter* filter = reports_.filter(); filter != nullptr && description) {
        description = filter->concealed_text(*description);
      }
    }
    return details;
  });
}

Found<std::set<std::string>> StateReader::select_vms(const std::string& selector) {
  return checked(GetVms{"", selector}, [&] {
    return match_reported_vms(selector, reports_.state().config, status()->vms);
  });
}

TaskListReport StateReader::tasks() {
  return std::get<TaskListReport>(reports_.tasks(std::nullopt));
}

Found<SnapshotListReport> StateReader::snapshots(const std::string& vm) {
  return checked(GetSnapshots{vm}, [&] { return reports_.snapshots(vm); });
}

Found<HistoryLines> StateReader::history(const GetHistory& wanted) {
  return checked(wanted, [&] { return reports_.history(wanted); });
}

Found<ForecastReport> StateReader::what_if(const WhatIf& question) {
  return checked(question, [&]() -> Found<ForecastReport> {
    if (reports_.outdated()) return reports_.unavailable();
    return reports_.forecast(question);
  });
}

}  // namespace clusterd
