#include "resource-agents/libvirt/operations/departures.h"

#include <sys/types.h>

#include <future>
#include <mutex>
#include <optional>
#include <pugixml.hpp>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd::libvirt {

std::optional<std::string> departed_domain(const std::string& name, pid_t qemu,
                                           const std::string& status_directory,
                                           const std::string& proc_directory) {
  if (!has_ended(qemu, proc_directory)) return std::nullopt;
  pugi::xml_document document;
  if (!document.load_file((status_directory + "/" + name + ".xml").c_str())) return std::nullopt;
  const auto status = document.child("domstatus");
  const auto job = status.child("job");
  // A migration that has failed is in the phase `confirm3_cancelled` instead.
  const bool confirmed = std::string_view(job.attribute("async").value()) == "migration out" &&
                         std::string_view(job.attribute("phase").value()) == "confirm3";
  if (!confirmed || !are_own_migration_flags(job.attribute("flags").as_uint()) ||
      status.attribute("pid").as_int() != qemu) {
    return std::nullopt;
  }
  std::ostringstream xml;
  status.child("domain").print(xml);
  return xml.str();
}

void Departures::add(VmId vm, std::shared_future<Status> call) {
  const std::lock_guard lock(mutex_);
  calls_[vm] = std::move(call);
}

void Departures::finish(VmId vm) {
  const Calls open = calls();
  if (!open.contains(vm)) return;
  open.at(vm).wait();
  const std::lock_guard lock(mutex_);
  calls_.erase(vm);
}

Status Departures::await(std::optional<VmId> vm, Clock::time_point deadline) const {
  for (const auto& [id, call] : calls()) {
    if (vm.value_or(id) != id || call.wait_until(deadline) == std::future_status::ready) continue;
    return Error{"the QEMU of " + id.str() + " is still exiting after its migration"};
  }
  return ok_status();
}

Departures::Calls Departures::calls() const {
  const std::lock_guard lock(mutex_);
  return calls_;
}

}  // namespace clusterd::libvirt
