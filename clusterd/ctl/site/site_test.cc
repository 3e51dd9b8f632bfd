// clusterctl site test, and site end-test.
#include <fmt/core.h>

#include <filesystem>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/notices/site_test.h"

namespace clusterd::ctl {
namespace {

Table site_test_table(const FinishedSiteTest& test) {
  const auto text = [](std::optional<Duration> span) {
    return span ? format_duration(*span) : "-";
  };
  Table table({"VM", "RESULT", "RECOVERY POINT", "DATA AGE", "STARTED", "HEALTHY", "DETAIL"});
  for (const TestedVm& vm : test.result.vms) {
    table.add({vm.name, text_of(vm.outcome), vm.point ? format_time(*vm.point) : "-",
               text(data_age(test, vm)), text(vm.started_after), text(vm.healthy_after),
               vm.detail});
  }
  return table;
}

std::string site_test_markdown(const std::string& plan, const FinishedSiteTest& test) {
  const std::string& detail = test.result.detail;
  return fmt::format(
      "# Test of the recovery plan {}\n\n- Result: {}{}\n- Started: {}\n- Duration: {}\n\n{}\n"
      "The age of the data and both times count from the start of the test.\n",
      plan, yaml_value(test.result.outcome), detail.empty() ? "" : " (" + detail + ")",
      format_time(test.started), format_duration(test.ended - test.started),
      site_test_table(test).markdown());
}

int run_plan_test(const Options& options, const SiteTestRequest& request, const std::string& file) {
  std::error_code ignored;  // write_new_file() reports every other problem
  if (!file.empty() && std::filesystem::exists(file, ignored)) {
    return reject(options, notice::site_test_report_exists(file));
  }
  ControlReply reply = follow_site_operation(options, request);
  const auto decoded = from_bytes<FinishedSiteTest>(reply.payload);
  if (!decoded) return finish(options, reply);
  const FinishedSiteTest& test = *decoded;
  Json json{{"plan", request.plan}};
  json.update(json_of(test));
  if (!file.empty()) {
    const Status written =
        write_new_file(file, file.ends_with(".json") ? json.dump(2) + "\n"
                                                     : site_test_markdown(request.plan, test));
    if (!written) {
      reply.code = ReplyCode::rejected;
      reply.notices.push_back(notice::site_test_report_failed(written.error().message));
    }
  }
  if (!options.json && !test.result.vms.empty()) print_text(site_test_table(test).str());
  return finish(options, reply, {{"test", json}});
}

}  // namespace

Commands site_test_commands() {
  static SiteTestRequest request;
  static std::string report;
  Command test{
      "test",
      "Boot isolated copies of a plan's VMs at its standby site, and run their health checks",
      {plan_argument(request.plan),
       {"--point", &request.point, "Use the newest recovery points that are not later than this"},
       {"--keep", &request.keep, "Leave the copies running until `site end-test`"},
       {"--report", &report,
        "Write a report to this new file: JSON for *.json, otherwise Markdown"},
       {"--dry-run", &request.dry_run, "Only check whether the test could begin"}},
      [](const Options& options) { return run_plan_test(options, request, report); }};
  Command end{"end-test",
              "Cancel the test of a plan, and remove its copies",
              {plan_argument(request.plan)},
              [](const Options& options) {
                request.end = true;
                return finish(options, follow_site_operation(options, request));
              }};
  return {std::move(test), std::move(end)};
}

}  // namespace clusterd::ctl
