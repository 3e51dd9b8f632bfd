#include "clusterd/ctl/mirror/mirror_output.h"

#include <fmt/core.h>

#include <map>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/ctl_mirror.h"

namespace clusterd::ctl {
namespace {

// The log alone does not show that a VM could start from a copy.
std::string format_copy_state(const MirrorCopyReport& copy) {
  if (copy.state != CopyState::current || copy.usable) return text_of(copy.state);
  return copy.disk.empty() ? "unreported" : "unconfirmed";
}

}  // namespace

std::string format_mirrors(const std::vector<MirrorReport>& mirrors) {
  Table table({"MIRROR", "STATE", "VM", "SIZE", "PRIMARY", "COPIES", "REASON"});
  for (const MirrorReport& mirror : mirrors) {
    std::string copies;
    std::optional<Notice> reason = mirror.reason;
    for (const MirrorCopyReport& copy : mirror.copies) {
      add_to_list(copies, copy.node + ":" + format_copy_state(copy), " ");
      if (copy.problem) reason = copy.problem;
    }
    table.add({mirror.name, text_of(mirror.state), or_dash(mirror.vm), format_size(mirror.size),
               or_dash(mirror.primary), copies, render(reason)});
  }
  return table.str();
}

std::string format_mirror(const MirrorReport& mirror) {
  std::string text = fmt::format("{}: {}\n", mirror.name, text_of(mirror.state));
  const auto add = [&](const char* title, const std::string& value) {
    if (!value.empty()) text += fmt::format("  {}: {}\n", title, sanitize_line(value));
  };
  const auto add_progress = [&](const char* title, const std::optional<BackupProgress>& progress) {
    if (!progress) return;
    add(title, format_progress(format_size(progress->done) + " of " + format_size(progress->total),
                               progress->done, progress->total, std::string::npos));
  };
  add("Reason", render(mirror.reason));
  add("VM", or_dash(mirror.vm));
  add("Device", mirror.device + ", " + format_size(mirror.size));
  add_progress("Resynchronization", mirror.resync);
  add_progress("Verification", mirror.verify);
  add("Last verified", mirror.verified ? format_time(*mirror.verified) : "never");
  if (mirror.differing != 0) add("Differing", format_size(mirror.differing));
  Table table({"NODE", "COPY", "STALE SINCE", "ROLE", "DISK", "CONNECTION"});
  for (const MirrorCopyReport& copy : mirror.copies) {
    if (copy.problem != mirror.reason) add("Problem", render(copy.problem));
    table.add({copy.node, format_copy_state(copy),
               copy.stale_since ? format_time(*copy.stale_since) : "-", or_dash(copy.role),
               or_dash(copy.disk), or_dash(copy.connection)});
  }
  return text + "\n" + table.str();
}

std::string format_mirror_summary(const StatusReport& status, bool colour) {
  std::map<MirrorCondition, std::size_t> counts;
  for (const MirrorReport& mirror : status.mirrors) ++counts[mirror.state];
  std::string text;
  for (const auto& [state, count] : counts) {
    const Colour shade = state == MirrorCondition::healthy ? Colour::green : Colour::red;
    add_to_list(text, colourize(fmt::format("{} {}", count, text_of(state)), shade, colour));
  }
  return text.empty() ? "" : "Mirrors: " + text + "\n";
}

Notice acceptance_warning(const std::string& mirror, const MirrorCopyReport& copy,
                          ClusterTime now) {
  if (!copy.stale_since) return notice::ctl_mirror_accept_undated(mirror, copy.node);
  return notice::ctl_mirror_accept_stale(mirror, copy.node, *copy.stale_since,
                                         now - *copy.stale_since);
}

}  // namespace clusterd::ctl
