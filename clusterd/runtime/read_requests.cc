#include "clusterd/runtime/read_requests.h"

#include <concepts>
#include <functional>
#include <type_traits>

#include "clusterd/base/overloaded.h"
#include "clusterd/codec/json_config.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_vm_declaration.h"
#include "clusterd/codec/validate.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/engine/whatif/site_forecast.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/command_check.h"
#include "clusterd/runtime/limited_reports.h"
#include "clusterd/runtime/read_filter.h"
#include "clusterd/runtime/vm_export.h"
#include "clusterd/runtime/vm_inventory.h"

namespace clusterd {
namespace {

ControlReply payload_reply(std::string payload) {
  return {ReplyCode::done, {}, std::move(payload)};
}

template <class Report>
ControlReply report_reply(const Report& report, bool binary) {
  return payload_reply(binary ? to_bytes(report) : to_json(report));
}

template <class Report, class Reply>
ControlReply found_reply(const Found<Report>& found, Reply reply) {
  if (const auto* problem = std::get_if<Notice>(&found)) return {ReplyCode::rejected, {*problem}};
  return reply(std::get<Report>(found));
}

ControlReply configuration_reply(const Configuration& config, const ReadFilter* filter) {
  if (filter == nullptr) return payload_reply(configuration_json(config));
  return payload_reply(configuration_json(limited_configuration(*filter, config)));
}

ControlReply tasks_reply(const GetTasks& request, const Reports& reports) {
  ControlReply reply = found_reply(reports.tasks(request.id), [&](const TaskListReport& list) {
    return report_reply(list, request.binary);
  });
  if (reply.code != ReplyCode::done && !reports.local().active) reply.code = ReplyCode::unavailable;
  return reply;
}

ControlReply plan_check_reply(const ClusterState& state, const std::vector<std::string>& plans,
                              const LocalView& local, ClusterTime now) {
  if (plans.empty()) return {ReplyCode::done, {notice::plan_none_owned()}};
  ControlReply reply;
  for (const std::string& plan : plans) {
    const PlanCheck check = check_plan(state, plan, local.replication, now);
    if (!check.passed) reply.code = ReplyCode::rejected;
    reply.notices.insert(reply.notices.end(), check.findings.begin(), check.findings.end());
  }
  return reply;
}

bool shows_plan(const ReadFilter* filter, const std::string& plan) {
  return filter == nullptr || filter->shows(ReadFilter::Object::plan, plan);
}

ControlReply what_if_reply(const WhatIf& request, const Reports& reports) {
  const ClusterState& state = reports.state();
  if (!request.site.empty() && request.site == state.name) {
    std::vector<std::string> owned;
    for (const auto& [name, plan] : state.config.recovery_plans) {
      if (owns_plan(state, name) && shows_plan(reports.filter(), name)) owned.push_back(name);
    }
    return plan_check_reply(state, owned, reports.local(), reports.now());
  }
  return found_reply(reports.forecast(request), [](const ForecastReport& forecast) {
    const bool fails = !forecast.feasible || forecast.drain_rejected;
    return ControlReply{fails ? ReplyCode::rejected : ReplyCode::done, {}, to_json(forecast)};
  });
}

// Returns whether the whole reply is a conclusion, such as "no changes" or "a failover would work",
// so that an outdated node has no reply. A change can be reviewed before `init`.
bool needs_current_state(const ControlRequest& request, const ClusterState& state) {
  if (std::holds_alternative<ApplyConfiguration>(request)) return state.cluster != ClusterId{};
  return std::holds_alternative<WhatIf>(request) || std::holds_alternative<CheckPlan>(request);
}

template <class Request, class... Listed>
concept ListedRequest = (std::same_as<Request, Listed> || ...);

// Returns whether the reply to `request` obeys a ReadFilter. A limited reader gets no other one. A
// new request type does not compile until it is listed here.
bool obeys_read_filter(const ControlRequest& request) {
  return std::visit(
      [](const auto& one) {
        using Request = std::decay_t<decltype(one)>;
        constexpr bool kObeys =
            ListedRequest<Request, GetStatus, GetVms, GetConfiguration, ExplainVm, GetHistory,
                          GetFailovers, GetTasks, GetSnapshots, GetStorage, WhatIf, CheckPlan>;
        static_assert(
            kObeys ||
            ListedRequest<
                Request, InitCluster, ApplyConfiguration, VmCommand, NodeCommand, RecoverCluster,
                TestFencing, ClusterCommand, DescribeDomain, GetDiagnostics, ExportConfiguration,
                ExportDomain, RestoreRequest, BackupCommand, CancelBackup, SiteCommand, PairSite,
                SiteTestRequest, CancelTask, CredentialCommand, GetCredentials, GetAudit,
                ReportAction, GetConfigurationHistory, OpenConsole, MirrorCommand, VolumeCommand,
                SnapshotCommand, AcknowledgeAlarm, UnacknowledgeAlarm, DrillCommand, AskNodes>);
        return kObeys;
      },
      request);
}

// `principal` is null without a login.
ControlReply reply_from_state(const ControlRequest& request, const Reports& reports,
                              const Principal* principal, ScratchState* scratch) {
  const ClusterState& state = reports.state();
  const LocalView& local = reports.local();
  const ClusterTime now = reports.now();
  const ReadFilter* filter = reports.filter();
  return std::visit(
      overloaded{
          [&](const GetStatus& query) { return report_reply(reports.status(), query.binary); },
          [&](const GetVms& query) {
            // A selector is checked against the labels of all VMs.
            const std::string name = query.selector.empty() ? query.name : "";
            return inventory_reply(query, state, reports.vms(name));
          },
          [&](const GetConfiguration&) { return configuration_reply(state.config, filter); },
          [&](const ExplainVm& query) {
            return found_reply(reports.explanation(query.name), [&](const ExplainReport& report) {
              if (filter == nullptr) return payload_reply(explanation_json(report, state.config));
              return payload_reply(
                  explanation_json(report, limited_configuration(*filter, state.config)));
            });
          },
          [&](const GetHistory& query) {
            return found_reply(reports.history(query), [](const HistoryLines& history) {
              return payload_reply(history_json(history));
            });
          },
          [&](const GetFailovers& query) {
            return payload_reply(to_json(reports.failovers(query.id)));
          },
          [&](const GetTasks& query) { return tasks_reply(query, reports); },
          [&](const GetSnapshots& query) {
            return found_reply(reports.snapshots(query.vm), [&](const SnapshotListReport& list) {
              return report_reply(list, query.binary);
            });
          },
          [&](const GetStorage& query) { return report_reply(reports.storage(), query.binary); },
          [&](const ApplyConfiguration& query) {
            ChangeConfiguration change = with_supported_defaults(state, change_of(query));
            change.moving = query.moving;  // a log entry never has it
            return payload_reply(
                review_json(state.config, review(state, change, now, scratch, query.problems)));
          },
          [&](const GetCredentials& query) {
            return payload_reply(
                credentials_json(state.credentials, query.kind, date_of(state, now), local.active));
          },
          [&](const WhatIf& query) { return what_if_reply(query, reports); },
          [&](const CheckPlan& query) {
            if (!shows_plan(filter, query.plan)) {
              return ControlReply{ReplyCode::rejected, {notice::plan_not_declared(query.plan)}};
            }
            return plan_check_reply(state, {query.plan}, local, now);
          },
          [&](const ExportDomain& query) { return vm_export_reply(query, state); },
          [&](const ExportConfiguration&) { return payload_reply(serialized(state.config)); },
          [&](const auto&) {
            return check_command(request, state, local, now, principal, scratch);
          }},
      request);
}

}  // namespace

void finish_reply(const Reports& reports, ControlReply& reply) {
  if (const auto& outdated = reports.outdated()) {
    // The other nodes may have declared the VM since.
    if (!reply.notices.empty() && reply.notices.front() == notice::unknown_vm) {
      reply = {ReplyCode::unavailable, {notice::request_node_unavailable()}};
    }
    reply.notices.push_back(*outdated);
  }
  if (const ReadFilter* filter = reports.filter()) filter->conceal(reply);
}

ControlReply serve_query(const ControlRequest& request, const Reports& reports,
                         const Bindings& bindings, ScratchState* scratch) {
  // All principals with the same bindings can share a reply, so it names none of them.
  const Principal reader{"this user", bindings};
  const ReadFilter* filter = reports.filter();
  if (filter != nullptr && classify(request).kind == RequestKind::state_query &&
      !obeys_read_filter(request)) {
    const Notice cause =
        notice::access_needs_role(yaml_value(Role::administrator), kAdministratorGroup);
    return {ReplyCode::rejected, {notice::access_denied(reader.name, cause)}};
  }
  if (const auto problem = validate(request)) {
    // A dry run fails with the same code as the change itself.
    const bool dry_run = std::holds_alternative<ApplyConfiguration>(request);
    ControlReply reply{dry_run ? ReplyCode::rejected : ReplyCode::usage,
                       {notice::control_request_invalid(*problem)}};
    if (filter != nullptr) filter->conceal(reply);
    return reply;
  }
  ControlReply reply =
      reports.outdated() && needs_current_state(request, reports.state())
          ? ControlReply{ReplyCode::unavailable, {reports.unavailable()}}
          : reply_from_state(request, reports, bindings.empty() ? nullptr : &reader, scratch);
  finish_reply(reports, reply);
  return reply;
}

ControlReply serve_query(const ControlRequest& request, const ClusterState& state,
                         const LocalView& local, ClusterTime now, ReserveWatch& reserve,
                         Archive* archive, ScratchState* scratch, const Bindings& bindings) {
  const Reports reports(state, local, now, reserve, archive, bindings);
  return serve_query(request, reports, bindings, scratch);
}

}  // namespace clusterd
