// What the qemu hook decides: may libvirt begin to run this domain? A pure function of the call
// and of the guard files; main.cc gathers those.
//
// A grant names an operation, and only the domain whose metadata names the same one may run by it:
// nobody starts a VM by hand with the grant of somebody else. clusterd writes the operation into
// what it starts; into a guest that comes by migration the hook writes it, as `migrate` is a
// filter. Source: https://libvirt.org/hooks.html, "/etc/libvirt/hooks/qemu".
//
// It fails closed for protected VMs and open for all others: a fault of ours must not keep a
// foreign domain from starting. `reconnect` must always pass, because libvirt kills the running
// QEMU of a domain whose reconnect hook fails.
#pragma once

#include <functional>
#include <optional>
#include <pugixml.hpp>
#include <string>
#include <string_view>

#include "clusterd/base/uuid.h"
#include "resource-agents/libvirt/domain_xml.h"

namespace clusterd::hook {

enum class FilePresence { present, absent, unreadable };

// The state of the guard files, asked lazily: most calls need none of it.
struct GuardFiles {
  std::function<FilePresence(const Uuid&)> protection;
  std::function<std::optional<OpId>(const Uuid&)> grant;  // nullopt: none that can be read
  std::function<FilePresence()> any_protection;
};

struct Call {
  std::string_view guest;
  std::string_view operation;
  std::string_view suboperation;
  std::string_view xml;
};

struct Verdict {
  bool allowed = true;
  std::string reason;  // for the refused; libvirt puts it into its error message
  std::string xml;     // what is to run instead of the call's; empty: that
};

// `prepare` stands before every start of QEMU, incoming migration and restore included, after
// the domain object is on libvirt's list (that makes revoke-then-look exact). The others refuse
// earlier or once more, at no cost.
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

[[nodiscard]] inline Verdict decide(const Call& call, const GuardFiles& files) {
  if (!begins_to_run(call)) return {};
  const std::string guest(call.guest);
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid) {
    // It may be one of ours; where nothing is protected it cannot be.
    if (files.any_protection() == FilePresence::absent) return {};
    return {false, "clusterd: refused to run domain " + guest +
                       ": its XML has no readable UUID and this host has protected domains"};
  }
  const FilePresence protection = files.protection(*uuid);
  if (protection == FilePresence::absent) return {};
  const std::string xml(call.xml);
  const auto grant = files.grant(*uuid);
  if (grant && call.operation == "migrate") return {true, "", libvirt::tag_operation(xml, *grant)};
  if (grant && libvirt::read_domain_facts(xml).started_by == grant) return {};
  const std::string why = protection == FilePresence::present
                              ? "it belongs to the cluster and clusterd has not granted this start"
                              : "its protection file cannot be read and there is no grant";
  return {false, "clusterd: refused to run domain " + guest + " (" + uuid->str() + "): " + why +
                     "; use clusterctl. If that does not know it any more, remove "
                     "/var/lib/clusterd/protected/" +
                     uuid->str() + " on this host"};
}

enum class TpmAction { none, save, restore };

// Returns what to do with the TPM state (tpm_state.h) of `domain` in a call that is allowed.
// libvirt calls `release` after swtpm has exited and before it deletes the state, however the
// domain stopped, and also after a start that failed or was refused.
[[nodiscard]] inline TpmAction tpm_action(const Call& call, const Uuid& domain,
                                          const GuardFiles& files) {
  if (call.operation == "prepare") return TpmAction::restore;
  const bool endangered = call.operation == "release" && libvirt::has_volatile_tpm(call.xml) &&
                          files.protection(domain) != FilePresence::absent;
  return endangered ? TpmAction::save : TpmAction::none;
}

}  // namespace clusterd::hook
