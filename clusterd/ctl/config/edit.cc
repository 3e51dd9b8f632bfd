// `clusterctl edit`: opens one stored object in the user's editor, and applies the result.
#include <cstdlib>
#include <fstream>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {
namespace {

struct EditArguments {
  std::string kind;
  std::string name;
  bool xml = false;
  bool skip_schema = false;
  std::set<std::string> allowed_removals;
};

config::ExportScope scope_to_edit(const EditArguments& edit) {
  if (edit.kind == "cluster") return {edit.kind, {}};
  return {section_of_kind(edit.kind).key, {edit.name}};
}

// Returns whether the editor has exited with 0. The shell splits a value such as "code --wait", and
// receives the path in a variable, so that the path needs no quoting.
bool run_editor(const std::string& file) {
  return ::setenv("CLUSTERCTL_EDIT_FILE", file.c_str(), 1) == 0 &&
         std::system(R"(eval "${VISUAL:-${EDITOR:-vi}}" '"$CLUSTERCTL_EDIT_FILE"')") == 0;
}

int edit_stored_object(const Options& options, const EditArguments& edit) {
  if (edit.name.empty() != (edit.kind == "cluster") || (edit.xml && edit.kind != "vm")) {
    return finish(options, {ReplyCode::usage, {notice::ctl_edit_usage()}});
  }
  // The name of a VM becomes a file name.
  if (edit.kind == "vm" && !is_name(edit.name))
    return reject(options, notice::unknown_vm(edit.name));
  const auto stored = edit.kind == "vm" ? fetch_configuration_of(options, {edit.name})
                                        : fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  const auto& config = std::get<Configuration>(stored);
  auto exported = export_scope(config, scope_to_edit(edit));
  if (const auto* failed = std::get_if<ControlReply>(&exported)) return finish(options, *failed);
  auto& files = std::get<0>(exported);
  const bool is_generated = edit.kind == "vm" && config.vms.at(edit.name).hardware.is_set();
  if (is_generated && edit.xml) return reject(options, notice::ctl_edit_generated(edit.name));
  TemporaryDirectory directory;
  const std::string yaml = "cluster.yaml";
  const std::string xml = "domains/" + edit.name + ".xml";
  Status written = directory.add(yaml, files.at(yaml));
  if (written && edit.kind == "vm") written = directory.add(xml, files[xml]);
  if (!written) return reject(options, notice::ctl_write_failed(written.error().message));

  const std::string& opened = edit.xml ? xml : yaml;
  const std::string path = directory.path() + "/" + opened;
  const bool succeeded = run_editor(path);
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  const bool changed = !text.str().empty() && text.str() != files.at(opened);
  const std::string declaration = directory.path() + "/" + yaml;
  const ApplyMode mode{
      .origin = config, .skip_schema = edit.skip_schema, .allowed_removals = edit.allowed_removals};
  const int code = !succeeded ? reject(options, notice::ctl_edit_editor_failed())
                   : !changed ? finish(options, {ReplyCode::done, {notice::ctl_edit_unchanged()}})
                              : finish_apply(options, apply_file(options, declaration, mode));
  if (code != 0 && changed) {
    directory.keep();
    print_error(render(notice::ctl_edit_kept(path)));
  }
  return code;
}

}  // namespace

Commands edit_commands() {
  static EditArguments edit;
  std::vector<std::string> kinds = object_kinds();
  kinds.insert(kinds.begin(), "cluster");
  const Command command{"edit",
                        "Change a stored object in an editor, and apply it",
                        {{.name = "kind",
                          .target = &edit.kind,
                          .help = "Kind of object",
                          .required = true,
                          .choices = kinds},
                         {"name", &edit.name, "Name of the object (none for the cluster)"},
                         {"--xml", &edit.xml, "Edit the domain XML of the VM instead of its YAML"},
                         allow_removal_argument(edit.allowed_removals),
                         {"--skip-schema", &edit.skip_schema, kSkipSchemaHelp}},
                        [](const Options& options) { return edit_stored_object(options, edit); }};
  return {with_vm_selector(command, {.name = "name", .only_one = true})};
}

}  // namespace clusterd::ctl
