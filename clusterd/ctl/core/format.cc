#include "clusterd/ctl/core/format.h"

#include <fmt/core.h>

#include <cstdlib>

#include "clusterd/base/text.h"
#include "clusterd/notices/protection.h"
#include "clusterd/notices/reserve.h"

namespace clusterd::ctl {
namespace {

std::string format_tolerance(bool at_least, std::uint32_t tolerated) {
  return (at_least ? "at least " : "") + count_of(tolerated, "host failure");
}

// Returns the indented lines that explain why no further host failure is tolerated.
std::string format_reserve_limit(const ReserveReport& reserve, bool verbose) {
  std::string text;
  const ReserveReport::Capacity& capacity = reserve.capacity;
  if (names_of(reserve.limit.cause).code != std::string_view("capacity")) {
    // The reason includes advice, and every cluster has some limit.
    if (reserve.tolerated < reserve.required) text += "  " + render(reserve.limit.reason) + "\n";
    if (verbose) {
      text += fmt::format("  capacity alone would tolerate {}\n",
                          format_tolerance(capacity.at_least, capacity.tolerated));
    }
    if (capacity.ok) return text;
  }
  for (const auto& [down, vm] : reserve.blocking) {
    text += fmt::format("  without {}: {}\n", joined(down),
                        vm.empty() ? "not every VM is known to fit" : "no node can run " + vm);
  }
  if (const auto& [host, per_vm] = reserve.margin; per_vm != 0) {
    const auto kept = host == 0 ? std::nullopt : std::optional(Bytes{host});
    text += "  " + render(notice::reserve_keeps_margin(Bytes{per_vm}, kept)) + "\n";
  }
  return text;
}

}  // namespace

std::string field(const Json& object, const char* key) {
  const Json& value = object.at(key);
  if (value.is_null()) return "";
  if (value.is_object()) return value.at("message").get<std::string>();
  return value.is_string() ? value.get<std::string>() : value.dump();
}

std::string format_point_disks(const PointDisks& disks) {
  std::string text;
  for (const PointDisk& disk : disks) {
    text += (text.empty() ? "" : ", ") + disk.target;
    if (disk.state != PointDiskState::stored) text += " (" + text_of(disk.state) + ")";
  }
  return or_dash(text);
}

Json point_disks_json(const PointDisks& disks) {
  Json list = Json::array();
  for (const PointDisk& disk : disks) {
    list.push_back({{"id", to_string(disk.id)},
                    {"target", disk.target},
                    {"size", disk.size},
                    {"state", yaml_value(disk.state)}});
  }
  return list;
}

std::string count_of(std::uint64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string colourize(std::string_view text, Colour colour, bool enabled) {
  const char* const no_colour = std::getenv("NO_COLOR");
  if (!enabled || (no_colour != nullptr && *no_colour != '\0')) return std::string(text);
  const char* code = colour == Colour::green ? "32" : colour == Colour::yellow ? "1;33" : "1;31";
  return fmt::format("\033[{}m{}\033[0m", code, text);
}

std::string format_reserve(std::string_view label, const std::optional<ReserveReport>& reserve,
                           bool colour, bool verbose) {
  if (!reserve) return "";
  if (reserve->checking) {
    return fmt::format("{}: {}\n", label,
                       colourize(render(*reserve->checking), Colour::yellow, colour));
  }
  const bool too_few_hosts = reserve->tolerated < reserve->required;
  const Colour ok = reserve->power_loss.empty() ? Colour::green : Colour::yellow;
  std::string text = fmt::format(
      "{}: {} (tolerates {}, {} required)", label,
      reserve->ok ? colourize("OK", ok, colour) : colourize("INSUFFICIENT", Colour::red, colour),
      format_tolerance(reserve->at_least, reserve->tolerated), reserve->required);
  if (verbose || too_few_hosts) {
    text += fmt::format(", limited by {}", names_of(reserve->limit.cause).code);
  }
  text += "\n";
  if (!reserve->power_loss.empty()) {
    text += "  " + render(notice::power_loss_needs_operator(reserve->power_loss)) + "\n";
  }
  if (reserve->proof != Proof::exact) {
    text += "  the capacity check reached its search limit, so more failures may be tolerated\n";
  }
  if (verbose || too_few_hosts) text += format_reserve_limit(*reserve, verbose);
  for (const ReserveReport::Domain& domain : reserve->domains) {
    if (!domain.limit && !verbose) continue;
    text += fmt::format("  loss of {}={} ({}): ", domain.label, domain.value, joined(domain.nodes));
    text += !domain.limit
                ? "tolerated\n"
                : fmt::format("{}: {}{}\n", colourize("NOT TOLERATED", Colour::red, colour),
                              render(domain.limit->reason),
                              domain.vm.empty() ? "" : "; no node can run " + domain.vm);
  }
  if (reserve->remedy) text += "  to restore the reserve, " + render(reserve->remedy) + "\n";
  return text;
}

bool is_event_listed(const HistoryEvent& event, bool verbose) {
  return verbose || event.kind != EventKind::view_installed;
}

std::string format_event(const HistoryEvent& event) {
  return render(event.notice) + (event.by.empty() ? "" : " (" + event.by + ")");
}

std::string format_event_line(const HistoryEvent& event) {
  return fmt::format("{}  {}\n", format_time(event.at), format_event(event));
}

}  // namespace clusterd::ctl
