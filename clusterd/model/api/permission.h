// The permission that each control request needs, and the part of the daemon that handles it
// (SECURITY.md).
#pragma once

#include <cstdint>

#include "clusterd/model/api/control.h"

namespace clusterd {

// The role of a local client. An administrator is a member of the group `clusterd`.
enum class Role : std::uint8_t { root, administrator, user };

enum class Permission : std::uint8_t {
  read,        // every local user has it
  administer,  // root and administrators have it
};

enum class RequestKind : std::uint8_t {
  state_query,  // served from a copy of the replica, never on the main loop
  host_query,   // reads from this node's libvirt or disk
  fence_test,   // reads the power status from fence devices
  change,       // becomes a log entry
};

struct RequestClass {
  Permission needs;
  RequestKind kind;
};

// Returns the permission that `request` needs, and its kind. Cannot fail. A new request type does
// not compile until it is classified here.
[[nodiscard]] RequestClass classify(const ControlRequest& request);

// Returns whether a client with `role` may send `request`.
[[nodiscard]] bool is_permitted(Role role, const ControlRequest& request);

}  // namespace clusterd
