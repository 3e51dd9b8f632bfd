// The files through which the daemon and clusterd-ocf exchange one action on a resource.
//
// The daemon replaces the request file before each action. clusterd-ocf takes the lock, and calls
// the agent only if the request still has the id that it was started for. A delayed clusterd-ocf
// therefore either finishes before the next action begins, or does nothing (R35).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/vm/resource.h"

namespace clusterd::ocf {

struct OcfRequest {
  std::string id;    // random
  std::string root;  // OCF_ROOT
  RunResourceAgent action;

  CLUSTERD_FIELDS(s.id, s.root, s.action);
};

class ActionFiles {
 public:
  // `stem` is the common beginning of the paths, in a directory that only root can access.
  explicit ActionFiles(std::string stem) : stem_(std::move(stem)) {}

  [[nodiscard]] const std::string& stem() const { return stem_; }
  [[nodiscard]] std::string lock_path() const { return stem_ + ".lock"; }

  // These replace the file atomically.
  [[nodiscard]] Status write_request(const OcfRequest& request) const;
  [[nodiscard]] Status write_result(const std::string& id, const ResourceAgentEnded& result) const;

  // These return nullopt if the file is missing, is malformed or belongs to another action.
  [[nodiscard]] std::optional<OcfRequest> read_request(const std::string& id) const;
  [[nodiscard]] std::optional<ResourceAgentEnded> read_result(const std::string& id) const;

 private:
  std::string stem_;
};

}  // namespace clusterd::ocf
