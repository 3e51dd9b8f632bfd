// Domain XML: what clusterd adds to a declared domain, and what it reads from a live one.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd::libvirt {

inline constexpr const char* kMetadataNamespace = "https://clusterd.dev/ns/1";

struct StartTag {
  OpId op;
  VmId vm;
  std::string name;
  Generation generation;
};

// The declared XML made fit for a transient HA domain: name and UUID as the cluster knows them
// (white space around them is an operator's line break), on_poweroff destroy (a guest that shut
// itself down must not stay as a shell), on_reboot restart (destroy would look like a shutdown from
// inside, which is final), on_crash without any restart by libvirt (it would be invisible to
// restart limits), no io_uring (a killed QEMU ends while its writes are under way, and nothing
// tells of them), and the operation in the metadata. An error if it is no domain or names another
// UUID. Emulated TPMs get persistent_state='yes', because libvirt otherwise deletes their state
// when a transient domain stops.
[[nodiscard]] Result<std::string> prepare_domain_xml(const std::string& declared,
                                                     const StartTag& tag);

// A live domain's XML with another operation in its metadata; empty if it is no domain.
// Emulated TPMs get persistent_state='yes', as in prepare_domain_xml.
[[nodiscard]] std::string tag_operation(const std::string& xml, OpId op);

// Returns true if the domain has an emulated TPM without persistent_state='yes', and false
// otherwise or if the XML is invalid.
[[nodiscard]] bool has_volatile_tpm(std::string_view xml);

// What a live domain's XML tells beyond its state.
struct DomainFacts {
  std::optional<OpId> started_by;
  bool agent_connected = false;  // the guest has opened the agent's channel
  std::set<std::string> macs;    // of its interfaces, lower case
  std::vector<std::string> disks;  // as the guest names them: vda
  std::string serial_log;  // the file that gets what its first serial port says; empty: none does
};
[[nodiscard]] DomainFacts read_domain_facts(const std::string& xml);

// What a person wants to know of a live domain that nobody has declared.
[[nodiscard]] UndeclaredDomain read_undeclared_domain(const std::string& xml);

}  // namespace clusterd::libvirt
