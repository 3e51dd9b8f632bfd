#include "resource-agents/libvirt/inventory/qemu_process.h"

#include <pugixml.hpp>
#include <string_view>
#include <utility>

#include "clusterd/os/file.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd::libvirt {

std::optional<RecordedDomain> recorded_domain(const std::string& name,
                                              const std::string& directory) {
  pugi::xml_document document;
  if (!document.load_file((directory + "/" + name + ".xml").c_str())) return std::nullopt;
  const auto status = document.child("domstatus");
  const auto uuid = Uuid::parse(status.child("domain").child_value("uuid"));
  if (!uuid) return std::nullopt;
  return RecordedDomain{VmId{*uuid}, name, status.attribute("pid").as_int()};
}

Result<std::vector<RecordedDomain>> recorded_domains(const std::string& directory) {
  constexpr std::string_view kSuffix = ".xml";
  const auto files = list_directory(directory, IfMissing::empty);
  if (!files) return files.error();
  std::vector<RecordedDomain> domains;
  for (const std::string& file : files.value()) {
    if (!file.ends_with(kSuffix)) continue;
    auto found = recorded_domain(file.substr(0, file.size() - kSuffix.size()), directory);
    if (found) domains.push_back(std::move(*found));
  }
  return domains;
}

std::optional<ProcessHandle> open_qemu(const RecordedDomain& domain) {
  Result<ProcessHandle> process = ProcessHandle::open(domain.pid);
  if (!process || vm_of_process(domain.pid) != domain.vm) return std::nullopt;
  return std::move(process).value();
}

bool may_qemu_wait_for_storage(const std::string& name) {
  const auto recorded = recorded_domain(name);
  return !recorded || waits_for_storage(recorded->pid);
}

}  // namespace clusterd::libvirt
