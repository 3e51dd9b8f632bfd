#include "clusterd/domain/screen.h"

#include "clusterd/domain/values.h"

namespace clusterd::domain {
namespace {

std::optional<std::string> privileged_part_of(pugi::xml_node root, pugi::xml_node graphics) {
  // Many options can put QEMU's monitor or debugger on a virtual console, which Ctrl+Alt+2 selects.
  if (root.child("qemu:commandline")) return "qemu:commandline";
  // A reset loses unwritten data, like `vm stop --force`.
  if (attribute_of(graphics, "powerControl") == "yes") return "powerControl";
  // The boot loader gives root in the guest, and thereby root's access to the shared host files.
  if (root.child("devices").child("filesystem")) return "filesystem";
  return std::nullopt;
}

}  // namespace

std::optional<Screen> find_screen(std::string_view xml) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return std::nullopt;
  const pugi::xml_node root = document.child("domain");
  unsigned index = 0;
  for (const pugi::xml_node graphics : root.child("devices").children("graphics")) {
    if (attribute_of(graphics, "type") == "vnc") {
      return Screen{index, privileged_part_of(root, graphics)};
    }
    ++index;
  }
  return std::nullopt;
}

}  // namespace clusterd::domain
