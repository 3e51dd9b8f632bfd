// `clusterctl config export`: writes the stored configuration as files that `apply` reads.
#include <fmt/core.h>

#include "clusterd/base/text.h"
#include "clusterd/config/disk_places.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/config/config_check.h"
#include "clusterd/ctl/config/config_history.h"
#include "clusterd/ctl/config/config_schema.h"
#include "clusterd/ctl/config/rollback.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/ctl/core/file_set.h"
#include "clusterd/notices/audit.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

// Returns YAML that makes the loader reject the file. Even disks that are current now may have been
// replaced by the time it is applied.
std::string outdated_mark(const Configuration& current, const Configuration& earlier) {
  std::string text = "# " + render(notice::config_export_outdated(earlier.version.value)) + "\n";
  for (const Finding& kept : plan_rollback(current, earlier, {}).kept) {
    text += "#   " + sanitize_line(kept.path + ": " + render(kept.notice), limits::kDetail) + "\n";
  }
  return text + fmt::format("outdated_version: {}\n", earlier.version.value);
}

// Files that name the volume which a disk has left would move it back, or rebuild it as outdated.
std::optional<ControlReply> follow_moves(const Options& options, Configuration& config) {
  if (config.storage.size() < 2) return std::nullopt;
  const auto storage = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&storage)) return *failed;
  const auto& report = std::get<StorageReport>(storage);
  if (report.disks.empty()) return std::nullopt;
  for (auto& [name, vm] : config.vms.edit_all()) config::follow_ended_moves(vm, report);
  return std::nullopt;
}

int export_to(const Options& options, const std::string& directory,
              std::optional<std::uint64_t> version) {
  auto stored = fetch_version(options, version);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  auto& config = std::get<Configuration>(stored);
  if (const auto failed = version ? std::nullopt : follow_moves(options, config)) {
    return finish(options, *failed);
  }
  // VM names become file names, and a client other than clusterctl may have declared them.
  for (const auto& [name, vm] : config.vms) {
    if (!is_name(name)) return reject(options, notice::ctl_export_invalid_name(name));
  }
  auto files = config::write_declarations(config);
  if (version) {
    const auto current = fetch_configuration(options);
    if (const auto* failed = std::get_if<ControlReply>(&current)) return finish(options, *failed);
    files.at("cluster.yaml").insert(0, outdated_mark(std::get<Configuration>(current), config));
  }
  if (const Status written = write_new_files(directory, files); !written) {
    return reject(options, notice::ctl_export_failed(written.error().message));
  }
  files.clear();
  const std::string file = directory + "/cluster.yaml";
  if (version) {
    return finish(options, {ReplyCode::done, {notice::config_export_outdated(*version)}},
                  {{"findings", Json::array()}});
  }
  // Read the files back, so that a problem such as their size shows now and not during a restore.
  const auto loaded = config::reload_declarations({file}, {}, [&] { return &config; });
  const Json findings = print_findings(Json::array(), loaded, "");
  const ReplyCode code = findings.empty() ? ReplyCode::done : ReplyCode::rejected;
  return finish(options, {code, {notice::ctl_export_done(file, config.vms.size())}},
                {{"findings", findings}});
}

}  // namespace

Commands export_commands() {
  static std::string directory;
  static std::optional<std::uint64_t> version;
  const Command export_files{
      "export",
      "Write the stored configuration as files that `apply` can read",
      {{.name = "--to",
        .target = &directory,
        .help = "Output directory, created if necessary",
        .required = true},
       {"--at", &version, "Export this version from `config history`, for reference only"}},
      [](const Options& options) { return export_to(options, directory, version); }};
  return {{.name = "config",
           .help = "Export, compare or roll back the configuration, or check files",
           .subcommands = {export_files, config_history_command(), config_diff_command(),
                           config_rollback_command(), config_check_command(),
                           config_schema_command()}}};
}

}  // namespace clusterd::ctl
