#include "clusterd/domain/domain.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <pugixml.hpp>

#include "clusterd/base/text.h"
#include "clusterd/domain/device.h"
#include "clusterd/domain/read_again.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/limits.h"

namespace clusterd::domain {
namespace {

bool is_mac(const std::string& text) {
  if (text.size() != 17) return false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    const bool hex = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
    if (i % 3 == 2 ? c != ':' : !hex) return false;
  }
  return true;
}

class DomainReader {
 public:
  // `stored` may be null; see read_again().
  Reading read(std::string_view xml, const std::string& vm, const DomainFacts* stored) {
    static const pugi::xpath_query kUefi(
        "os[@firmware='efi' or nvram or varstore or loader/@type='pflash']");
    pugi::xml_document document;
    const auto parsed =
        document.load_buffer(xml.data(), xml.size(), pugi::parse_default, pugi::encoding_utf8);
    const auto root = document.document_element();
    if (!parsed) {
      problems_.push_back({static_cast<std::size_t>(parsed.offset),
                           fmt::format("invalid XML: {}", parsed.description())});
    } else if (std::string_view(root.name()) != "domain") {
      fail(root, fmt::format("not a libvirt domain: expected <domain>, found <{}>",
                             sanitize_text(root.name(), 40)));
    } else {
      read_identity(root, vm);
      read_memory(root);
      read_vcpus(root);
      facts_.virt_type = sanitize_text(root.attribute("type").value(), limits::kName);
      facts_.firmware_state = root.select_node(kUefi) || emulated_tpm(root);
      read_machine(root);
      read_cpu(root.child("cpu"));
      read_boot_needs(root.child("os"));
      read_huge_pages(root.child("memoryBacking").child("hugepages"));
      read_pinning(root);
      for (const auto& element : root.child("devices").children()) add_device(element);
      add_device(root.child("os").child("nvram"));
      facts_.xml = digest_of(xml);
      facts_.needs.insert({NeedKind::definition, ""});
      if (stored == nullptr || !take_stored(*stored)) {
        facts_.signatures = read_signatures(root);
        facts_.settings = read_settings(root);
      }
    }
    return {std::move(facts_), std::move(problems_)};
  }

 private:
  // An earlier release may have derived fewer or other facts from the same XML.
  bool take_stored(const DomainFacts& stored) {
    facts_.signatures = stored.signatures;
    facts_.settings = stored.settings;
    if (stored.signatures.empty() || stored.settings.empty() || facts_ != stored) return false;
    facts_ = stored;  // shared devices take no memory, and compare faster
    return true;
  }

  void fail(const pugi::xml_node& node, const std::string& message) {
    const auto offset = node.offset_debug();
    problems_.push_back({offset < 0 ? 0 : static_cast<std::size_t>(offset), message});
  }

  void invalid(const pugi::xml_node& node, const char* noun, std::string_view input,
               std::string_view expected) {
    fail(node,
         fmt::format("invalid {} \"{}\": expected {}", noun, sanitize_text(input, 60), expected));
  }

  void read_identity(const pugi::xml_node& root, const std::string& vm) {
    const std::string_view type = root.attribute("type").value();
    if (!root.attribute("type")) {
      fail(root, "<domain> has no type: expected kvm or qemu");
    } else if (type != "kvm" && type != "qemu") {
      invalid(root, "domain type", type, "kvm or qemu");
    }
    const auto uuid = root.child("uuid");
    const auto id = Uuid::parse(trimmed(uuid.text().get()));
    if (!uuid) {
      fail(root,
           "the domain has no <uuid>, so libvirt would generate a new one at every start. Copy it "
           "from `virsh dumpxml` or create one with `uuidgen`");
    } else if (!id || id->is_nil()) {
      invalid(uuid, "UUID", uuid.text().get(), "32 hexadecimal digits that are not all zero");
    } else {
      facts_.uuid = VmId{*id};
    }
    const auto name = root.child("name");
    if (!name) {
      fail(root, "the domain has no <name>" + (vm.empty() ? "" : ": expected " + vm));
    } else if (!vm.empty() && trimmed(name.text().get()) != vm) {
      invalid(name, "domain name", name.text().get(), vm + ", the name of the VM");
    }
  }

  // Returns `amount` in bytes, by the `unit` of the element, or 0 after reporting a problem.
  std::uint64_t bytes_of(const pugi::xml_node& element, const std::string& amount) {
    const auto unit = unit_bytes(element.attribute("unit").value());
    const auto number = parse_whole(amount);
    if (!unit) {
      invalid(element, "memory unit", element.attribute("unit").value(), "a unit such as MiB");
    } else if (!number || *number > limits::kMemory / *unit) {
      invalid(element, "memory size", amount,
              fmt::format("a whole number from 1 to {}", limits::kMemory / *unit));
    } else {
      return *number * *unit;
    }
    return 0;
  }

  // With NUMA cells, libvirt replaces <memory> with the sum of the cells and the memory devices
  // (virDomainDefPostParseMemory). <currentMemory> is only a request to the guest's balloon driver,
  // and <maxMemory> is only the limit for hot-plugging.
  void read_memory(const pugi::xml_node& root) {
    const std::size_t earlier_problems = problems_.size();
    const auto memory = root.child("memory");
    std::uint64_t total = 0;
    const auto add = [&](std::uint64_t cell, std::uint64_t bytes) {
      cells_[cell] += bytes;
      total = std::min(total + bytes, limits::kMemory + 1);
    };
    for (const auto& cell : root.child("cpu").child("numa").children("cell")) {
      add(parse_whole(attribute_of(cell, "id")).value_or(cells_.size()),
          bytes_of(cell, attribute_of(cell, "memory")));
    }
    const std::uint64_t declared = memory ? bytes_of(memory, text_of(memory)) : 0;
    if (total == 0) {
      add(0, declared);
    } else {
      for (const auto& device : root.child("devices").children("memory")) {
        const auto target = device.child("target");
        add(parse_whole(text_of(target.child("node"))).value_or(0),
            bytes_of(target.child("size"), text_of(target.child("size"))));
      }
    }
    if (problems_.size() != earlier_problems) return;
    if (total == 0 && !memory) {
      fail(root, "the domain has no <memory>");
    } else if (total == 0 || total > limits::kMemory) {
      invalid(memory ? memory : root, "memory size", std::to_string(total),
              fmt::format("from 1 to {} bytes in total", limits::kMemory));
    } else {
      facts_.size.memory = total;
    }
  }

  // The text of <vcpu> is the limit for hot-plugging. <vcpus> overrides its attribute `current`.
  void read_vcpus(const pugi::xml_node& root) {
    const auto vcpu = root.child("vcpu");
    const auto count = [&](const std::string& text, std::uint64_t limit) -> std::uint64_t {
      const std::uint64_t number = parse_whole(text).value_or(0);
      if (number >= 1 && number <= limit) return number;
      invalid(vcpu ? vcpu : root, "vCPU count", text,
              fmt::format("a whole number from 1 to {}", limit));
      return 0;
    };
    const std::uint64_t maximum = vcpu ? count(text_of(vcpu), limits::kVcpus) : 1;
    if (maximum == 0) return;
    std::uint64_t online = maximum;
    if (vcpu.attribute("current")) online = count(attribute_of(vcpu, "current"), maximum);
    if (root.child("vcpus").child("vcpu")) {
      const auto enabled = root.select_nodes("vcpus/vcpu[@enabled='yes']");
      online = count(std::to_string(enabled.size()), maximum);
    }
    facts_.size.vcpus = static_cast<std::uint32_t>(online);
    const auto topology = root.child("cpu").child("topology");
    std::uint64_t threads = 1;
    for (const char* level : {"sockets", "dies", "clusters", "cores", "threads"}) {
      threads *= parse_whole(attribute_of(topology, level)).value_or(1);
    }
    if (topology && threads != maximum) {
      fail(topology, fmt::format("the CPU topology has {} vCPUs, but <vcpu> allows {}: libvirt "
                                 "requires equal numbers",
                                 threads, maximum));
    }
  }

  void read_machine(const pugi::xml_node& root) {
    const auto type = root.child("os").child("type");
    if (!type) fail(root, "the domain has no <os><type>");
    facts_.machine = sanitize_text(type.attribute("machine").value(), limits::kName);
  }

  // Source: https://libvirt.org/formatdomain.html, "CPU model and topology"; the default of
  // `check` for a custom CPU is `none` under emulation and `partial` otherwise
  // (qemuDomainDefCPUPostParse of libvirt 9.0).
  void read_cpu(const pugi::xml_node& cpu) {
    static const std::map<std::string, CpuMode> kModes{
        {"custom", CpuMode::custom},
        {"host-model", CpuMode::host_model},
        {"host-passthrough", CpuMode::host_passthrough},
        {"maximum", CpuMode::maximum}};
    const std::string model = trimmed(cpu.child("model").text().get());
    const auto mode = cpu.attribute("mode");
    const auto known = kModes.find(mode.value());
    if (mode && known == kModes.end()) {
      invalid(cpu, "CPU mode", mode.value(), "custom, host-model, host-passthrough or maximum");
      return;
    }
    // Without a mode, a CPU that names a model is custom.
    if (mode) facts_.cpu.mode = known->second;
    if (!mode && !model.empty()) facts_.cpu.mode = CpuMode::custom;
    if (facts_.cpu.mode != CpuMode::custom) return;
    facts_.cpu.model = sanitize_text(model, limits::kName);
    facts_.cpu.vendor = sanitize_text(trimmed(cpu.child("vendor").text().get()), limits::kName);
    const std::string check = cpu.attribute("check").value();
    facts_.cpu.checked = check.empty() ? facts_.virt_type == "kvm" : check != "none";
    for (const auto& feature : cpu.children("feature")) {
      const std::string_view policy = feature.attribute("policy").value();
      if (policy == "disable" || policy == "optional") facts_.cpu.checked = false;
    }
  }

  void read_boot_needs(const pugi::xml_node& os) {
    const auto require_path = [&](const std::string& path) {
      if (path.starts_with('/')) facts_.needs.insert({NeedKind::readable_path, path});
    };
    for (const char* file : {"loader", "kernel", "initrd", "dtb"}) {
      require_path(text_of(os.child(file)));
    }
    for (const auto& table : os.child("acpi").children("table")) require_path(text_of(table));
    require_path(attribute_of(os.child("nvram"), "template"));
    if (!os.attribute("firmware") || !text_of(os.child("loader")).empty()) return;
    const bool secure = attribute_of(os.child("loader"), "secure") == "yes" ||
                        os.select_node("firmware/feature[@name='secure-boot' and @enabled='yes']");
    Need firmware{NeedKind::firmware,
                  attribute_of(os, "firmware"),
                  {{need_detail::kArch, attribute_of(os.child("type"), "arch")},
                   {need_detail::kMachine, facts_.machine},
                   {need_detail::kSecureBoot, secure ? "yes" : ""}}};
    std::erase_if(firmware.details, [](const auto& detail) { return detail.second.empty(); });
    facts_.needs.insert(std::move(firmware));
  }

  // A <page> applies to the guest's NUMA cells in its `nodeset`, or else to all remaining cells.
  void read_huge_pages(const pugi::xml_node& pages) {
    if (!pages) return;
    std::map<std::string, std::uint64_t> amounts;
    std::vector<std::pair<pugi::xml_node, std::optional<std::vector<bool>>>> nodesets;
    for (const auto& page : pages.children("page")) {
      const std::string nodeset = attribute_of(page, "nodeset");
      auto& mask = nodesets.emplace_back(page, std::nullopt).second;
      if (!nodeset.empty()) mask = parse_number_mask(nodeset).value_or(std::vector<bool>());
    }
    for (const auto& [cell, bytes] : cells_) {
      pugi::xml_node chosen;
      for (const auto& [page, mask] : nodesets) {
        if (mask ? cell < mask->size() && (*mask)[cell] : !chosen) chosen = page;
      }
      if (chosen) {
        amounts[std::to_string(bytes_of(chosen, attribute_of(chosen, "size")) / 1024)] += bytes;
      } else if (!pages.child("page")) {
        amounts[""] += bytes;
      }
    }
    for (const auto& [size, bytes] : amounts) {
      facts_.needs.insert({NeedKind::huge_pages, size, {}, bytes});
    }
  }

  void read_pinning(const pugi::xml_node& root) {
    const auto require_set = [&](NeedKind kind, const pugi::xml_node& element, const char* name) {
      const std::string set = attribute_of(element, name);
      if (!set.empty()) facts_.needs.insert({kind, set});
    };
    if (attribute_of(root.child("vcpu"), "placement") != "auto") {
      require_set(NeedKind::host_cpus, root.child("vcpu"), "cpuset");
    }
    for (const auto& pin : root.child("cputune").children()) {
      require_set(NeedKind::host_cpus, pin, "cpuset");
    }
    for (const auto& binding : root.child("numatune").children()) {
      require_set(NeedKind::host_numa_nodes, binding, "nodeset");
    }
  }

  // Returns whether the interface has a valid MAC address, and otherwise reports a problem.
  bool check_mac(const pugi::xml_node& interface) {
    const auto mac = interface.child("mac");
    const std::string address = lower_ascii(trimmed(mac.attribute("address").value()));
    if (!mac) {
      fail(interface,
           "<interface> has no <mac address='...'/>, so libvirt would generate a new address at "
           "every start");
    } else if (!is_mac(address)) {
      invalid(mac, "MAC address", address, "six bytes, such as 52:54:00:12:34:56");
    }
    return is_mac(address);
  }

  void add_device(const pugi::xml_node& element) {
    const std::string_view kind = element.name();
    if (kind == "interface" && !check_mac(element)) return;
    auto device = read_device(element);
    if (!device) return;
    const DeviceFacts& added = device->facts;
    if (!added.writes.empty()) {
      const auto conflicts = [&](bool shareable) { return !shareable || !added.shareable; };
      if (written_.find(added.writes, conflicts) != nullptr) {
        return fail(element, "duplicate disk " + sanitize_text(added.writes, 200));
      }
      written_.add(added.writes, added.shareable);
    }
    if (facts_.devices.emplace(device->key, added).second) return;
    const std::string id = device->key.substr(device->key.find('/') + 1);
    if (kind == "interface") fail(element.child("mac"), "duplicate MAC address " + id);
    if (kind == "disk") fail(element, "duplicate disk target " + id);
    facts_.devices[device->key].needs.insert(added.needs.begin(), added.needs.end());
  }

  DomainFacts facts_;
  std::vector<Problem> problems_;
  std::map<std::uint64_t, std::uint64_t> cells_;  // the bytes in each of the guest's NUMA cells
  DiskIndex<bool> written_;                       // whether each written source is shareable
};

}  // namespace

Reading read(std::string_view xml, std::string_view vm) {
  return DomainReader().read(xml, std::string(vm), nullptr);
}

Reading read_again(std::string_view xml, std::string_view vm, const DomainFacts& stored) {
  return DomainReader().read(xml, std::string(vm), &stored);
}

}  // namespace clusterd::domain
