// The tokens of the HTTP API and the users of the web console
// (docs/design/access.md#roles-and-credentials). They are replicated but are not configuration, so
// no export contains them and no rollback restores them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/roles.h"
#include "clusterd/model/ids.h"

namespace clusterd {

enum class CredentialKind : std::uint8_t { token, user };
constexpr auto yaml_values(CredentialKind) {
  return schema::values_up_to<CredentialKind::user>("token", "user");
}

struct Credential {
  CredentialKind kind = CredentialKind::token;
  RoleBinding binding{};
  std::string hash{};  // token: its SHA-256 in hexadecimal; user: crypt(5) of the password
  std::optional<ClusterTime> expires{};  // a date, which each node compares with its wall clock
  // `apply` sets the remaining members.
  OpId id{};              // the entry that has set the hash; unlike the name, it is never reused
  ClusterTime created{};  // a date
  std::string created_by{};

  [[nodiscard]] bool is_expired(ClusterTime date) const { return expires && *expires <= date; }

  CLUSTERD_FIELDS(s.kind, s.binding, s.hash, s.expires, s.id, s.created, s.created_by);
  friend bool operator==(const Credential&, const Credential&) = default;
};

// By name. A token and a user cannot have the same name.
using CredentialTable = std::map<std::string, Credential>;
inline constexpr std::size_t kMaxCredentials = 256;

// Creates or revokes a credential, or changes a password. The client computes the hash, so the
// daemon never records the token or the password.
struct CredentialCommand {
  std::string name;
  Credential credential{};  // with `revoke`, only its kind is used
  bool revoke = false;
  // To change a password: the present id of the user. Only the hash of `credential` is used.
  std::optional<OpId> replaces{};
  CLUSTERD_FIELDS(s.name, s.credential, s.revoke, s.replaces);
};

// Returns the credentials of one kind as JSON, without their hashes.
struct GetCredentials {
  CredentialKind kind = CredentialKind::token;
  CLUSTERD_FIELDS(s.kind);
};

// Log entry. See model/admin.h for `command` and `by`.
struct CredentialCommandEntry {
  CredentialCommand request;
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.request, s.command, s.by);
};

}  // namespace clusterd
