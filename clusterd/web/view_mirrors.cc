#include <fmt/core.h>

#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxMirrorRows = 50;

Tone mirror_tone(const MirrorReport& mirror) {
  switch (mirror.state) {
    case MirrorCondition::conflict:
    case MirrorCondition::unavailable:
    case MirrorCondition::suspended:
      return Tone::bad;
    case MirrorCondition::unknown:
    case MirrorCondition::degraded:
    case MirrorCondition::resyncing:
    case MirrorCondition::differing:
      return Tone::warn;
    case MirrorCondition::preparing:
      return Tone::busy;
    case MirrorCondition::healthy:
      break;
  }
  return Tone::ok;
}

// The record alone does not make a copy current.
std::string mirror_copy_label(const MirrorCopyReport& copy) {
  const std::string recorded(yaml_value(copy.state));
  if (copy.disk.empty()) return "no report, last " + recorded;
  const bool doubtful = copy.state == CopyState::current && !copy.usable;
  return fmt::format("{}, {}", doubtful ? as_words(copy.disk) : recorded, copy.role);
}

Json mirror_row(const MirrorReport& mirror) {
  Json copies = Json::array();
  for (const MirrorCopyReport& copy : mirror.copies) {
    copies.push_back({{"node", copy.node}, {"label", mirror_copy_label(copy)}});
  }
  return {{"name", mirror.name},
          {"vm", mirror.vm},
          // The name is a placeholder if the reader may not see the VM.
          {"vm_is_linked", is_name(mirror.vm)},
          {"state", yaml_value(mirror.state)},
          {"tone", css_class(mirror_tone(mirror))},
          {"reason", notice_view(mirror.reason)},
          {"copies", std::move(copies)}};
}

Json mirror_table(const std::vector<MirrorReport>& mirrors) {
  if (mirrors.empty()) return nullptr;
  Json rows = Json::array();
  for (const MirrorReport* mirror : lowest_ranked(mirrors, kMaxMirrorRows, mirror_tone)) {
    rows.push_back(mirror_row(*mirror));
  }
  const std::size_t omitted = mirrors.size() - rows.size();
  return {{"rows", std::move(rows)},
          {"omitted", omitted_text(omitted, "mirror", "mirrors", "mirror list")}};
}

}  // namespace

Json mirrors_view(const StatusReport& status, const std::string& vm) {
  if (vm.empty()) return mirror_table(status.mirrors);
  std::vector<MirrorReport> own;
  for (const MirrorReport& mirror : status.mirrors) {
    if (mirror.vm == vm) own.push_back(mirror);
  }
  return mirror_table(own);
}

}  // namespace clusterd::web
