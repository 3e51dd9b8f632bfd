// Predicts whether libvirt accepts an incoming guest that has several cores or threads in a socket.
//
// Such a guest always sees the CPU feature `ht`, but only QEMU 10.0 and later report it. Before
// 11.10, libvirt refuses a guest for which the two hosts report different features. The source
// sends its list beside the XML, so no change of the destination XML helps.
#pragma once

#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/inventory.h"

namespace clusterd {

// Returns why the host refuses a running guest with this flag, or nullopt. Unknown versions refuse
// nothing.
[[nodiscard]] std::optional<Notice> core_flag_refusal(CoreFlag flag, const HostFacts& target);

}  // namespace clusterd
