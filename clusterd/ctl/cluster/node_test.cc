#include "clusterd/ctl/cluster/node_test.h"

#include <unistd.h>

#include <algorithm>
#include <set>
#include <string>
#include <variant>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/cluster/test_guest.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/run_failures.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kRecordTestTimeout{10'000};

// Returns why the cluster has not recorded the result, if the operator can do something about it.
std::vector<Notice> record_own_test(Options options, const StatusReport& status,
                                    const Status& ran) {
  if (const auto satellite = corosync::read_satellite_id(); satellite && satellite.value()) {
    const auto self = std::ranges::find(status.nodes, satellite.value(), &NodeReport::id);
    if (self == status.nodes.end()) return {};
    return {notice::test_guest_on_satellite(self->name, ran ? "passed" : "failed")};
  }
  options.timeout = std::min(options.timeout, kRecordTestTimeout);
  options.quiet = true;
  NodeCommand command;
  command.kind = ran ? NodeCommandKind::test_passed : NodeCommandKind::test_failed;
  command.reason = ran ? "" : ran.error().message;
  command.this_node = true;
  const ControlReply reply = send_request(options, command);
  // A cluster at a lower feature level holds nothing against a node, so it has nothing to clear.
  const bool is_moot =
      ran && !reply.notices.empty() && reply.notices.front() == notice::feature_level_too_low;
  if (reply.code == ReplyCode::done || is_moot) return {};
  return {notice::test_guest_not_recorded(reply.notices)};
}

int run_node_test(const Options& options) {
  const HostTest test = test_this_host(options, true);
  const bool is_sound =
      test.outcome == HostTest::Outcome::passed || test.outcome == HostTest::Outcome::not_needed;
  ControlReply reply{is_sound ? ReplyCode::done : ReplyCode::rejected, {test.result}};
  reply.notices.insert(reply.notices.end(), test.unrecorded.begin(), test.unrecorded.end());
  return finish(options, reply);
}

}  // namespace

HostTest test_this_host(const Options& options, bool clears) {
  using enum HostTest::Outcome;
  const auto loaded = config::load_node_settings(config::kNodeSettingsFile);
  const auto* settings = std::get_if<config::NodeSettings>(&loaded);
  if (settings == nullptr) {
    return {not_run,
            notice::test_guest_not_run(std::get<config::ConfigErrors>(loaded).front().str())};
  }
  if (!settings->libvirt_uri.starts_with("qemu")) {
    return {not_needed, notice::test_guest_not_needed()};
  }
  if (::geteuid() != 0) return {not_run, notice::test_guest_needs_root()};
  const auto stored = fetch_configuration(options);
  const auto fetched = fetch_status(options);
  const auto* config = std::get_if<Configuration>(&stored);
  const auto* status = std::get_if<StatusReport>(&fetched);
  std::set<std::string> accelerators{settings->virt_type};
  if (config != nullptr && status != nullptr) {
    const bool has_kvm = ::access("/dev/kvm", F_OK) == 0;
    accelerators = accelerators_to_test(*config, *status, settings->virt_type, has_kvm);
  }
  const auto lock = prepare_test_guest();
  if (!lock) return {not_run, notice::test_guest_not_run(lock.error().message)};
  Status ran = ok_status();
  for (const std::string& accelerator : accelerators) {
    if (ran) ran = run_test_guest(settings->libvirt_uri, accelerator);
  }
  HostTest test = ran ? HostTest{passed, notice::test_guest_passed(accelerators)}
                      : HostTest{failed, notice::test_guest_failed(ran.error().message)};
  if (ran && !clears) return test;
  if (status != nullptr) {
    test.unrecorded = record_own_test(options, *status, ran);
  } else {
    test.unrecorded = {notice::test_guest_not_recorded(std::get<ControlReply>(fetched).notices)};
  }
  return test;
}

Command node_test_command() {
  return {"test", "Start a test guest on this host, and record whether it runs", {}, run_node_test};
}

Command node_record_test_command() {
  static NodeCommand request;
  static std::string result;
  return {"record-test",
          "Record the result of `node test` on a satellite",
          {{"name", &request.name, "Name of the node", true},
           {.name = "result",
            .target = &result,
            .help = "Result of the test",
            .required = true,
            .choices = {"passed", "failed"}},
           {"--reason", &request.reason, "Error of a failed test"}},
          [](const Options& options) {
            request.kind =
                result == "passed" ? NodeCommandKind::test_passed : NodeCommandKind::test_failed;
            return run_command(options, request);
          }};
}

}  // namespace clusterd::ctl
