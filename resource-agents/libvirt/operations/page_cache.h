// Keeps a starting VM from reading this host's outdated cache of a shared block device (V18).
#pragma once

#include <string>

namespace clusterd::libvirt {

// Drops the page cache of each block device in the domain `xml` that has partition maps. Linux does
// that when a device is closed for the last time, which those maps prevent. It reports no failure
// to open a device, because the start of the domain does so.
void drop_page_caches(const std::string& xml);

}  // namespace clusterd::libvirt
