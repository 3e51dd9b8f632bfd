#include "clusterd/adapters/credentials/access_directory.h"

#include <tuple>

#include "clusterd/adapters/credentials/hashes.h"

namespace clusterd::credentials {

void AccessDirectory::update(const CredentialTable& credentials, const Groups& groups) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (content_->credentials == credentials && content_->groups == groups) return;
  content_ = std::make_shared<Content>(Content{credentials, groups});
}

std::shared_ptr<const AccessDirectory::Content> AccessDirectory::content() const {
  const std::lock_guard<std::mutex> lock(mutex_);
  return content_;
}

std::optional<Principal> AccessDirectory::find_valid(
    const std::function<bool(const Credential&)>& matches) const {
  const auto current = content();
  for (const auto& [name, credential] : current->credentials) {
    if (!matches(credential) || credential.is_expired(clock_())) continue;
    return Principal{.name = std::string(yaml_value(credential.kind)) + " " + name,
                     .bindings = {credential.binding},
                     .credential = credential.id};
  }
  return std::nullopt;
}

// The time of the comparison can reveal a part of a hash, which does not help to find its token.
std::optional<Principal> AccessDirectory::verify_token(const std::string& token) const {
  const auto hash = hash_token(token);
  if (!hash) return std::nullopt;
  return find_valid([&](const Credential& stored) {
    return stored.kind == CredentialKind::token && stored.hash == hash.value();
  });
}

std::optional<Principal> AccessDirectory::verify_password(const std::string& user,
                                                          const std::string& password) const {
  const auto current = content();
  const auto found = current->credentials.find(user);
  if (found == current->credentials.end() || found->second.kind != CredentialKind::user) {
    std::ignore = hash_password(password);  // so that the time does not reveal which users exist
    return std::nullopt;
  }
  if (!is_hash_of(found->second.hash, password)) return std::nullopt;
  return find(found->second.id);
}

std::optional<Principal> AccessDirectory::find(OpId credential) const {
  return find_valid([&](const Credential& stored) { return stored.id == credential; });
}

Result<std::string> AccessDirectory::make_hash(const std::string& password) const {
  return hash_password(password);
}

}  // namespace clusterd::credentials
