// Decides whether libvirt may start a domain. The decision is a pure function of the hook call and
// the files that main.cc reads. guard_files.h defines protected VMs and grants.
//
// A grant names one operation, and applies only to a domain whose metadata names the same
// operation. A manual start therefore cannot use clusterd's grant. clusterd writes this metadata
// for the domains that it starts. For an incoming migration the hook writes it, because `migrate`
// can filter the XML (https://libvirt.org/hooks.html, "/etc/libvirt/hooks/qemu").
//
// The hook fails closed for protected VMs and open for all others, so that a fault in clusterd
// cannot block unrelated domains. `reconnect` must always succeed, because libvirt otherwise kills
// the running QEMU.
#pragma once

#include <fmt/core.h>

#include <functional>
#include <optional>
#include <pugixml.hpp>
#include <string>
#include <string_view>

#include "clusterd/base/uuid.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/hook_probe.h"

namespace clusterd::hook {

enum class FilePresence { present, absent, unreadable };

// Reads the guard files on demand. Most hook calls need none of them.
struct GuardFiles {
  std::function<FilePresence(const Uuid&)> protection;
  std::function<std::optional<OpId>(const Uuid&)> grant;  // nullopt: absent or unreadable
  std::function<FilePresence()> any_protection;
  std::function<FilePresence(const Uuid&)> revert_permit{};
  bool activates_disks_early = false;
  bool drops_io_threads = false;
  std::function<FilePresence(const Uuid&)> resume_permit = [](const Uuid&) {
    return FilePresence::absent;
  };
};

struct Call {
  std::string_view guest;
  std::string_view operation;
  std::string_view suboperation;
  std::string_view xml;
};

struct Decision {
  bool allowed = true;
  std::string reason;  // why it is rejected; libvirt includes this in its error message
  std::string xml;     // replaces the domain XML unless it is empty
};

// Returns whether the call precedes a start of QEMU. `prepare` precedes every start, including an
// incoming migration and a restore; the other operations are redundant checks. The domain is in
// libvirt's list by then, so a query after a grant is revoked sees any start that passed the hook.
[[nodiscard]] inline bool begins_to_run(const Call& call) {
  if (call.suboperation != "begin") return false;
  return call.operation == "prepare" || call.operation == "start" || call.operation == "migrate" ||
         call.operation == "restore";
}

[[nodiscard]] inline std::optional<Uuid> uuid_of_domain(std::string_view xml) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return std::nullopt;
  return Uuid::parse(document.child("domain").child("uuid").text().get());
}

[[nodiscard]] inline Decision decide(const Call& call, const GuardFiles& files) {
  if (!begins_to_run(call)) return {};
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid) {
    // The domain could be a protected VM, unless this node has none.
    if (files.any_protection() == FilePresence::absent) return {};
    return {false, fmt::format("clusterd: start of domain {} rejected: its XML has no valid UUID, "
                               "and this node has protected VMs",
                               call.guest)};
  }
  if (call.guest.starts_with(libvirt::kProbeNamePrefix) &&
      uuid->str().starts_with(libvirt::kProbeUuidPrefix)) {
    return {false, libvirt::kProbeRejection};
  }
  const FilePresence protection = files.protection(*uuid);
  if (protection == FilePresence::absent) return {};
  const std::string xml(call.xml);
  const auto grant = files.grant(*uuid);
  if (grant && call.operation == "migrate") {
    return {true, "",
            libvirt::prepare_incoming_xml(xml, *grant, files.activates_disks_early,
                                          files.drops_io_threads)};
  }
  if (grant && libvirt::read_domain_facts(xml).started_by == grant) return {};
  // The XML of a snapshot has the metadata of the run in which it was taken, which proves nothing.
  const bool restarts = call.operation == "prepare" || call.operation == "start";
  if (restarts && files.revert_permit(*uuid) == FilePresence::present) return {};
  const bool resumes = restarts || call.operation == "restore";
  if (resumes && files.resume_permit(*uuid) == FilePresence::present) return {};
  const char* const why = protection == FilePresence::present
                              ? "it is managed by the cluster"
                              : "its protection file cannot be read";
  return {false, fmt::format("clusterd: start of domain {0} ({1}) rejected: {2}, and clusterd has "
                             "not granted this start. Use clusterctl. If the VM is no longer "
                             "declared, remove /var/lib/clusterd/protected/{1} on this node",
                             call.guest, uuid->str(), why)};
}

enum class TpmAction { none, save, restore };

// Returns what to do with the TPM state (tpm_state.h) of `domain` in a call that is allowed.
// libvirt calls `release` after swtpm has exited and before it deletes the state, however the
// domain stopped, and also after a start that failed or was rejected.
[[nodiscard]] inline TpmAction tpm_action(const Call& call, const Uuid& domain,
                                          const GuardFiles& files) {
  if (call.operation == "prepare") return TpmAction::restore;
  const bool endangered = call.operation == "release" && libvirt::has_volatile_tpm(call.xml) &&
                          files.protection(domain) != FilePresence::absent;
  return endangered ? TpmAction::save : TpmAction::none;
}

}  // namespace clusterd::hook
