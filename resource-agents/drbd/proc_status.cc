#include "resource-agents/drbd/proc_status.h"

#include <fmt/core.h>

#include <charconv>
#include <fstream>
#include <optional>
#include <sstream>
#include <string>

#include "clusterd/base/text.h"

namespace clusterd::drbd {
namespace {

std::optional<MirrorLink> link_named(std::string_view name) {
  using enum MirrorLink;
  static constexpr std::pair<std::string_view, MirrorLink> kLinks[] = {
      {"StandAlone", standalone},     {"Disconnecting", connecting},
      {"Unconnected", connecting},    {"Timeout", connecting},
      {"BrokenPipe", connecting},     {"NetworkFailure", connecting},
      {"ProtocolError", connecting},  {"TearDown", connecting},
      {"WFConnection", connecting},   {"WFReportParams", connecting},
      {"Connected", connected},       {"VerifyS", verifying},
      {"VerifyT", verifying},         {"StartingSyncS", sync_source},
      {"WFBitMapS", sync_source},     {"SyncSource", sync_source},
      {"PausedSyncS", sync_source},   {"Ahead", sync_source},
      {"StartingSyncT", sync_target}, {"WFBitMapT", sync_target},
      {"WFSyncUUID", sync_target},    {"SyncTarget", sync_target},
      {"PausedSyncT", sync_target},   {"Behind", sync_target}};
  for (const auto& [known, link] : kLinks) {
    if (known == name) return link;
  }
  return std::nullopt;
}

std::optional<MirrorDisk> disk_named(std::string_view name) {
  if (name == "UpToDate") return MirrorDisk::up_to_date;
  if (name == "Consistent") return MirrorDisk::consistent;
  if (name == "Outdated") return MirrorDisk::outdated;
  if (name == "Inconsistent") return MirrorDisk::inconsistent;
  if (name == "Diskless" || name == "Failed") return MirrorDisk::diskless;
  if (name == "DUnknown" || name == "Attaching" || name == "Negotiating")
    return MirrorDisk::unknown;
  return std::nullopt;
}

// Returns the text from the end of `key` to the next space. It is empty if `key` is missing.
std::string_view value_after(std::string_view line, std::string_view key) {
  const std::size_t at = line.find(key);
  if (at == std::string_view::npos) return {};
  line.remove_prefix(at + key.size());
  return line.substr(0, line.find(' '));
}

template <class Number>
bool read_leading_number(std::string_view text, Number& number) {
  return std::from_chars(text.data(), text.data() + text.size(), number).ec == std::errc();
}

// Reads a line such as "7: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----".
bool read_state_line(std::string_view line, MirrorFacts& facts) {
  if (value_after(line, " cs:") == "Unconfigured") return true;
  const std::string_view roles = value_after(line, " ro:");
  const std::string_view disks = value_after(line, " ds:");
  const std::string_view flags = line.substr(line.rfind(' ') + 1);
  const auto link = link_named(value_after(line, " cs:"));
  const auto disk = disk_named(disks.substr(0, disks.find('/')));
  const auto peer_disk = disk_named(value_after(disks, "/"));
  if (!link || !disk || !peer_disk) return false;
  facts.link = *link;
  facts.disk = *disk;
  facts.peer_disk = *peer_disk;
  facts.primary = roles.starts_with("Primary/");
  facts.peer_primary = roles.ends_with("/Primary");
  facts.suspended = flags.starts_with('s');
  return (facts.primary || roles.starts_with("Secondary/")) &&
         (facts.suspended || flags.starts_with('r'));
}

bool read_counter_line(std::string_view line, MirrorFacts& facts) {
  if (line.starts_with("ns:")) {
    if (!read_leading_number(value_after(line, " oos:"), facts.out_of_sync)) return false;
    facts.out_of_sync <<= 10U;
  } else if (line.find("] verified:") != std::string_view::npos) {  // "... (LEFT/TOTAL)M"
    if (!read_leading_number(value_after(line, "("), facts.unverified)) return false;
    facts.unverified <<= line.ends_with('M') ? 20U : 10U;
  }
  return true;
}

}  // namespace

Result<DeviceStates> parse_proc_status(std::string_view text) {
  if (!text.starts_with("version: 8.4.")) {
    return Error{
        fmt::format("the DRBD module has the version \"{}\", but clusterd needs 8.4. Use "
                    "the module of the distribution's kernel",
                    sanitize_line(value_after(text, "version: "), 32))};
  }
  DeviceStates devices;
  MirrorFacts* current = nullptr;
  std::istringstream lines{std::string(text)};
  for (std::string line; std::getline(lines, line);) {
    line = trimmed(line);
    std::uint32_t minor = 0;
    if (line.find(": cs:") == std::string::npos) {
      if (current == nullptr || read_counter_line(line, *current)) continue;
    } else if (read_leading_number(line, minor)) {
      current = &devices[minor];
      if (read_state_line(line, *current)) continue;
    }
    return Error{fmt::format("unexpected line in {}: {}", kProcStatus, sanitize_line(line, 120))};
  }
  return devices;
}

Result<DeviceStates> read_proc_status() {
  const std::ifstream file(kProcStatus);
  if (!file) return Error{"cannot read /proc/drbd. Check that the kernel module drbd is loaded"};
  std::ostringstream text;
  text << file.rdbuf();
  return parse_proc_status(text.str());
}

std::uint64_t device_size(std::uint32_t minor) {
  std::uint64_t sectors = 0;
  std::ifstream(fmt::format("/sys/block/drbd{}/size", minor)) >> sectors;
  return sectors * 512;
}

}  // namespace clusterd::drbd
