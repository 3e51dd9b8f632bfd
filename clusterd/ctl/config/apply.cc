// `clusterctl apply` and `delete`. Both let the daemon review the change before they submit it.
#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/config/root_commands.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/config/config_check.h"
#include "clusterd/ctl/config/config_history.h"
#include "clusterd/ctl/config/config_yaml.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/config/prune.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/storage/volume_plan.h"
#include "clusterd/ctl/vm/xml_changes.h"
#include "clusterd/engine/admin/commands/state_size.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/removals.h"
#include "clusterd/notices/review.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

std::string format_change(const Json& change) {
  const std::string path = field(change, "path");
  const std::string op = field(change, "op");
  if (change.contains("diff")) return format_xml_change(change);
  if (op == "replace") {
    return fmt::format("~ {}: {} -> {}\n", path, inline_yaml(change.at("before")),
                       inline_yaml(change.at("after")));
  }
  const Json& value = change.at(op == "add" ? "after" : "before");
  return fmt::format("{} {}{}\n", op == "add" ? '+' : '-', path,
                     value.is_object() ? "" : ": " + inline_yaml(value));
}

std::string format_consequence(const Consequence& consequence) {
  const auto& [vm, step, node, reason] = consequence;
  if (step == NextStep::reconfigure) return vm + ": " + render(reason) + "\n";
  if (step == NextStep::wait) {
    return fmt::format("{} will be pending{}: {}\n", vm, node.empty() ? "" : " for " + node,
                       render(reason));
  }
  return fmt::format("{} will {} on {}\n", vm, step == NextStep::start ? "start" : "stop", node);
}

// Adds the stored profiles that `applied` lacks, if one of its VMs needs any. Returns a failure.
std::optional<ControlReply> add_stored_profiles(const Options& options, Declarations& applied) {
  const bool complete = std::ranges::all_of(applied.vms, [&](const auto& vm) {
    return vm.second.profile.empty() || applied.profiles.contains(vm.second.profile);
  });
  if (complete) return std::nullopt;
  auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  applied.profiles.merge(std::get<Configuration>(stored).profiles);
  return std::nullopt;
}

// The daemon hides these values, so they come from the operator's own files.
Json root_commands_json(const Declarations& applied, const Json& changes) {
  std::vector<std::string> changed;
  for (const Json& change : changes) changed.push_back(field(change, "path"));
  Json commands = Json::array();
  for (const auto& one : config::root_commands(applied, changed)) {
    commands.push_back({{"path", one.path}, {"command", one.command}});
  }
  return commands;
}

std::string format_review(const Json& json, bool verbose) {
  if (json.at("changes").empty()) return "No changes\n";
  const auto review = read_report<ConfigurationReview>(json);
  std::string text = format_changes(json.at("changes"));
  for (const auto& [vm, profile] : review.through_profile) {
    text += fmt::format("~ {}: changed by profile {}\n", vm, profile);
  }
  for (const Json& one : json.value("runs_as_root", Json::array())) {
    // JSON escapes the characters with which a command could hide itself on a terminal.
    text += fmt::format("! {} runs as root: {}\n", field(one, "path"),
                        one.at("command").dump(-1, ' ', true, Json::error_handler_t::replace));
  }
  for (const Consequence& one : review.consequences) text += format_consequence(one);
  text += format_migrations(review.migrations);
  for (const ViolationReport& one : review.violations) {
    text += fmt::format("{} will keep violating a placement rule on {}: {}\n", one.vm, one.node,
                        render(one.reason));
  }
  text += format_reserve("Reserve afterwards", review.reserve, false, verbose);
  if (review.blocked_by) text += "No VM can start at present: " + render(review.blocked_by) + "\n";
  return text + format_removals(review.removals);
}

// Returns the output of a program on the daemon's host, or its error. Storage or libvirt may hang.
Result<std::string> look_up_on_host(const Options& options, std::vector<std::string> command) {
  constexpr Duration kLookupTimeout{15'000};
  Result<std::vector<std::string>> line = std::move(command);
  if (!options.host.empty()) line = ssh_command_line(options.host, line.value());
  if (!line) return line.error();
  const auto ran = run_tool(line.value(), kLookupTimeout, ToolStderr::captured);
  if (!ran) return ran.error();
  if (!ran.value().succeeded) return Error{last_lines(ran.value().output, 500)};
  return ran.value().output;
}

// Returns why `path` is not found on the daemon's host.
std::optional<std::string> image_lookup_error(const Options& options, const std::string& path) {
  const auto found = look_up_on_host(options, {"stat", "-L", "--", path});
  return found ? std::nullopt : std::optional(found.error().message);
}

// A failure is no finding: a quorum node has no libvirt, and the nodes report a missing network.
std::optional<std::string> network_xml_on_host(const Options& options, const std::string& name) {
  const auto xml = look_up_on_host(options, {"virsh", "--readonly", "--connect", "qemu:///system",
                                             "net-dumpxml", "--network", name});
  return xml ? std::optional(xml.value()) : std::nullopt;
}

// The nodes check an image only once it is declared, so the review assumes that it exists. Warns
// about each new file or block device of a running VM that is not found, and corrects its
// consequence. This is no error, because the VM's node may have storage that this one lacks.
std::vector<Finding> check_new_images(const Options& options, const Declarations& applied,
                                      Json& consequences) {
  std::vector<Finding> warnings;
  Configuration with_mirrors;
  with_mirrors.mirrors = applied.mirrors;
  for (Json& step : consequences) {
    const auto text_at = [&](const std::string& path) {
      return step.value(Json::json_pointer("/reason" + path), std::string());
    };
    const auto vm = applied.vms.find(field(step, "vm"));
    if (vm == applied.vms.end() || !step.at("reason").is_object()) continue;
    const std::string key = text_at("/args/change/args/device");
    const auto is_volume = [&](const DeclaredVolume& volume) {
      return key.ends_with(volume.target);
    };
    if (std::ranges::any_of(declared_volumes(vm->second), is_volume)) continue;  // it is created
    const Devices& devices = vm->second.domain.devices;
    if (!key.starts_with(kDiskKey) || !devices.contains(key)) continue;
    if (text_at("/args/reason/code") == notice::live_resource_inactive.name) continue;
    for (const Need& need : devices.at(key).needs) {
      if (mirror_at(with_mirrors, need.name) != nullptr) continue;  // the cluster creates it
      const bool is_path = need.kind == NeedKind::writable_file ||
                           need.kind == NeedKind::writable_device ||
                           need.kind == NeedKind::readable_path;
      const auto error = is_path ? image_lookup_error(options, need.name) : std::nullopt;
      if (!error) continue;
      warnings.push_back({"vms." + vm->first + ".domain",
                          notice::review_image_not_found(key, *error), Severity::warning});
      if (text_at("/code") == notice::change_is_live.name) {
        step["reason"] = notice_json(notice::review_change_needs_image(key, need.name));
      }
    }
  }
  return warnings;
}

// Asks about the removals that the request does not confirm yet, and adds them to it. Returns a
// failure unless the user agrees. It ignores --yes, which a script gives for any change.
std::optional<ControlReply> confirm_removals(const Options& options, const Json& review,
                                             ApplyConfiguration& request) {
  std::set<std::string> open = removal_names(review);
  for (const std::string& name : request.confirmed_removals) open.erase(name);
  if (open.empty()) return std::nullopt;
  Options interactive = options;
  interactive.yes = false;
  if (!ask_to_confirm(interactive, "Remove " + joined(open) + "?")) {
    return ControlReply{ReplyCode::rejected, {notice::ctl_removals_unconfirmed(open)}};
  }
  request.confirmed_removals.merge(open);
  return std::nullopt;
}

// A `vm start` during the prompt does not change the version of the configuration.
std::optional<ControlReply> check_still_stopped(const Options& options,
                                                const ApplyConfiguration& request) {
  const auto status = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&status)) return *failed;
  const auto error = check_stopped_for_pruning(object_names(request.deletions, ConfigSection::vms),
                                               std::get<StatusReport>(status));
  if (error) return ControlReply{ReplyCode::rejected, {*error}};
  return std::nullopt;
}

// One change. It prints all errors at once, or the difference and its consequences. It is applied
// unless there is an error, it is a dry run, or the stored version differs from a given base. It
// asks first about its removals, and creates its volumes before it declares them.
class ConfigurationChange {
 public:
  // With `prunes`, the VMs that the change deletes must be stopped on purpose.
  ConfigurationChange(const Options& options, ApplyConfiguration request,
                      const config::LoadedDeclarations& loaded, ApplyMode mode,
                      std::vector<Finding> warnings = {}, bool prunes = false)
      : options_(options),
        given_(std::move(request)),
        loaded_(loaded),
        mode_(std::move(mode)),
        warnings_(std::move(warnings)),
        prunes_(prunes) {
    given_.confirmed_removals.insert(mode_.allowed_removals.begin(), mode_.allowed_removals.end());
  }

  ApplyResult run() {
    constexpr int kAttempts = 6;
    for (int attempt = 1; attempt < kAttempts; ++attempt) {
      if (auto result = attempt_once()) return std::move(*result);
    }
    return conflict();
  }

 private:
  ApplyResult conflict() const {
    return {{ReplyCode::rejected,
             {prunes_ ? notice::ctl_prune_conflict() : notice::ctl_edit_conflict()}}};
  }

  // Returns a rejection if there is an error. `findings` becomes what was printed.
  std::optional<ApplyResult> report(Json& findings, const VolumePlan& plan) const {
    for (const auto* more : {&plan.findings(), &warnings_}) {
      for (const Json& finding : json_of(*more)) findings.push_back(finding);
    }
    if ((shown_ || mode_.hides_warnings) && !contains_error(findings)) return std::nullopt;
    findings = print_findings(findings, loaded_, "stored configuration");
    if (!contains_error(findings)) return std::nullopt;
    return ApplyResult{{ReplyCode::rejected, {notice::ctl_apply_invalid()}},
                       {{"findings", findings}}};
  }

  // Returns nullopt if the change must be planned again: the configuration has changed since the
  // XML was generated, or the volumes have been created.
  std::optional<ApplyResult> attempt_once() {
    ApplyConfiguration request = given_;
    request.existed = mode_.reuse_volumes && mode_.new_vm.empty();  // as in a rebuild
    const auto planned = VolumePlan::make(options_, request, mode_.reuse_volumes);
    if (const auto* failed = std::get_if<ControlReply>(&planned)) return ApplyResult{*failed};
    const auto& plan = std::get<VolumePlan>(planned);
    if (plan.stored() != nullptr && plan.stored()->vms.contains(mode_.new_vm)) {
      return ApplyResult{{ReplyCode::rejected, {notice::create_name_in_use(mode_.new_vm)}}};
    }
    Json findings = Json::array();
    // The daemon would only add that these VMs have no XML.
    if (first_error(plan.findings()) != nullptr) return report(findings, plan);

    request.dry_run = true;
    // The daemon would close the connection instead of reviewing a request of this size.
    const bool too_large = encoded_size(request.upsert) > limits::kDeclarations;
    const ControlReply reply =
        too_large ? ControlReply{ReplyCode::rejected} : send_request(options_, request);
    Json review;
    if (too_large) findings = json_of(check_state_limits({}, merge({}, request.upsert)));
    if (reply.code == ReplyCode::done) {
      review = Json::parse(reply.payload);
      request.base = ConfigVersion(review.at("version").get<std::uint64_t>());
      if (mode_.base && request.base != *mode_.base) return conflict();
      if (plan.stored() != nullptr && request.base != plan.stored()->version) return std::nullopt;
      findings = review.at("findings");
      const auto missing = check_new_images(options_, request.upsert, review.at("consequences"));
      for (const Json& warning : json_of(missing)) findings.push_back(warning);
      const auto nat =
          check_nat_networks(request.upsert, std::bind_front(network_xml_on_host, options_));
      for (const Json& warning : json_of(nat)) findings.push_back(warning);
    }
    if (auto rejection = report(findings, plan)) return rejection;
    if (reply.code != ReplyCode::done) return ApplyResult{reply};
    review["findings"] = findings;
    if (!shown_) {
      if (const auto failed = show(review, request.upsert, plan)) return ApplyResult{*failed};
    }
    const bool idle = review.at("changes").empty() && request.force_vms.empty();
    if (mode_.dry_run || idle) return ApplyResult{{}, *shown_};
    return submit(std::move(request), review, plan);
  }

  std::optional<ControlReply> show(Json review, Declarations upsert, const VolumePlan& plan) {
    add_xml_diffs(options_, upsert, review.at("changes"));
    // A command may contain a password, so it is shown only to an operator who has asked for a
    // review.
    if (mode_.dry_run) {
      if (auto failed = add_stored_profiles(options_, upsert)) return failed;
      review["runs_as_root"] = root_commands_json(upsert, review.at("changes"));
    }
    if (!options_.json) print_text(format_review(review, options_.verbose));
    for (const Notice& step : plan.steps()) {
      review["volumes"].push_back(notice_json(step));
      if (!options_.json) print_text(render(step) + "\n");
    }
    shown_ = std::move(review);
    return std::nullopt;
  }

  std::optional<ApplyResult> submit(ApplyConfiguration request, const Json& review,
                                    const VolumePlan& plan) {
    if (const auto failed = confirm_removals(options_, review, request)) {
      return ApplyResult{
          *failed, {{"findings", review.at("findings")}, {"removals", review.at("removals")}}};
    }
    given_.confirmed_removals = request.confirmed_removals;
    if (const auto failed = prunes_ ? check_still_stopped(options_, request) : std::nullopt) {
      return ApplyResult{*failed};
    }
    if (plan.lacks_volumes()) {
      const auto version = plan.create(options_, request);
      if (const auto* failed = std::get_if<ControlReply>(&version)) return ApplyResult{*failed};
      if (mode_.base) mode_.base = std::get<ConfigVersion>(version);
      return std::nullopt;
    }
    request.dry_run = false;
    ControlReply applied = send_request(options_, request);
    if (applied.code != ReplyCode::done) return ApplyResult{applied};
    applied.notices.insert(applied.notices.begin(), notice::ctl_apply_done(request.base.value + 1));
    return ApplyResult{applied, *shown_};
  }

  const Options& options_;
  ApplyConfiguration given_;
  const config::LoadedDeclarations& loaded_;
  ApplyMode mode_;
  const std::vector<Finding> warnings_;
  const bool prunes_;
  std::optional<Json> shown_;  // the review that the user has seen
};

ApplyResult prune_and_apply(const Options& options, ApplyConfiguration request,
                            const config::LoadedDeclarations& loaded, ApplyMode mode,
                            std::vector<Finding> findings) {
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return {*failed};
  const auto status = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&status)) return {*failed};
  const auto& config = std::get<Configuration>(stored);
  const Pruning pruning = prune_undeclared(request, config, std::get<StatusReport>(status));
  findings.insert(findings.end(), pruning.findings.begin(), pruning.findings.end());
  const bool prunes = !pruning.deleted.empty();
  if (prunes) mode.base = config.version;
  return ConfigurationChange(options, std::move(request), loaded, mode, findings, prunes).run();
}

// Prints the result of a dry run, and returns 5 if it has found something to do.
int finish_drift_check(const Options& options, const ApplyResult& result) {
  constexpr int kDriftExitCode = 5;  // follows those of ReplyCode
  const int code = finish_apply(options, result);
  if (result.reply.code != ReplyCode::done) return code;
  const bool differs = !result.details.at("changes").empty() || result.details.contains("volumes");
  return differs ? kDriftExitCode : code;
}

}  // namespace

ApplyResult apply_file(const Options& options, const std::string& file, const ApplyMode& mode) {
  config::LoadedDeclarations loaded =
      config::load_declarations(file, std::bind_front(cluster_agent_metadata, options));
  const auto warnings = mode.skip_schema ? std::vector<Finding>() : check_domain_schema(loaded);
  ApplyConfiguration request;
  request.upsert = std::move(loaded.declarations);
  return ConfigurationChange(options, std::move(request), loaded, mode, warnings).run();
}

ApplyResult apply_declarations(const Options& options, const Declarations& declarations,
                               ConfigVersion base, const std::set<std::string>& allowed_removals) {
  ApplyConfiguration request;
  request.upsert = declarations;
  const ApplyMode mode{.base = base, .allowed_removals = allowed_removals};
  return ConfigurationChange(options, std::move(request), {}, mode).run();
}

ApplyResult apply_rollback(const Options& options, const Rollback& rollback, bool dry_run) {
  const ApplyMode mode{.base = rollback.request.base, .dry_run = dry_run};
  return ConfigurationChange(options, rollback.request, {}, mode, rollback.kept).run();
}

Argument reuse_volumes_argument(bool& target) {
  return {"--reuse-volumes", &target,
          "If the volume of a new disk already has data, use it as it is"};
}

Argument allow_removal_argument(std::set<std::string>& target) {
  return {"--allow-removal", &target,
          "Confirm the removal with this name, as --dry-run shows it (repeatable)"};
}

std::set<std::string> removal_names(const Json& review) {
  std::set<std::string> names;
  for (const Json& removal : review.at("removals")) names.insert(field(removal, "name"));
  return names;
}

std::string format_removals(const std::vector<Removal>& removals) {
  std::string text;
  for (const auto& [name, what, by, at] : removals) {
    text += "! " + render(notice::ctl_removal(name, what, by, at)) + "\n";
  }
  return text;
}

std::string format_changes(const Json& changes) {
  std::string text;
  for (const Json& change : changes) text += format_change(change);
  return text;
}

Commands apply_commands() {
  static std::set<std::string> paths;
  static std::string kind;
  static std::set<std::string> names;
  static bool dry_run = false;
  static std::set<std::string> force_vms;
  static std::set<std::string> allowed_removals;
  static bool skip_schema = false;
  static bool prune = false;
  static bool reports_drift = false;
  static bool reuse_volumes = false;
  const auto apply_files = [](const Options& options) {
    if (const auto failed = check_host_reachable(options)) return finish(options, *failed);
    config::LoadedDeclarations loaded =
        config::load_declarations(paths, std::bind_front(cluster_agent_metadata, options));
    const auto warnings = skip_schema ? std::vector<Finding>() : check_domain_schema(loaded);
    ApplyConfiguration request;
    request.upsert = std::move(loaded.declarations);
    request.force_vms = force_vms;
    const ApplyMode mode{
        .dry_run = dry_run, .allowed_removals = allowed_removals, .reuse_volumes = reuse_volumes};
    // The objects in a file that cannot be read would seem to be missing.
    const ApplyResult result =
        prune && loaded.errors.empty()
            ? prune_and_apply(options, std::move(request), loaded, mode, warnings)
            : ConfigurationChange(options, std::move(request), loaded, mode, warnings).run();
    return reports_drift ? finish_drift_check(options, result) : finish_apply(options, result);
  };
  const auto delete_object = [](const Options& options) {
    ApplyConfiguration request;
    request.confirmed_removals = allowed_removals;
    const ConfigSection section = section_of_kind(kind).id;
    for (const std::string& name : names) {
      request.deletions.insert({section, name});
      request.confirmed_removals.insert(object_path({section, name}));
    }
    return finish_apply(
        options, ConfigurationChange(options, std::move(request), {}, {.dry_run = dry_run}).run());
  };
  const Argument preview{"--dry-run", &dry_run, "Only show the changes and their consequences"};
  return {
      {"apply",
       "Create or update the objects that configuration files declare",
       {{.name = "-f,--file",
         .target = &paths,
         .help = config::kDeclarationPathsHelp,
         .required = true,
         .positional = "paths"},
        {"--prune", &prune, "Also delete the objects that the files lack, after a confirmation"},
        {"--skip-schema", &skip_schema, kSkipSchemaHelp},
        {"--force", &force_vms,
         "Discard the changes made to this VM while it ran, even if it returns to an outdated "
         "disk (repeatable)"},
        allow_removal_argument(allowed_removals),
        reuse_volumes_argument(reuse_volumes),
        preview,
        {.name = "--exit-code",
         .target = &reports_drift,
         .help = "Exit with 5 if the files differ from the cluster",
         .needs = "--dry-run"}},
       apply_files},
      {"delete",
       "Remove a VM, node, or other object from the configuration",
       {{.name = "kind",
         .target = &kind,
         .help = "Kind of object",
         .required = true,
         .choices = object_kinds()},
        {.name = "name", .target = &names, .help = "One or more names", .required = true},
        allow_removal_argument(allowed_removals),
        preview},
       delete_object}};
}

}  // namespace clusterd::ctl
