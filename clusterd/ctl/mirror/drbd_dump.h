// Translates DRBD's own configuration, as printed by `drbdadm dump-xml`, into mirrors.
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <variant>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/mirror.h"

namespace clusterd::ctl {

inline constexpr std::size_t kMaxDrbdDump = 16U << 20;

// Returns the declaration that adopts `resource`, or why a mirror cannot represent it. Each host
// must have the name of one of the `nodes`, apart from the domain. No notice contains a secret.
[[nodiscard]] std::variant<MirrorDeclaration, Notice> adopt_drbd_resource(
    const std::string& dump, const std::string& resource, const std::set<std::string>& nodes);

}  // namespace clusterd::ctl
