#include "clusterd/ctl/vm/xml_changes.h"

#include <fmt/core.h>

#include <sstream>

#include "clusterd/ctl/core/format.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {

void add_xml_diffs(const Configuration& stored, const Declarations& applied, Json& changes) {
  constexpr std::string_view kPrefix = "vms.";
  constexpr std::string_view kSuffix = ".domain.xml";
  for (Json& change : changes) {
    const std::string path = field(change, "path");
    if (field(change, "op") != "replace" || !path.starts_with(kPrefix)) continue;
    const std::string rest = path.substr(kPrefix.size());
    if (!rest.ends_with(kSuffix)) continue;
    const std::string name = rest.substr(0, rest.size() - kSuffix.size());
    if (!applied.vms.contains(name) || !stored.vms.contains(name)) continue;
    const auto before = stored.domain_xml.find(stored.vms.at(name).domain.xml);
    const auto after = applied.domain_xml.find(applied.vms.at(name).domain.xml);
    if (before == stored.domain_xml.end() || after == applied.domain_xml.end()) continue;
    change["vm"] = name;
    change["diff"] = domain::xml_diff(before->second.text(), after->second.text());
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
