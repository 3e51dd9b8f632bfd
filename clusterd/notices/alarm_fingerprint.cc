#include "clusterd/notices/alarm_fingerprint.h"

#include <fmt/core.h>

#include <algorithm>
#include <bit>
#include <charconv>

#include "clusterd/base/digest.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

// What is wrong, as a hash, and how much of it. A higher amount is worse.
using AlarmExtent = std::map<std::uint32_t, std::uint64_t>;

constexpr std::size_t kMaxFingerprintBytes = 2048;

// The arguments that count what is affected. Others, such as an age or a number of retries, grow
// while nothing changes.
constexpr std::string_view kCountingArguments[] = {"count", "others", "reboots", "total"};

// While one of the first four is active, the alarms about worse states are not raised. `wait
// mirror` and `cluster update` wait for the last one to end.
constexpr std::string_view kNeverAcknowledged[] = {"cluster_disarmed", "cluster_shut_down",
                                                   "alarm_plan_diverged", "alarm_replica_missing",
                                                   "alarm_mirror_uncompared"};

enum class ExtentDetail : std::uint8_t { name_objects, count_objects };

// Includes the lengths of its lists, such as how many failures exceed the reserve.
std::string summarize_reason(const NoticeTree& reason) {
  std::string text = reason.part->code;
  for (const NoticeTree& argument : reason.children) {
    if (argument.part->kind == NoticePartKind::list)
      text += fmt::format(" {}", argument.part->number);
  }
  return text;
}

void add_to_extent(const Notice& alarm, ExtentDetail detail, AlarmExtent& extent) {
  const bool names_objects = detail == ExtentDetail::name_objects;
  auto labels = alarm_labels(alarm);
  if (!names_objects) remove_object_labels(labels);
  const std::string subject = (names_objects ? "" : "#") + text_of_labels(labels);
  const auto add = [&](std::string_view part, std::uint64_t amount = 1) {
    const Digest hash = digest_of(fmt::format("{} {}", subject, part));
    extent[static_cast<std::uint32_t>(hash.value)] += amount;
  };
  add("");
  const NoticeTree tree = tree_of(alarm);
  for (const NoticeTree& argument : tree.children) {
    const NoticePart& part = *argument.part;
    const auto number = static_cast<std::uint64_t>(part.number);
    if (part.kind == NoticePartKind::list) {
      for (const NoticeTree& element : argument.children) {
        const std::string_view name = element.part->text;
        add(fmt::format("{}={}{}", argument.name, element.part->code, names_objects ? name : ""));
      }
    } else if (part.kind == NoticePartKind::notice) {
      // An example, or the cause of a delay, changes while the problem stays the same.
      if (argument.name == "reason" || argument.name == "problem") add(summarize_reason(argument));
    } else if (part.kind == NoticePartKind::number) {
      if (std::ranges::count(kCountingArguments, argument.name) != 0) add(argument.name, number);
    } else if (part.kind == NoticePartKind::bytes && argument.name == "free") {
      add(argument.name, static_cast<std::uint64_t>(std::countl_zero(number)));  // each halving
    } else if (part.kind == NoticePartKind::bytes && argument.name != "total") {
      add(argument.name, std::bit_width(number));  // each doubling
    }
  }
}

AlarmExtent extent_of(const AlarmGroup& group, ExtentDetail detail) {
  AlarmExtent extent;
  for (const Notice& alarm : group.alarms) add_to_extent(alarm, detail, extent);
  return extent;
}

// Returns whether the alarm names only some of its objects. Which ones it names can change.
bool omits_objects(const Notice& alarm) {
  return std::ranges::any_of(tree_of(alarm).children, [](const NoticeTree& argument) {
    return argument.part->kind == NoticePartKind::number &&
           (argument.name == "others" || argument.name == "total");
  });
}

bool may_be_acknowledged(const AlarmGroup& group) {
  return group.severity != AlarmSeverity::critical &&
         std::ranges::none_of(group.alarms, [](const Notice& alarm) {
           return std::ranges::count(kNeverAcknowledged, alarm.code()) != 0;
         });
}

// The text is a list of HASH-AMOUNT in hexadecimal, each followed by a period.
std::string format_extent(const AlarmExtent& extent) {
  std::string text;
  for (const auto& [hash, amount] : extent) text += fmt::format("{:x}-{:x}.", hash, amount);
  return text;
}

// Returns an empty extent for a malformed text.
AlarmExtent parse_extent(std::string_view text) {
  const auto take = [&](auto& number, char separator) {
    const char* const last = text.data() + text.size();
    const auto [end, error] = std::from_chars(text.data(), last, number, 16);
    if (error != std::errc() || end == last || *end != separator) return false;
    text = std::string_view(end + 1, last);
    return true;
  };
  AlarmExtent extent;
  while (!text.empty()) {
    std::uint32_t hash = 0;
    if (!take(hash, '-') || !take(extent[hash], '.')) return {};
  }
  return extent;
}

}  // namespace

std::optional<std::string> fingerprint_of(const AlarmGroup& group) {
  if (!may_be_acknowledged(group)) return std::nullopt;
  const bool omits = std::ranges::any_of(group.alarms, omits_objects);
  for (const ExtentDetail detail : {ExtentDetail::name_objects, ExtentDetail::count_objects}) {
    if (omits && detail == ExtentDetail::name_objects) continue;
    std::string text = format_extent(extent_of(group, detail));
    if (text.size() <= kMaxFingerprintBytes) return text;
  }
  return std::nullopt;
}

bool is_covered_by(const AlarmGroup& group, std::string_view fingerprint) {
  if (!may_be_acknowledged(group)) return false;
  const AlarmExtent accepted = parse_extent(fingerprint);
  const auto is_within = [&](ExtentDetail detail) {
    return std::ranges::all_of(extent_of(group, detail), [&](const auto& present) {
      const auto known = accepted.find(present.first);
      return known != accepted.end() && present.second <= known->second;
    });
  };
  return is_within(ExtentDetail::name_objects) || is_within(ExtentDetail::count_objects);
}

}  // namespace clusterd
