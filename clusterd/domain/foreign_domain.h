// The filter for every domain XML from outside the cluster: that of a restore point, of a standby
// VM and of a test copy (docs/design/sites.md#foreign-declarations).
//
// The filter builds a new domain from a list of allowed elements, which describe virtual hardware
// or restrict the guest. It takes no resource of the host from its input: a HostBindings supplies
// each of them. It then compares the two domains, so no element can be dropped without a report.
#pragma once

#include <pugixml.hpp>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/domain/device.h"

namespace clusterd::domain {

enum class HostResource {
  boot_file,   // a kernel, an initrd or a device tree, which the guest reads
  firmware,    // a firmware image or a template of UEFI variables that no package has installed
  variables,   // the file of the UEFI variables
  log_file,    // the file to which a character device writes
  tpm_secret,  // the UUID of the libvirt secret that encrypts the TPM state
};

// Decides which resources of the host a filtered domain uses. Every `from` is untrusted.
class HostBindings {
 public:
  virtual ~HostBindings() = default;

  // Gives the empty element `disk` its type, its source and the format in its <driver>. Returns
  // false, and leaves `disk` empty, if it gets no source. A drive for media then stays, but is
  // empty. `device` describes `from`. The filter makes the disk read-only if it writes nothing.
  virtual bool attach_disk(pugi::xml_node disk, const pugi::xml_node& from,
                           const Device& device) = 0;
  // Gives the empty element `interface` its type and its source. Returns false to drop it.
  virtual bool attach_interface(pugi::xml_node interface, const pugi::xml_node& from) = 0;
  // Returns what replaces the `value` in the element `name`, or an empty string to drop it.
  virtual std::string resolve(HostResource kind, const std::string& name,
                              const std::string& value) = 0;
  // May change the finished <domain> before it is compared with the input.
  virtual void finish(pugi::xml_node /*root*/) {}
};

struct FilteredDomain {
  std::string xml;
  // The elements and attributes of the input that `xml` lacks or has changed, such as
  // "disk/vda/shareable" or "graphics@passwd". More than 32 pass summarize_parts(). The
  // sources that the bindings have replaced are not listed.
  std::set<std::string> dropped;
};

// Accepts any input. Fails unless `xml` is a <domain> of the type kvm or qemu.
[[nodiscard]] Result<FilteredDomain> filter_domain(const std::string& xml, HostBindings& host);

// Returns the network, bridge or host interface to which an <interface> connects. Returns an empty
// string if it has a type other than network, bridge and direct.
[[nodiscard]] std::string network_of(const pugi::xml_node& interface);

// Returns whether the name of a file ends in ".qcow2", in any letter case.
[[nodiscard]] bool has_qcow2_name(const std::string& path);

// Returns whether `path` is where distributions install QEMU.
[[nodiscard]] bool is_packaged_emulator(const std::string& path);

// Adds an attribute that the element does not have yet.
void add_attribute(pugi::xml_node element, const char* name, const std::string& value);

// Gives the empty element `disk` a file or, below /dev, a block device without a backing chain.
void attach_path(pugi::xml_node disk, const std::string& path, const std::string& format);

}  // namespace clusterd::domain
