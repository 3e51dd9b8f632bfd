// Prepares the disks for `virsh snapshot-revert`. QEMU loads no internal snapshot into an image
// that has a dirty bitmap, and libvirt has already ended the guest when it finds that out. A bitmap
// would not record the revert, so the next backup or delta has to read the disks in full (D5).
// The same holds for the checkpoints of other tools, which the daemon then deletes.
#pragma once

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/domain/running_devices.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/storage_user.h"
#include "clusterd/os/tool.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/qemu_users.h"
#include "resource-agents/libvirt/files/snapshot_files.h"
#include "resource-agents/libvirt/hook/decision.h"
#include "resource-agents/libvirt/hook/stored_objects.h"

namespace clusterd::hook {

// Returns the writable disks of the <domain> in `xml`, which may be that of a snapshot, and with
// `chains` also their backing images.
[[nodiscard]] inline std::set<std::string> images_in(std::string_view xml, bool chains) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  const auto element = document.select_node("/domain | /domainsnapshot/domain").node();
  std::set<std::string> images;
  for (const auto& [key, device] : domain::read_signatures(element)) {
    if (!device.written) continue;
    images.insert(device.source);
    for (const auto& [detail, value] : device.details) {
      if (chains && detail.starts_with("backing")) images.insert(value);
    }
  }
  return images;
}

// Fails if `call` prepares a revert that would write to an image which the stopped guest no longer
// had, or if that cannot be determined. The image may be outdated, or belong to another VM by now.
// The overlay that libvirt creates for an external snapshot is in no snapshot, and is accepted.
[[nodiscard]] inline Status check_reverted_disks(const Call& call, const GuardFiles& files,
                                                 const libvirt::SavedDomains& saved,
                                                 const libvirt::SnapshotFiles& snapshots) {
  if (call.operation != "prepare") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.revert_permit(*uuid) != FilePresence::present) return ok_status();
  const auto stopped = saved.read(VmId{*uuid}, libvirt::SavedBy::hook);
  if (!stopped) return stopped.error();
  auto added = images_in(call.xml, false);
  for (const std::string& image : images_in(stopped.value(), true)) added.erase(image);
  if (added.empty()) return ok_status();
  const auto defined = snapshots.read_defined(std::string(call.guest));
  if (!defined) return defined.error();
  for (const auto& [name, xml] : defined.value().snapshots) {
    for (const std::string& image : images_in(xml, false)) {
      if (added.contains(image))
        return Error{image + " is no longer a disk of the VM; attach it first"};
    }
  }
  return ok_status();
}

struct RevertedImage {
  std::string name;                            // for QEMU's tools
  std::map<std::string, std::string> secrets;  // see read_block_options()
};

// Runs `qemu-img ACTION ARGUMENTS` with the image's secrets, as `user`, or else as this process.
// Fails as run_tool() does, and if the user has no account.
[[nodiscard]] inline Result<ToolResult> run_qemu_img(const RevertedImage& image,
                                                     const std::string& action,
                                                     const std::vector<std::string>& arguments,
                                                     std::optional<uid_t> user) {
  constexpr Duration kTimeout{60'000};
  std::vector<std::string> command = {"/usr/bin/qemu-img", action};
  const auto files = libvirt::pass_secrets(image.secrets, command);
  if (!files) return files.error();
  std::vector<int> descriptors;
  for (const Descriptor& file : files.value()) descriptors.push_back(file.get());
  command.insert(command.end(), arguments.begin(), arguments.end());
  if (user) {
    const auto account = helper::find_account(*user);
    if (!account) return account.error();
    command = helper::launcher_command(
        {.user = account.value(), .calls = helper::SystemCalls::ordinary, .all_files = true},
        std::move(command));
  }
  return run_tool(std::move(command), kTimeout, ToolStderr::captured, std::move(descriptors));
}

// Removes all bitmaps from the image, as `user` if that is given.
// Fails if qemu-img does, as it does for an image that a running QEMU has locked.
[[nodiscard]] inline Status remove_all_bitmaps(const RevertedImage& image,
                                               std::optional<uid_t> user = std::nullopt) {
  const auto info = run_qemu_img(image, "info", {"--output=json", image.name}, user);
  if (!info) return info.error();
  // Warnings, such as those of Ceph, may precede the JSON.
  const std::string text = "\n" + info.value().output;
  const auto described =
      nlohmann::json::parse(text.substr(std::min(text.find("\n{\n"), text.size())), nullptr, false);
  if (!described.is_object()) return Error{info.value().output};
  const auto data = described.value(nlohmann::json::json_pointer("/format-specific/data"),
                                    nlohmann::json::object());
  // Such an image has no snapshots, and root must not open the file that its header names.
  if (data.contains("data-file")) return ok_status();
  for (const auto& bitmap : data.value("bitmaps", nlohmann::json::array())) {
    const std::string name = bitmap.value("name", "");
    const auto removed = run_qemu_img(image, "bitmap", {"--remove", "--", image.name, name}, user);
    if (!removed) return removed.error();
    if (!removed.value().succeeded) return Error{removed.value().output};
  }
  return ok_status();
}

// Removes all bitmaps from the top image of a qcow2 `disk`, whose QEMU runs as `user`. Fails
// if the image cannot be opened.
[[nodiscard]] inline Status prepare_disk(const pugi::xml_node& disk, const StoredObjects& stored,
                                         std::optional<uid_t> user) {
  // qemu-img opens no backing file for this, and rejects its options.
  pugi::xml_document copy;
  pugi::xml_node top = copy.append_copy(disk);
  top.remove_child("backingStore");
  RevertedImage image;
  const auto options = libvirt::read_block_options(top, lookups_in(stored), image.secrets);
  if (!options) return options.error();
  image.name = "json:" + options.value().dump();
  const std::string path = options.value().at("file").value("filename", "");
  const bool has_user = user && *user != 0;
  if (has_user && !path.empty() && needs_qemu_user(path)) return remove_all_bitmaps(image, user);
  const Status removed = remove_all_bitmaps(image);
  // Root can also be denied a file that the image names.
  return !removed && has_user ? remove_all_bitmaps(image, user) : removed;
}

// Does nothing unless the allowed `call` prepares the start of a revert. Tries every writable qcow2
// disk, and returns the last failure.
[[nodiscard]] inline Status prepare_revert(const Call& call, const GuardFiles& files,
                                           const StoredObjects& stored = {}) {
  if (call.operation != "prepare") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.revert_permit(*uuid) != FilePresence::present) return ok_status();
  pugi::xml_document document;
  document.load_buffer(call.xml.data(), call.xml.size());
  const auto user = libvirt::qemu_user_of(std::string(call.xml));
  Status outcome = ok_status();
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    const std::string_view format = disk.child("driver").attribute("type").value();
    if (format != "qcow2" || disk.child("readonly") || !disk.child("source")) continue;
    const std::string target = disk.child("target").attribute("dev").value();
    const Status removed = prepare_disk(disk, stored, user);
    if (!removed) outcome = removed.error().in("cannot remove the bitmaps of the disk " + target);
  }
  return outcome;
}

}  // namespace clusterd::hook
