#include "clusterd/runtime/answers.h"

#include "clusterd/base/archive.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/codec/json_config.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/codec/validate.h"
#include "clusterd/engine/forecast.h"
#include "clusterd/engine/report_current.h"
#include "clusterd/engine/review.h"
#include "clusterd/engine/tolerance.h"

namespace clusterd {
namespace {

ControlReply json(std::string text) { return {ReplyCode::done, {}, std::move(text), false}; }

ControlReply explain(const ExplainVm& request, const ClusterState& state, const LocalView& local,
                     ClusterTime now) {
  const auto report = explain_vm(state, local, request.name, now);
  if (report) return json(to_json(*report));
  return {ReplyCode::refused, "there is no VM " + request.name + ": `clusterctl get vms`", {},
          false};
}

ControlReply status(const ClusterState& state, const LocalView& local, ClusterTime now,
                    ReserveWatch& reserve) {
  const auto& known = reserve.look(state, now);
  return json(to_json(report_current_status(state, local, now, known ? &*known : nullptr)));
}

ControlReply what_if(const WhatIf& request, const ClusterState& state, const LocalView& local,
                     ClusterTime now, ReserveWatch& reserve) {
  const auto down = nodes_named(state, request.down);
  const auto drained = nodes_named(state, request.drain);
  for (const auto* nodes : {&down, &drained}) {
    if (const auto* problem = std::get_if<std::string>(nodes)) {
      return {ReplyCode::refused, *problem, {}, false};
    }
  }
  const Forecast told = forecast_failure(state, std::get<FlatSet<NodeId>>(down), now,
                                         std::get<FlatSet<NodeId>>(drained), local.quorate);
  ForecastReport report = report_forecast(state, told);
  if (const auto& known = reserve.look(state, now)) {
    report.reserve_before = report_reserve(state, *known, now, local.quorate);
  }
  ControlReply reply = json(to_json(report));
  if (!told.feasible || !told.drain_refused.empty()) reply.code = ReplyCode::refused;
  return reply;
}

ControlReply export_configuration(const Configuration& config) {
  StringSink encoded;
  write(encoded, config);
  return {ReplyCode::done, std::move(encoded).take(), {}, false};
}

}  // namespace

RecentHistory recent_history(const GetHistory& wanted, const ClusterState& state) {
  const bool empty = state.history.empty();
  return {wanted, history_lines(state, wanted),
          empty ? state.next_event : state.history.begin()->first,
          empty ? ClusterTime{} : state.history.begin()->second.at};
}

ControlReply whole_history(const RecentHistory& recent, Archive* archive) {
  const GetHistory& wanted = recent.wanted;
  const bool enough = (wanted.newest != 0 && recent.lines.size() > wanted.most()) ||
                      (wanted.since && *wanted.since > recent.begins && !recent.lines.empty());
  if (archive == nullptr || enough || recent.first <= wanted.after_sequence + 1) {
    return json(history_json(wanted, {}, recent.lines));
  }
  const auto old = archive->find(wanted, recent.first);
  if (!old) return {ReplyCode::refused, old.error().message, {}, false};
  return json(history_json(wanted, old.value(), recent.lines));
}

ControlReply answer(const ControlRequest& request, const ClusterState& state,
                    const LocalView& local, ClusterTime now, ReserveWatch& reserve,
                    Archive* archive) {
  if (const std::string problem = validate(request); !problem.empty()) {
    // A dry run fails with the same code as the change itself.
    const bool dry_run = std::holds_alternative<ApplyConfiguration>(request);
    return {dry_run ? ReplyCode::refused : ReplyCode::usage, "invalid request: " + problem};
  }
  return std::visit(
      overloaded{
          [&](const GetStatus&) { return status(state, local, now, reserve); },
          [&](const GetConfiguration&) { return json(configuration_json(state.config)); },
          [&](const ExplainVm& what) { return explain(what, state, local, now); },
          [&](const GetHistory& what) {
            return whole_history(recent_history(what, state), archive);
          },
          [&](const GetFailovers& what) {
            return json(failovers_json(state, what.id, local.detection));
          },
          [&](const ApplyConfiguration& what) {
            return json(review_json(
                state.config, review(state, change_of(what), now)));
          },
          [&](const WhatIf& what) { return what_if(what, state, local, now, reserve); },
          [&](const ExportConfiguration&) { return export_configuration(state.config); },
          [](const auto&) {
            return ControlReply{ReplyCode::usage, "this request does not only read", {}, false};
          }},
      request);
}

}  // namespace clusterd
