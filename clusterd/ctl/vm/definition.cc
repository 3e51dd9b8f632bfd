#include "clusterd/ctl/vm/definition.h"

#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/definition.h"

namespace clusterd::ctl {
namespace {

enum class DomainOutput { xml, diff };

int print_domain(const Options& options, const std::string& name, DomainOutput output) {
  const auto fetched = fetch_vm_xml(options, name);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& xml = std::get<VmXml>(fetched);
  const bool is_diff = output == DomainOutput::diff;
  const std::string text = is_diff ? domain::xml_diff(xml.declared, xml.effective) : xml.effective;
  if (options.json) {
    print_json({{"vm", name}, {is_diff ? "diff" : "xml", text}});
  } else if (text.empty()) {
    return finish(options, {ReplyCode::done, {notice::ctl_vm_no_drift(name)}});
  } else {
    print_text(is_diff ? "--- declared\n+++ running\n" + text : text);
  }
  return 0;
}

Command domain_command(const char* command, const char* help, DomainOutput output) {
  static std::string name;
  return {command,
          help,
          {{.name = "name", .target = &name, .help = "Name of the VM", .required = true}},
          [output](const Options& options) { return print_domain(options, name, output); }};
}

}  // namespace

std::variant<VmXml, ControlReply> fetch_vm_xml(const Options& options, const std::string& name) {
  const auto fetched = fetch_vm_export(options, name);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const ExportedDomain& exported = std::get<VmExport>(fetched).domain;
  const auto changed = domain::apply_changes(exported.declared, exported.changes);
  if (changed) return VmXml{exported.declared, changed.value()};
  return ControlReply{ReplyCode::rejected,
                      {notice::ctl_vm_export_failed(name, changed.error().message)}};
}

Command vm_export_command() {
  return domain_command("export", "Print the domain XML with the changes made while the VM ran",
                        DomainOutput::xml);
}

Command vm_diff_command() {
  return domain_command("diff", "Show how the running VM differs from its declared domain XML",
                        DomainOutput::diff);
}

}  // namespace clusterd::ctl
