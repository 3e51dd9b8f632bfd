// AccessDirectory: a copy of the credentials and of the declared groups, so that clients are
// identified without the main loop. Any thread may call its functions.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "clusterd/os/wall_clock.h"
#include "clusterd/ports/access.h"

namespace clusterd::credentials {

class AccessDirectory final : public Authenticator {
 public:
  using Groups = std::map<std::string, RoleBinding>;

  // `clock` returns the date against which credentials expire.
  explicit AccessDirectory(std::function<ClusterTime()> clock = wall_now)
      : clock_(std::move(clock)) {}

  // Replaces the content. It copies nothing if that is unchanged.
  void update(const CredentialTable& credentials, const Groups& groups);
  [[nodiscard]] Groups groups() const { return content()->groups; }

  [[nodiscard]] std::optional<Principal> verify_token(const std::string& token) const override;
  [[nodiscard]] std::optional<Principal> verify_password(
      const std::string& user, const std::string& password) const override;
  [[nodiscard]] std::optional<Principal> find(OpId credential) const override;
  [[nodiscard]] Result<std::string> make_hash(const std::string& password) const override;

 private:
  struct Content {
    CredentialTable credentials;
    Groups groups;
  };

  [[nodiscard]] std::shared_ptr<const Content> content() const;
  [[nodiscard]] std::optional<Principal> find_valid(
      const std::function<bool(const Credential&)>& matches) const;

  const std::function<ClusterTime()> clock_;
  mutable std::mutex mutex_;  // guards the pointer below
  std::shared_ptr<const Content> content_ = std::make_shared<Content>();
};

}  // namespace clusterd::credentials
