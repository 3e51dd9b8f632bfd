#include "clusterd/ctl/vm/new_domain.h"

#include <fmt/core.h>

#include <pugixml.hpp>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/domain/panic_device.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

// virt-install defines a permanent storage pool for the directory of every disk outside /dev, even
// in a dry run. It therefore receives this path, which is replaced in its output.
constexpr std::string_view kPlaceholderDisk = "/dev/null";
constexpr Duration kLibvirtToolTimeout = std::chrono::minutes(2);

Result<std::string> libvirt_tool_output(const std::vector<std::string>& command) {
  const auto ran = run_tool(command, kLibvirtToolTimeout, ToolStderr::captured);
  if (!ran) return ran.error();
  if (ran.value().succeeded) return ran.value().output;
  return Error{last_lines(ran.value().output, 500)}.in(command.front());
}

// Parses the output, apart from the warnings that precede the element `root`.
Status read_libvirt_tool_xml(const std::vector<std::string>& command, const std::string& root,
                             pugi::xml_document& document) {
  const auto output = libvirt_tool_output(command);
  if (!output) return output.error();
  const std::size_t start = output.value().find("<" + root);
  if (start != std::string::npos && document.load_string(output.value().c_str() + start) &&
      document.first_child() == document.last_child()) {
    return ok_status();
  }
  return Error{fmt::format("{} has not printed exactly one <{}>", command.front(), root)};
}

std::vector<std::string> virt_install_command(const config::NodeSettings& node,
                                              const NewDomain& wanted) {
  std::vector<std::string> command{"virt-install", "--print-xml", "--dry-run", "--import"};
  const auto add = [&](const char* option, const std::string& value) {
    command.push_back(fmt::format("--{}={}", option, value));
  };
  add("connect", node.libvirt_uri);
  add("virt-type", node.virt_type);
  add("name", wanted.name);
  add("osinfo", wanted.os);
  add("check", "path_in_use=off");
  // Desktop editions of Windows use at most two sockets.
  add("vcpus", fmt::format("{0},maxvcpus={1},sockets=1,cores={1},threads=1", wanted.vcpus,
                           wanted.max_vcpus));
  std::string memory = std::to_string(wanted.memory >> 20);
  std::string cpu = wanted.cpu;
  if (wanted.max_memory > wanted.memory) {  // libvirt then requires a NUMA cell
    cpu += fmt::format(
        ",numa.cell0.id=0,numa.cell0.cpus=0-{},numa.cell0.memory={}"
        ",numa.cell0.unit=MiB",
        wanted.max_vcpus - 1, memory);
    memory += fmt::format(",maxMemory={},maxMemory.slots=16", wanted.max_memory >> 20);
  }
  add("memory", memory);
  add("cpu", cpu);
  if (wanted.uefi) add("boot", "firmware=efi");
  int boot_order = 0;
  const auto add_drive = [&](const ImageFile& image, const char* settings, bool boots) {
    add("disk",
        fmt::format("{},driver.name=qemu,driver.type={},{}{}", kPlaceholderDisk, image.format,
                    settings, boots ? fmt::format(",boot.order={}", ++boot_order) : ""));
  };
  for (const ImageFile& disk : wanted.disks) {
    // Discarded blocks may read differently on the two copies of a mirror.
    add_drive(disk, wanted.mirrored ? "cache=none,discard=ignore" : "cache=none,discard=unmap",
              &disk == &wanted.disks.front());
  }
  for (const ImageFile& iso : wanted.isos) {
    add_drive(iso, "device=cdrom", &iso == &wanted.isos.front());
  }
  for (const std::string& network : wanted.networks) {
    add("network", is_name(network) && network != "none" ? "bridge=" + network : network);
  }
  add("channel", "unix,target.type=virtio,target.name=org.qemu.guest_agent.0");
  // Every local user could connect to a TCP port.
  const auto sets_graphics = [](const std::string& word) { return word.starts_with("graphics="); };
  if (std::ranges::none_of(wanted.extra, sets_graphics)) add("graphics", "vnc,listen=socket");
  for (const std::string& option : wanted.extra) command.push_back("--" + option);
  return command;
}

Status replace_placeholder_disks(pugi::xml_node root, const NewDomain& wanted) {
  std::vector<ImageFile> images = wanted.disks;
  images.insert(images.end(), wanted.isos.begin(), wanted.isos.end());
  pugi::xml_node disk = root.child("devices").child("disk");
  for (const ImageFile& image : images) {
    pugi::xml_attribute source = disk.child("source").first_attribute();
    if (source.value() != kPlaceholderDisk) return Error{"virt-install has omitted " + image.path};
    disk.attribute("type") = image.block_device ? "block" : "file";
    source.set_name(image.block_device ? "dev" : "file");
    source = image.path.c_str();
    if (wanted.mirrored && std::string_view(disk.attribute("device").value()) == "cdrom") {
      disk.child("source").append_attribute("startupPolicy") = "optional";
    }
    disk = disk.next_sibling("disk");
  }
  return ok_status();
}

// With an alias such as q35, a failover to a newer QEMU would change the guest's hardware.
Status pin_machine_type(pugi::xml_node root, const std::string& uri) {
  const pugi::xml_node type = root.child("os").child("type");
  pugi::xml_document capabilities;
  Status done = read_libvirt_tool_xml(
      {"virsh", "--connect", uri, "domcapabilities", "--virttype", root.attribute("type").value(),
       "--arch", type.attribute("arch").value(), "--machine", type.attribute("machine").value()},
      "domainCapabilities", capabilities);
  if (done) type.attribute("machine") = capabilities.first_child().child_value("machine");
  return done;
}

}  // namespace

Result<GeneratedDomain> generate_domain(const config::NodeSettings& node, const NewDomain& wanted) {
  pugi::xml_document document;
  Status done = read_libvirt_tool_xml(virt_install_command(node, wanted), "domain", document);
  pugi::xml_node root = document.first_child();
  if (done) done = replace_placeholder_disks(root, wanted);
  if (done) done = pin_machine_type(root, node.libvirt_uri);
  if (!done) return done.error();
  domain::add_panic_device(root);
  // The size is stated once, so that an edit of it cannot be without effect.
  root.remove_child("currentMemory");
  if (root.child("cpu").child("numa")) root.remove_child("memory");
  std::ostringstream xml;
  root.print(xml, "  ");
  return GeneratedDomain{root.child_value("uuid"), xml.str()};
}

std::optional<Notice> check_no_domain_uses(const config::NodeSettings& node,
                                           const std::string& path) {
  const auto listed = libvirt_tool_output(
      {"virsh", "--connect", node.libvirt_uri, "domstats", "--block", "--backing", "--nowait"});
  if (!listed) return notice::create_step_failed(listed.error().message);
  constexpr std::string_view kHeading = "Domain: '";
  constexpr std::string_view kKey = ".path=";
  std::istringstream lines(listed.value());
  for (std::string line, name; std::getline(lines, line);) {
    if (line.starts_with(kHeading)) {
      name = line.substr(kHeading.size(), line.size() - kHeading.size() - 1);
    } else if (const std::size_t at = line.find(kKey);
               at != line.npos && is_same_image(line.substr(at + kKey.size()), path)) {
      return notice::create_disk_of_domain(path, name);
    }
  }
  return std::nullopt;
}

}  // namespace clusterd::ctl
