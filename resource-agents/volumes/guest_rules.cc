#include "resource-agents/volumes/guest_rules.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/os/block_devices.h"

namespace clusterd::volumes {
namespace {

constexpr std::string_view kRulesHead = R"(# Written by clusterd, which replaces any change.
# These devices belong to guests, so this host must not activate their volume groups and arrays.
SUBSYSTEM!="block", GOTO="clusterd_end"
ENV{ID_FS_TYPE}!="?*", GOTO="clusterd_end"
ENV{ID_FS_TYPE}=="mpath_member", GOTO="clusterd_end"
)";
constexpr std::string_view kRulesTail = R"(GOTO="clusterd_end"
LABEL="clusterd_guest"
ENV{ID_FS_TYPE}="clusterd_guest"
LABEL="clusterd_end"
)";
constexpr std::string_view kDeviceHeading = "# Device ";
constexpr std::string_view kRuleAction = ", GOTO=\"clusterd_guest\"";
// Has no effect on a rule, because every block device has a kernel name.
constexpr std::string_view kEarlyMark = "KERNEL==\"?*\", ";

using RuleSet = std::set<std::string>;

// udev has no escape for its quotes and wildcards, so each such character matches any other one.
std::string as_pattern(std::string_view text) {
  std::string pattern(text);
  const auto is_special = [](char c) { return !is_plain_text({&c, 1}, " ._-+:/@=,#"); };
  std::ranges::replace_if(pattern, is_special, '?');
  return pattern;
}

void add_rule(RuleSet& rules, const std::string& conditions) {
  rules.insert(conditions + std::string(kRuleAction));
}

void add_mapper_rule(RuleSet& rules, const std::string& uuid) {
  add_rule(rules, "ENV{DM_UUID}==\"" + uuid + "|part*-" + uuid + "\"");
}

// The name suffices for a LUN that this host has never seen, as before its first login.
RuleSet rules_by_name(const std::string& path) {
  constexpr std::string_view kDevices = "/dev/";
  const std::string normal = std::filesystem::path(path).lexically_normal();
  RuleSet rules;
  // A kernel name such as /dev/sdb is no link, and may be another disk after a reboot.
  if (!normal.starts_with(kDevices) || normal.find('/', kDevices.size()) == std::string::npos) {
    return rules;
  }
  const std::string link = as_pattern(normal.substr(kDevices.size()));
  add_rule(rules, "SYMLINK==\"" + link + "|" + link + "-part[0-9]*\"");
  for (const std::string_view prefix :
       {"disk/by-id/dm-uuid-mpath-", "disk/by-id/dm-name-", "mapper/"}) {
    if (!link.starts_with(prefix) || link.size() == prefix.size()) continue;
    // multipath names a device after these values of its paths, unless it has an alias.
    const std::string wwid = link.substr(prefix.size());
    add_mapper_rule(rules, "mpath-" + wwid);
    add_rule(rules, "ENV{ID_SERIAL}==\"" + wwid + "\"");
    add_rule(rules, "ENV{ID_WWN}==\"" + wwid + "\"");
  }
  return rules;
}

// `partition` is a number, or is empty for the disk and all its partitions.
void add_disk_rule(RuleSet& rules, const BlockDevice& disk, const std::string& partition) {
  std::string wwid = disk.attribute("wwid");
  if (wwid.empty()) wwid = disk.attribute("device/wwid");
  if (wwid.empty()) return;
  const bool is_iscsi = disk.directory().native().find("/session") != std::string::npos;
  std::string conditions(is_iscsi ? "" : kEarlyMark);
  conditions += "ATTRS{wwid}==\"" + as_pattern(wwid) + "\"";
  if (!partition.empty()) conditions += ", ATTR{partition}==\"" + as_pattern(partition) + "\"";
  add_rule(rules, conditions);
}

// The paths of a multipath device are ordinary disks until multipathd has claimed them. The devices
// below any other one, such as a logical volume, belong to the host.
void add_identity_rules(RuleSet& rules, const BlockDevice& device) {
  std::string partition = device.attribute("partition");
  BlockDevice whole = device.disk();
  const std::string uuid = device.attribute("dm/uuid");
  if (!uuid.empty()) add_mapper_rule(rules, as_pattern(uuid));
  if (const auto below = device.slaves(); device.is_partition_map() && below.size() == 1) {
    const std::size_t digits = std::string_view("part").size();
    partition = uuid.substr(digits, uuid.find('-') - digits);
    whole = below.front();
  }
  for (const BlockDevice& disk : whole.is_multipath() ? whole.slaves() : std::vector{whole}) {
    add_disk_rule(rules, disk, partition);
  }
  for (const BlockDevice& holder : device.holders()) {
    if (holder.is_multipath()) add_mapper_rule(rules, as_pattern(holder.attribute("dm/uuid")));
  }
}

// Returns the rules below each heading.
std::map<std::string, RuleSet> parse_rules(const std::string& text) {
  std::map<std::string, RuleSet> found;
  std::istringstream lines(text);
  std::string heading;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with(kDeviceHeading)) heading = line;
    if (line.ends_with(kRuleAction)) found[heading].insert(line);
  }
  return found;
}

}  // namespace

std::string guest_rules(const std::map<std::string, GuestDevice>& devices,
                        const std::string& previous) {
  std::map<std::string, RuleSet> known = parse_rules(previous);
  std::string body;
  for (const auto& [name, guest] : devices) {
    const std::string heading = std::string(kDeviceHeading) + as_pattern(name);
    RuleSet rules = rules_by_name(guest.path);
    if (guest.device) add_identity_rules(rules, *guest.device);
    const bool has_no_path =
        guest.device && guest.device->is_multipath() && guest.device->slaves().empty();
    if (!guest.device || has_no_path) rules.merge(known[heading]);
    if (!rules.empty()) body += heading + "\n" + joined(rules, "\n") + "\n";
  }
  return body.empty() ? "" : std::string(kRulesHead) + body + std::string(kRulesTail);
}

std::string early_rules(const std::string& rules) {
  std::string early;
  for (const auto& [heading, lines] : parse_rules(rules)) {
    for (const std::string& line : lines) {
      if (line.starts_with(kEarlyMark)) early += line + "\n";
    }
  }
  return early;
}

}  // namespace clusterd::volumes
