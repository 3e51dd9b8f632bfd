#include "resource-agents/libvirt/inventory/qemu_process.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <pugixml.hpp>
#include <string_view>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/domain/pair_domain.h"
#include "clusterd/os/file.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd::libvirt {
namespace {

// The element <actual> has what a libvirt network has selected on this host.
std::vector<GuestInterface> recorded_interfaces(const pugi::xml_node& domain) {
  std::vector<GuestInterface> interfaces;
  for (const pugi::xml_node& element : domain.child("devices").children("interface")) {
    const pugi::xml_node actual = element.child("actual") ? element.child("actual") : element;
    const bool is_macvtap = std::string_view(actual.attribute("type").value()) == "direct";
    interfaces.push_back({lower_ascii(element.child("mac").attribute("address").value()),
                          element.child("target").attribute("dev").value(),
                          actual.child("source").attribute(is_macvtap ? "dev" : "bridge").value(),
                          is_macvtap, domain::read_pair_metadata(domain).has_value()});
  }
  return interfaces;
}

}  // namespace

std::optional<RecordedDomain> recorded_domain(const std::string& name,
                                              const std::string& directory) {
  pugi::xml_document document;
  if (!document.load_file((directory + "/" + name + ".xml").c_str())) return std::nullopt;
  const auto status = document.child("domstatus");
  const auto uuid = Uuid::parse(status.child("domain").child_value("uuid"));
  if (!uuid) return std::nullopt;
  const auto socket = status.select_node(
      "domain/devices/channel[@type='unix'][target/@name='org.qemu.guest_agent.0']/source/@path");
  return RecordedDomain{VmId{*uuid},
                        name,
                        status.attribute("pid").as_int(),
                        socket.attribute().value(),
                        status.child("libDir").attribute("path").value(),
                        recorded_interfaces(status.child("domain"))};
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

Result<std::optional<RecordedDomain>> find_recorded_domain(VmId vm, const std::string& name) {
  if (auto named = recorded_domain(name); named && named->vm == vm) return named;
  const auto domains = recorded_domains();
  if (!domains) return domains.error();
  const auto found = std::ranges::find(domains.value(), vm, &RecordedDomain::vm);
  return found == domains.value().end() ? std::nullopt : std::optional(*found);
}

std::optional<ProcessHandle> open_qemu(const RecordedDomain& domain) {
  Result<ProcessHandle> process = ProcessHandle::open(domain.pid);
  if (!process || vm_of_process(domain.pid) != domain.vm) return std::nullopt;
  return std::move(process).value();
}

AgentFloods find_agent_floods(pid_t daemon, const std::vector<RecordedDomain>& domains) {
  constexpr int kSamples = 10;
  constexpr std::uint64_t kMinTicks = 3;  // on a busy host, a thread may only wait for a processor
  const auto first = running_threads(daemon);
  auto busy = first;
  for (int sample = 0; sample < kSamples && !busy.empty(); ++sample) {
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    const auto before = std::exchange(busy, running_threads(daemon));
    std::erase_if(busy, [&](const auto& thread) { return !before.contains(thread.first); });
  }
  std::map<std::string, std::size_t> busy_names;
  for (const auto& [id, thread] : busy) {
    if (thread.ticks >= first.at(id).ticks + kMinTicks) ++busy_names[thread.name];
  }
  const auto thread_of = [](const RecordedDomain& domain) {
    return ("vm-" + domain.name).substr(0, 15);
  };
  AgentFloods floods;
  floods.waits_for_storage = waits_for_storage(daemon);
  for (const RecordedDomain& domain : domains) {
    const auto threads = busy_names.find(thread_of(domain));
    if (threads == busy_names.end()) continue;
    const auto namesakes = std::ranges::count(domains, threads->first, thread_of);
    const bool certain = !floods.waits_for_storage && !std::cmp_less(threads->second, namesakes);
    (certain ? floods.certain : floods.possible).push_back(domain);
  }
  return floods;
}

Status disconnect_agent(const RecordedDomain& domain) {
  const std::string& path = domain.agent_socket;
  struct stat status{};
  if (::lstat(path.c_str(), &status) != 0 || !S_ISSOCK(status.st_mode)) {
    return Error{"it has no socket"};
  }
  if (::unlink(path.c_str()) != 0) return system_error("cannot delete " + path, errno);
  return ok_status();
}

bool may_qemu_wait_for_storage(const std::string& name) {
  const auto recorded = recorded_domain(name);
  return !recorded || waits_for_storage(recorded->pid);
}

}  // namespace clusterd::libvirt
