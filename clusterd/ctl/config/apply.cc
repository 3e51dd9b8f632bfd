// `clusterctl apply` and `delete`. They state what the user asks for, and run_change() does it.
#include "clusterd/ctl/config/apply.h"

#include <utility>

#include "clusterd/ctl/config/adoption.h"
#include "clusterd/ctl/config/config_check.h"
#include "clusterd/ctl/config/config_history.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/config/run_change.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/vm_selectors.h"

namespace clusterd::ctl {
namespace {

constexpr int kDriftExitCode = 5;  // follows those of ReplyCode

config::ChangeIntent intent_of(ApplyConfiguration request, const ApplyMode& mode) {
  request.confirmed_removals.insert(mode.allowed_removals.begin(), mode.allowed_removals.end());
  config::ChangeIntent intent{.request = std::move(request),
                              .reuse_volumes = mode.reuse_volumes,
                              .new_vm = mode.new_vm,
                              .identity = mode.identity,
                              .origin = mode.origin};
  intent.identity.adopts_all = mode.reuse_volumes;
  intent.identity.creates = !mode.new_vm.empty();
  return intent;
}

// Takes the declarations out of `loaded`.
config::ChangeIntent intent_of_files(config::LoadedDeclarations& loaded, const ApplyMode& mode) {
  config::ChangeIntent intent = intent_of({}, mode);
  intent.is_partial = !loaded.errors.empty();
  intent.request.upsert = std::move(loaded.declarations);
  return intent;
}

// Sets `stored` if the loader has needed the configuration.
config::LoadedDeclarations load_files_to_apply(const Options& options,
                                               const std::set<std::string>& paths,
                                               std::optional<Configuration>& stored) {
  const auto fetch = [&]() -> const Configuration* {
    auto fetched = fetch_configuration(options);
    auto* whole = std::get_if<Configuration>(&fetched);
    return whole != nullptr ? &stored.emplace(std::move(*whole)) : nullptr;
  };
  return config::reload_declarations(paths, std::bind_front(cluster_agent_metadata, options),
                                     fetch);
}

}  // namespace

ApplyResult apply_file(const Options& options, const std::string& file, const ApplyMode& mode) {
  config::LoadedDeclarations loaded =
      config::load_declarations(file, std::bind_front(cluster_agent_metadata, options));
  config::ChangeIntent intent = intent_of_files(loaded, mode);
  return run_change(options, std::move(intent), std::move(loaded), mode);
}

ApplyResult apply_declarations(const Options& options, const Declarations& declarations,
                               const ApplyMode& mode, const std::set<ObjectName>& deletions) {
  const ApplyConfiguration request{.upsert = declarations, .deletions = deletions};
  return run_change(options, intent_of(request, mode), {}, mode);
}

ApplyResult apply_rollback(const Options& options, const Rollback& rollback,
                           const ApplyMode& mode) {
  config::ChangeIntent intent = intent_of(rollback.request, mode);
  intent.findings = rollback.kept;
  intent.needs_same_version = true;
  return run_change(options, std::move(intent), {}, mode);
}

Argument reuse_volumes_argument(bool& target) {
  return {"--reuse-volumes", &target,
          "If the volume of a new disk already has data, use it as it is"};
}

Argument allow_removal_argument(std::set<std::string>& target) {
  return {"--allow-removal", &target,
          "Confirm the removal with this name, as --dry-run shows it (repeatable)"};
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
  static std::set<std::string> accepted_drift;
  static config::IdentityChoices identity;
  const auto apply_files = [](const Options& options) {
    if (const auto failed = check_host_reachable(options)) return finish(options, *failed);
    std::optional<Configuration> stored;
    config::LoadedDeclarations loaded = load_files_to_apply(options, paths, stored);
    const ApplyMode mode{.dry_run = dry_run,
                         .skip_schema = skip_schema,
                         .allowed_removals = allowed_removals,
                         .reuse_volumes = reuse_volumes,
                         .identity = identity};
    config::ChangeIntent intent = intent_of_files(loaded, mode);
    intent.request.force_vms = force_vms;
    intent.prune = prune;
    intent.compares_states = true;
    intent.accepted_drift = accepted_drift;
    const auto result = run_change(options, std::move(intent), std::move(loaded), mode, stored);
    const int code = finish_apply(options, result);
    return reports_drift && code == 0 && result.differs ? kDriftExitCode : code;
  };
  const auto delete_object = [](const Options& options) {
    ApplyConfiguration request;
    request.confirmed_removals = allowed_removals;
    const ConfigSection section = section_of_kind(kind).id;
    for (const std::string& name : names) {
      request.deletions.insert({section, name});
      request.confirmed_removals.insert(object_path({section, name}));
      if (options.yes && section == ConfigSection::vms) {
        request.confirmed_removals.insert("vms." + name + ".snapshots");
      }
    }
    const ApplyMode mode{.dry_run = dry_run};
    return finish_apply(options, run_change(options, intent_of(request, mode), {}, mode));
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
        adopt_argument(identity.adopt),
        new_argument(identity.fresh),
        {"--accept-drift", &accepted_drift,
         "Count the image and cloud-init data that this VM declares as delivered (repeatable)"},
        preview,
        {.name = "--exit-code",
         .target = &reports_drift,
         .help = "Exit with 5 if the files differ from the cluster",
         .needs = "--dry-run"}},
       apply_files},
      with_vm_selector(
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
           delete_object},
          {.name = "name", .take_all = names_into(names), .loss = notice::ctl_batch_delete})};
}

}  // namespace clusterd::ctl
