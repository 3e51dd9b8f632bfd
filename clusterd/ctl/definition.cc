#include "clusterd/ctl/definition.h"

#include "clusterd/base/serialize.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/definition.h"

namespace clusterd::ctl {
namespace {

enum class DomainOutput { xml, diff };

int print_domain(const Options& options, const std::string& name, DomainOutput output) {
  const ControlReply reply = send_request(options, ExportDomain{name});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  ExportedDomain exported;
  Reader reader(reply.payload);
  reader.read(exported);
  if (!reader.complete()) return reject(options, notice::ctl_reply_unreadable());
  const auto running = domain::apply_changes(exported.declared, exported.changes);
  if (!running) return reject(options, notice::ctl_vm_export_failed(name, running.error().message));
  const bool is_diff = output == DomainOutput::diff;
  const std::string text =
      is_diff ? domain::xml_diff(exported.declared, running.value()) : running.value();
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

Command vm_export_command() {
  return domain_command("export", "Print the domain XML with the changes made while the VM ran",
                        DomainOutput::xml);
}

Command vm_diff_command() {
  return domain_command("diff", "Show how the running VM differs from its declared domain XML",
                        DomainOutput::diff);
}

}  // namespace clusterd::ctl
