// The role that each control request needs, and the part of the daemon that handles it
// (SECURITY.md). engine/admin/commands/authorize.h adds the checks that depend on the state.
#pragma once

#include <cstdint>

#include "clusterd/model/api/control.h"
#include "clusterd/model/api/principal.h"

namespace clusterd {

// The local groups whose roles need no declaration.
inline constexpr const char* kAdministratorGroup = "clusterd";
inline constexpr const char* kOperatorGroup = "clusterd-operator";

enum class RequestKind : std::uint8_t {
  state_query,  // served from a copy of the replica, never on the main loop
  host_query,   // reads from this node's libvirt or disk
  fence_test,   // reads the power status from fence devices
  inquiry,      // reads from the hosts of all nodes
  change,       // becomes a log entry
};

struct RequestClass {
  Role needs;
  RequestKind kind;
};

// Returns the least role that `request` needs, and its kind. Cannot fail. A new request type, or a
// new field of one that operators may send, does not compile until it is classified here.
[[nodiscard]] RequestClass classify(const ControlRequest& request);

// Returns notice::access_denied if `principal` has a lower role than `needed`.
[[nodiscard]] std::optional<Notice> check_role(const Principal& principal, Role needed);

// Returns whether `principal` is at least an operator for a VM with these labels.
[[nodiscard]] bool covers(const Principal& principal,
                          const std::map<std::string, std::string>& labels);

// Returns whether `principal` is at least an operator, and is not limited by labels.
[[nodiscard]] bool is_unlimited(const Principal& principal);

// Returns why `binding` is invalid, or nullopt.
[[nodiscard]] std::optional<Notice> check_binding(const RoleBinding& binding);

}  // namespace clusterd
