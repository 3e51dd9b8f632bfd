// Applies `clusterctl token` and `clusterctl user` commands.
#include "clusterd/base/text.h"
#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/admin.h"

namespace clusterd {
namespace {

std::optional<Notice> create_credential(ApplyContext& entry, const CredentialCommandEntry& body) {
  CredentialTable& table = entry.state.credentials;
  const std::string& name = body.request.name;
  Credential credential = body.request.credential;
  if (!is_name(name)) return notice::credential_name_invalid(name);
  if (auto problem = check_binding(credential.binding)) return problem;
  if (table.contains(name)) return notice::credential_exists(yaml_value(table.at(name).kind), name);
  if (table.size() >= kMaxCredentials) return notice::credential_limit(kMaxCredentials);
  credential.id = entry.id;
  credential.created = date_of(entry.state, entry.state.time);
  credential.created_by = body.by;
  entry.note = notice::credential_created(yaml_value(credential.kind), name,
                                          yaml_value(credential.binding.role));
  table.emplace(name, std::move(credential));
  return std::nullopt;
}

std::optional<Notice> revoke_credential(ApplyContext& entry, const CredentialCommand& request) {
  CredentialTable& table = entry.state.credentials;
  const CredentialKind kind = request.credential.kind;
  const auto found = table.find(request.name);
  if (found == table.end() || found->second.kind != kind) {
    return notice::credential_unknown(yaml_value(kind), request.name);
  }
  table.erase(found);
  entry.note = notice::credential_revoked(yaml_value(kind), request.name);
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const CredentialCommandEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  if (auto rejection = body.request.revoke ? revoke_credential(entry, body.request)
                                           : create_credential(entry, body)) {
    return rejection;
  }
  record(state, EventKind::command, std::nullopt, std::nullopt, *entry.note);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
