// Checks that libvirt's private status files have the form on which clusterd depends. The hook does
// this because it runs just after libvirt has written the file, while the domain is locked.
#pragma once

#include <pugixml.hpp>
#include <string>
#include <string_view>

#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/hook/decision.h"

namespace clusterd::hook {

// Updates `record` after a domain has started. After a restart of libvirt it can only set the
// record, because the file then shows no job. Fails on an I/O error.
[[nodiscard]] inline Status check_status_format(const Call& call, const libvirt::HookFlag& record,
                                                const std::string& status_directory) {
  const bool started = call.operation == "started";
  if (!started && call.operation != "reconnect") return ok_status();
  pugi::xml_document document;
  document.load_file((status_directory + "/" + std::string(call.guest) + ".xml").c_str());
  const auto status = document.child("domstatus");
  const bool has_domain =
      status.attribute("state") && status.attribute("reason") &&
      Uuid::parse(status.child("domain").child_value("uuid")) == uuid_of_domain(call.xml);
  if (!has_domain) return record.set();
  if (!started) return ok_status();
  const std::string_view state = status.attribute("state").value();
  const std::string_view job = status.child("job").attribute("async").value();
  const bool known = (state == "running" || state == "paused") &&
                     (job == "start" || job == "migration in" || job == "snapshot") &&
                     status.child("job").attribute("flags");
  return known ? record.clear() : record.set();
}

}  // namespace clusterd::hook
