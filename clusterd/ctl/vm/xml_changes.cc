#include "clusterd/ctl/vm/xml_changes.h"

#include <fmt/core.h>

#include <map>
#include <sstream>

#include "clusterd/base/serialize.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {

void add_xml_diffs(const Options& options, const Declarations& applied, Json& changes) {
  constexpr std::string_view kPrefix = "vms.";
  constexpr std::string_view kSuffix = ".domain.xml";
  std::map<std::string, Json*> changed;
  std::map<std::string, std::string> former_names;  // by the path of the change
  for (Json& change : changes) {
    const std::string path = field(change, "path");
    if (field(change, "op") != "replace" || !path.starts_with(kPrefix)) continue;
    const std::string rest = path.substr(kPrefix.size());
    if (rest.ends_with(".name")) former_names[rest] = field(change, "before");
    if (rest.ends_with(kSuffix)) changed[rest.substr(0, rest.size() - kSuffix.size())] = &change;
  }
  for (const auto& [name, change] : changed) {
    if (!applied.vms.contains(name)) continue;
    const auto former = former_names.find(name + ".name");
    const ControlReply reply =
        send_request(options, ExportDomain{former == former_names.end() ? name : former->second});
    const auto stored = from_bytes<ExportedDomain>(reply.payload);
    if (reply.code != ReplyCode::done || !stored) continue;
    (*change)["vm"] = name;
    (*change)["diff"] = domain::xml_diff(
        stored->declared, applied.domain_xml.at(applied.vms.at(name).domain.xml).text());
  }
}

std::string format_xml_change(const Json& change) {
  const std::string diff = change.at("diff");
  std::string text = fmt::format("~ {}:\n", field(change, "path"));
  std::istringstream lines(diff);
  for (std::string line; std::getline(lines, line);) text += "    " + line + "\n";
  if (!change.contains("vm")) return text;  // the change is not about to be applied
  return diff.empty() ? text + "  " + render(notice::ctl_apply_xml_layout_only()) + "\n" : text;
}

}  // namespace clusterd::ctl
