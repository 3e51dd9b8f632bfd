#include "clusterd/ctl/config/config_history.h"

#include "clusterd/codec/json_config.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/config/plan_output.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/audit.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

using VersionNumber = std::optional<std::uint64_t>;

std::string format_versions(const Json& json) {
  Table table({"VERSION", "TIME", "BY", "CHANGES"});
  for (const Json& one : json.at("versions")) {
    table.add({field(one, "version"), field(one, "at"), or_dash(field(one, "by")),
               or_dash(field(one, "changes"))});
  }
  return table.str() + "\n" + render(notice::config_history_scope(field(json, "node"))) + "\n";
}

// Returns the exit code of `use`. By default, `to` is the current version, and `from` precedes it.
int with_versions(const Options& options, VersionNumber from, VersionNumber to,
                  const std::function<int(const Configuration&, const Configuration&)>& use) {
  const auto second = fetch_version(options, to);
  if (const auto* failed = std::get_if<ControlReply>(&second)) return finish(options, *failed);
  const auto& later = std::get<Configuration>(second);
  const auto first =
      fetch_version(options, from.value_or(std::max<std::uint64_t>(later.version.value, 1) - 1));
  if (const auto* failed = std::get_if<ControlReply>(&first)) return finish(options, *failed);
  return use(std::get<Configuration>(first), later);
}

int print_version_diff(const Options& options, const Configuration& from, const Configuration& to) {
  const Json changes = Json::parse(changes_json(from, to, domain::xml_diff));
  const std::vector<Removal> removals = find_removals(from, to);
  if (options.json) {
    print_json({{"from", from.version.value},
                {"to", to.version.value},
                {"changes", changes},
                {"removals", Json::parse(to_json(removals))}});
  } else {
    print_text(changes.empty() ? "No changes\n"
                               : format_changes(changes) + format_removals(removals));
  }
  return 0;
}

// Returns the VMs that had another XML in `earlier`, and whose disks have changed while they ran.
std::variant<std::set<std::string>, ControlReply> find_switched_vms(const Options& options,
                                                                    const Configuration& earlier,
                                                                    const Configuration& current) {
  std::set<std::string> changed;
  const VmRenames renames = undone_renames(current, earlier);
  for (const auto& [name, vm] : current.vms) {
    const auto old = earlier.vms.find(name_after(renames, name));
    if (old != earlier.vms.end() && old->second.domain.xml != vm.domain.xml) changed.insert(name);
  }
  std::set<std::string> switched;
  if (changed.empty()) return switched;
  const auto listed = query_vms(options, {changed, ""});
  if (const auto* failed = std::get_if<ControlReply>(&listed)) return *failed;
  for (const VmReport& vm : std::get<StatusReport>(listed).vms) {
    for (const auto& difference : vm.definition.drift) {
      if (difference.device.starts_with(kDiskKey)) switched.insert(vm.name);
    }
  }
  return switched;
}

int roll_back(const Options& options, bool dry_run, const std::set<std::string>& allowed_removals,
              const Configuration& earlier, const Configuration& current) {
  // The daemon rejects a new XML that names a disk which the running VM has left.
  const auto switched = find_switched_vms(options, earlier, current);
  if (const auto* failed = std::get_if<ControlReply>(&switched)) return finish(options, *failed);
  const Rollback rollback = plan_rollback(current, earlier, std::get<0>(switched));
  ApplyMode mode{.origin = current, .dry_run = dry_run, .allowed_removals = allowed_removals};
  if (dry_run || options.yes || rollback.changes_nothing()) {
    return finish_apply(options, apply_rollback(options, rollback, mode));
  }
  // The review shows commands, whose passwords must not reach the log of a script.
  if (!options.terminal || options.json) return reject(options, notice::rollback_unconfirmed());
  mode.dry_run = true;
  const ApplyResult review = apply_rollback(options, rollback, mode);
  if (const int code = finish_apply(options, review); code != 0) return code;
  if (!ask_to_confirm(options, "Apply these changes?")) {
    return reject(options, notice::rollback_unconfirmed());
  }
  mode = {.origin = current,
          .allowed_removals = review.removals,
          .hides_warnings = true,
          .hides_plan = true};
  return finish_apply(options, apply_rollback(options, rollback, mode));
}

}  // namespace

std::variant<Configuration, ControlReply> fetch_version(const Options& options,
                                                        VersionNumber version) {
  if (!version) return fetch_configuration(options);
  const ControlReply reply =
      send_request(options, GetConfigurationHistory{ConfigVersion(*version)});
  if (reply.code != ReplyCode::done) return reply;
  if (auto config = from_bytes<Configuration>(reply.payload)) return std::move(*config);
  return ControlReply{ReplyCode::rejected, {notice::ctl_reply_unreadable()}};
}

Command config_history_command() {
  return {
      "history", "List the earlier versions of the configuration", {}, [](const Options& options) {
        return run_query(options, GetConfigurationHistory{}, format_versions);
      }};
}

Command config_diff_command() {
  static VersionNumber from;
  static VersionNumber to;
  return {"diff",
          "Show the differences between two versions of the configuration",
          {{"from", &from, "The first version (default: the previous one)"},
           {"to", &to, "The second version (default: the current one)"}},
          [](const Options& options) {
            return with_versions(options, from, to, std::bind_front(print_version_diff, options));
          }};
}

Command config_rollback_command() {
  static VersionNumber version;
  static bool dry_run = false;
  static std::set<std::string> allowed_removals;
  return {"rollback",
          "Return to an earlier configuration, but keep the current disks and access",
          {{"version", &version, "A version from `config history`", true},
           allow_removal_argument(allowed_removals),
           {"--dry-run", &dry_run, "Only show the changes and their consequences"}},
          [](const Options& options) {
            return with_versions(options, version, {},
                                 std::bind_front(roll_back, options, dry_run, allowed_removals));
          }};
}

}  // namespace clusterd::ctl
