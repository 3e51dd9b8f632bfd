// Prepares the disks for `virsh snapshot-revert`. QEMU loads no internal snapshot into an image
// that has a dirty bitmap, and libvirt has already ended the guest when it finds that out. A bitmap
// would not record the revert, so the next backup or delta has to read the disks in full (D5).
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <pugixml.hpp>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/data/capture_plan.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/tool.h"
#include "resource-agents/libvirt/hook/decision.h"
#include "resource-agents/libvirt/qemu_users.h"

namespace clusterd::hook {

// Runs qemu-img as `user`, or else as this process. Fails as run_tool() does, and if the user has
// no account.
[[nodiscard]] inline Result<ToolResult> run_qemu_img(std::vector<std::string> command,
                                                     std::optional<uid_t> user) {
  constexpr Duration kTimeout{60'000};
  command.insert(command.begin(), "/usr/bin/qemu-img");
  if (user) {
    const auto account = helper::find_account(*user);
    if (!account) return account.error();
    command = helper::launcher_command(
        {.user = account.value(), .calls = helper::SystemCalls::ordinary, .all_files = true},
        std::move(command));
  }
  return run_tool(std::move(command), kTimeout, ToolStderr::captured);
}

// Removes clusterd's bitmaps from the image with these block options, as `user` if that is given.
// Fails if qemu-img does, as it does for an image that a running QEMU has locked.
[[nodiscard]] inline Status remove_backup_bitmaps(const nlohmann::json& options,
                                                  std::optional<uid_t> user = std::nullopt) {
  const std::string image = "json:" + options.dump();
  const auto info = run_qemu_img({"info", "--output=json", image}, user);
  if (!info) return info.error();
  const auto described = nlohmann::json::parse(info.value().output, nullptr, false);
  if (!described.is_object()) return Error{info.value().output};
  const auto data = described.value(nlohmann::json::json_pointer("/format-specific/data"),
                                    nlohmann::json::object());
  // Such an image has no snapshots, and root must not open the file that its header names.
  if (data.contains("data-file")) return ok_status();
  for (const auto& bitmap : data.value("bitmaps", nlohmann::json::array())) {
    const std::string name = bitmap.value("name", "");
    if (!is_own_bitmap(name)) continue;
    const auto removed = run_qemu_img({"bitmap", "--remove", image, name}, user);
    if (!removed) return removed.error();
    if (!removed.value().succeeded) return Error{removed.value().output};
  }
  return ok_status();
}

// Does nothing unless the allowed `call` prepares the start of a revert. Tries every writable qcow2
// file and block device, and returns the last failure.
[[nodiscard]] inline Status prepare_revert(const Call& call, const GuardFiles& files) {
  if (call.operation != "prepare") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.revert_permit(*uuid) != FilePresence::present) return ok_status();
  pugi::xml_document document;
  document.load_buffer(call.xml.data(), call.xml.size());
  const auto user = libvirt::qemu_user_of(std::string(call.xml));
  Status outcome = ok_status();
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    const std::string_view format = disk.child("driver").attribute("type").value();
    const auto device = disk.child("source").attribute("dev");
    const std::string path = (device ? device : disk.child("source").attribute("file")).value();
    if (format != "qcow2" || disk.child("readonly") || path.empty()) continue;
    // This host's cache of a shared block device may lack what other hosts have written.
    const nlohmann::json storage = {{"driver", device ? "host_device" : "file"},
                                    {"filename", path},
                                    {"cache", {{"direct", !device.empty()}}}};
    const nlohmann::json options = {{"driver", "qcow2"}, {"file", storage}};
    Status removed = remove_backup_bitmaps(options);
    // On NFS with root_squash, only QEMU's user may write the image.
    if (!removed && user && *user != 0) removed = remove_backup_bitmaps(options, user);
    if (!removed) outcome = removed.error().in("cannot remove the backup bitmaps of " + path);
  }
  return outcome;
}

}  // namespace clusterd::hook
