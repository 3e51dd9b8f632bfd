// `clusterctl vm rename`: changes the name in the stored declaration as `apply` would.
#include "clusterd/ctl/vm/rename.h"

#include "clusterd/base/text.h"
#include "clusterd/config/find_renames.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/renames.h"
#include "clusterd/notices/vm_create.h"

namespace clusterd::ctl {
namespace {

struct RenameArguments {
  std::string from;
  std::string to;
  bool dry_run = false;
};

int rename_stored_vm(const Options& options, const RenameArguments& given) {
  const auto& [from, to, dry_run] = given;
  if (!is_name(to)) return finish(options, {ReplyCode::usage, {notice::create_invalid_name(to)}});
  const auto stored = fetch_configuration_of(options, {from, to});
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  const auto& config = std::get<Configuration>(stored);
  if (!config.vms.contains(from)) return reject(options, notice::unknown_vm(from));
  if (from == to) return reject(options, notice::rename_same_name(from));
  if (config.vms.contains(to)) return reject(options, notice::rename_name_taken(from, to));
  // With the deletion, a concurrent change of the VM is a conflict, and is not overwritten.
  ApplyResult result =
      apply_declarations(options, config::declare_rename(config, from, to),
                         {.origin = config, .dry_run = dry_run}, {{ConfigSection::vms, from}});
  if (result.reply.code == ReplyCode::done && !dry_run) {
    result.reply.notices.push_back(notice::rename_update_files(from, to));
  }
  return finish_apply(options, result);
}

}  // namespace

Command vm_rename_command() {
  static RenameArguments given;
  return {"rename",
          "Give a VM another name, also while it runs",
          {{.name = "name", .target = &given.from, .help = "Name of the VM", .required = true},
           {.name = "new-name", .target = &given.to, .help = "Its new name", .required = true},
           {"--dry-run", &given.dry_run, "Only show the changes and their consequences"}},
          [](const Options& options) { return rename_stored_vm(options, given); }};
}

}  // namespace clusterd::ctl
