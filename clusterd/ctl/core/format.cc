#include "clusterd/ctl/core/format.h"

#include <fmt/core.h>

#include <cstdlib>

#include "clusterd/base/text.h"

namespace clusterd::ctl {
namespace {

std::string format_tolerance(const Json& tolerance) {
  return (tolerance.at("at_least").get<bool>() ? "at least " : "") +
         count_of(tolerance.at("tolerated").get<std::uint64_t>(), "host failure");
}

}  // namespace

std::string field(const Json& object, const char* key, std::string_view if_null) {
  const Json& value = object.at(key);
  if (value.is_null()) return std::string(if_null);
  if (value.is_object()) return value.at("message").get<std::string>();
  return value.is_string() ? value.get<std::string>() : value.dump();
}

std::optional<Duration> duration_field(const Json& object, const char* key) {
  const Json& value = object.at(key);
  if (value.is_null()) return std::nullopt;
  return Duration(value.get<std::int64_t>());
}

std::string join_names(const Json& array, const char* key) {
  std::string list;
  for (const Json& item : array) {
    add_to_list(list, key == nullptr ? item.get<std::string>() : field(item, key));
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

std::string outdated_note(bool synced, bool colour) {
  const std::string label = colourize("This node is not synced", Colour::yellow, colour);
  return synced ? "" : label + ": the following information may be outdated\n";
}

std::string format_reserve(std::string_view label, const Json& reserve, bool colour) {
  if (reserve.is_null()) return "";
  const Json& limit = reserve.at("limit");
  std::string text =
      fmt::format("{}: {} (tolerates {}, {} required), limited by {}\n", label,
                  reserve.at("ok").get<bool>() ? colourize("OK", Colour::green, colour)
                                               : colourize("INSUFFICIENT", Colour::red, colour),
                  format_tolerance(reserve), field(reserve, "required"), field(limit, "code"));
  if (field(reserve, "proof") != "exact") {
    text += "  the capacity check reached its search limit, so more failures may be tolerated\n";
  }
  const bool by_capacity = field(limit, "code") == "capacity";
  const Json& capacity = reserve.at("capacity");
  if (!by_capacity) {
    // The reason includes advice, and every cluster has some limit.
    if (reserve.at("tolerated") < reserve.at("required")) {
      text += fmt::format("  {}\n", field(limit, "reason"));
    }
    text += fmt::format("  capacity alone would tolerate {}\n", format_tolerance(capacity));
  }
  for (const Json& failure : reserve.at("blocking")) {
    if (!by_capacity && capacity.at("ok").get<bool>()) break;
    const std::string vm = field(failure, "vm");
    text += fmt::format("  without {}: {}\n", join_names(failure.at("down")),
                        vm.empty() ? "not every VM is known to fit" : "no node can run " + vm);
  }
  for (const Json& domain : reserve.at("failure_domains")) {
    const std::string vm = field(domain, "vm");
    text += fmt::format("  loss of {}={} ({}): ", field(domain, "label"), field(domain, "value"),
                        join_names(domain.at("nodes")));
    text += domain.at("ok").get<bool>()
                ? "tolerated\n"
                : fmt::format("{}: {}{}\n", colourize("NOT TOLERATED", Colour::red, colour),
                              field(domain.at("limit"), "reason"),
                              vm.empty() ? "" : "; no node can run " + vm);
  }
  if (const std::string remedy = field(reserve, "remedy"); !remedy.empty()) {
    text += fmt::format("  to restore the reserve, {}\n", remedy);
  }
  return text;
}

std::string format_event(const Json& event) {
  const std::string user = field(event, "by");
  return field(event, "message") + (user.empty() ? "" : " (" + user + ")");
}

std::string format_events(const Json& events) {
  std::string text;
  for (const Json& event : events) {
    text += fmt::format("{}  {}\n", field(event, "at"), format_event(event));
  }
  return text;
}

}  // namespace clusterd::ctl
