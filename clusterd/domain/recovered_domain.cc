#include "clusterd/domain/recovered_domain.h"

#include <functional>
#include <pugixml.hpp>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/domain/foreign_domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/standby.h"
#include "clusterd/domain/values.h"

namespace clusterd::domain {
namespace {

class ImageBindings final : public HostBindings {
 public:
  explicit ImageBindings(const std::map<std::string, std::string>& images) : images_(images) {}

  bool attach_disk(pugi::xml_node disk, const pugi::xml_node& from, const Device& device) override {
    const auto found = images_.find(attribute_of(from.child("target"), "dev"));
    if (found == images_.end() || device.facts.writes.empty()) return false;
    pugi::xml_document document;
    document.load_string(found->second.c_str());
    const pugi::xml_node image = document.child("domain").child("devices").child("disk");
    const std::string format = attribute_of(image.child("driver"), "type");
    add_attribute(disk, "type", image.attribute("type").as_string("file"));
    add_attribute(disk.append_child("driver"), "type", format.empty() ? "raw" : format);
    for (const char* name : {"auth", "source", "backingStore", "encryption"}) {
      if (image.child(name)) disk.append_copy(image.child(name));
    }
    return true;
  }
  bool attach_interface(pugi::xml_node, const pugi::xml_node&) override { return false; }
  std::string resolve(HostResource, const std::string&, const std::string&) override { return ""; }

 private:
  const std::map<std::string, std::string>& images_;
};

// Keeps the layout of `xml`.
std::string edited_domain(const std::string& xml, const std::function<void(pugi::xml_node)>& edit) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size(), pugi::parse_default | pugi::parse_ws_pcdata);
  edit(document.child("domain"));
  std::ostringstream text;
  document.print(text, "", pugi::format_raw);
  return text.str();
}

}  // namespace

Result<RunningDevices> recovered_disks(const std::string& xml,
                                       const std::map<std::string, std::string>& images) {
  ImageBindings bindings(images);
  const auto filtered = filter_domain(xml, bindings);
  if (!filtered) return filtered.error();
  pugi::xml_document document;
  document.load_string(filtered.value().xml.c_str());
  const RunningDevices devices = read_running_devices(document.child("domain"));
  RunningDevices disks;
  for (const auto& [target, image] : images) {
    const auto disk = devices.find(std::string(kDiskKey) + target);
    if (disk == devices.end() || !disk->second.signature.written || disk->second.xml.empty()) {
      return Error{"it has no writable disk " + target};
    }
    disks.insert(*disk);
  }
  return disks;
}

Status check_point_domain(const std::string& xml, const std::set<std::string>& targets) {
  if (!is_bounded_domain(xml) || !is_utf8(xml) || has_control(xml)) {
    return Error{"it is too large, nested too deep or not a text"};
  }
  std::map<std::string, std::string> images;
  for (const std::string& target : targets) images[target] = new_image("<domain/>", "/" + target);
  const auto disks = recovered_disks(xml, images);
  return disks ? ok_status() : disks.error();
}

std::string renamed_image(const std::string& image, const std::string& path) {
  return edited_domain(image, [&](pugi::xml_node domain) {
    domain.child("devices").child("disk").child("source").attribute("file") = path.c_str();
  });
}

std::string new_image(const std::string& neighbor, const std::string& path) {
  return edited_domain(neighbor, [&](pugi::xml_node domain) {
    domain.remove_child("devices");
    pugi::xml_node disk = domain.append_child("devices").append_child("disk");
    add_attribute(disk, "device", "disk");
    attach_path(disk, path, "qcow2");
    add_attribute(disk.append_child("target"), "dev", "vda");
  });
}

std::string renamed_domain(const std::string& xml, const std::string& name) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size(), pugi::parse_default, pugi::encoding_utf8);
  const pugi::xml_node element = document.child("domain").child("name");
  const std::string old = text_of(element);
  if (old.empty() || old == name) return xml;
  const std::size_t begin = xml.find('>', static_cast<std::size_t>(element.offset_debug())) + 1;
  const std::size_t end = xml.find("</name", begin);
  return end == xml.npos ? xml : xml.substr(0, begin) + name + xml.substr(end);
}

std::string for_any_host(const std::string& running, const std::string& declared) {
  if (running == declared) return running;
  pugi::xml_document document;
  document.load_string(declared.c_str());
  const pugi::xml_node wanted = document.child("domain");
  return edited_domain(running, [&](pugi::xml_node domain) {
    // An alias such as q35 is part of the name to which libvirt has resolved it.
    const std::string alias = attribute_of(wanted.child("os").child("type"), "machine");
    pugi::xml_attribute machine = domain.child("os").child("type").attribute("machine");
    if (!alias.empty() && alias.find('.') == alias.npos &&
        std::string_view(machine.value()).find(alias == "pc" ? "i440fx" : alias) != alias.npos) {
      machine = alias.c_str();
    }
    if (attribute_of(wanted.child("cpu"), "mode") != "host-model") return;
    pugi::xml_node cpu = domain.append_copy(wanted.child("cpu"));
    const pugi::xml_node expanded = domain.child("cpu");
    if (expanded == cpu) return;
    for (const char* name : {"topology", "numa"}) {
      cpu.remove_child(name);
      if (expanded.child(name)) cpu.append_copy(expanded.child(name));
    }
    domain.remove_child(expanded);
  });
}

}  // namespace clusterd::domain
