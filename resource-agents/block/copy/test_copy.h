// Builds the domain XML of the copy that a test boots.
//
// The XML passes the filter for foreign domains (clusterd/domain/foreign_domain.h), so it cannot
// give the copy access to a resource of the production VM or of the host.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::block {

struct TestDisk {
  std::string overlay;  // the path of a qcow2 file that receives the copy's writes
  std::string socket;   // the NBD server of the point's disk
};

struct TestCopyPlan {
  std::string name;
  VmId uuid;
  std::string virt_type;                  // if set, it replaces the type of the domain
  std::map<std::string, TestDisk> disks;  // by target
  std::string nvram;                      // the path of the copy's own UEFI variables
  std::string tap_prefix;                 // followed by the number of the interface
  std::string declared_xml;               // the VM's current domain XML
  std::string secret{};  // the UUID of libvirt's secret for the overlays, if they are encrypted
};

struct TestCopy {
  std::string xml;
  std::vector<std::string> taps;  // libvirt creates them, and connects them to nothing
  bool has_agent = false;
  std::vector<std::string> omitted;  // what the copy lacks or has changed, such as "disk/vdb"
};

// Returns the copy of the domain `xml`. It keeps the MAC and device addresses, so that the guest's
// configuration still applies. The only host files that it shares are read-only: the emulator, the
// firmware and those for a direct kernel boot. Their paths come from the declared XML, because
// anyone with the repository's password can write a point. Fails if `xml` is not a domain, or if
// the firmware image is writable.
[[nodiscard]] Result<TestCopy> make_test_copy(const std::string& xml, const TestCopyPlan& plan);

}  // namespace clusterd::block
