// OcfAgents implements the ResourceAgents port. It starts clusterd-ocf for each action, and waits
// for it on a thread.
#pragma once

#include <memory>
#include <string>

#include "clusterd/model/config/resources.h"
#include "clusterd/ports/resource_agents.h"
#include "clusterd/ports/sink.h"

namespace clusterd::ocf {

struct OcfAgentsOptions {
  std::string directory;  // for the action files, on tmpfs; it is created if needed
  std::string runner;     // the path of clusterd-ocf
  // Starts the runner as a transient systemd unit. A child of the daemon would inherit its mount
  // namespace, so that libvirt could not see a mount, and its restrictions.
  bool as_unit = false;
  std::string root{kOcfRoot};
};

// Returns the options for this process: the runner is beside its program, and is a unit if systemd
// runs the host.
[[nodiscard]] OcfAgentsOptions default_ocf_options(const std::string& run_directory);

class OcfAgents final : public ResourceAgents {
 public:
  OcfAgents(OcfAgentsOptions options, Sink<ResourceAgentEvent>& sink);
  // Does not wait for the actions in progress. They continue, and post nothing.
  ~OcfAgents() override;
  OcfAgents(const OcfAgents&) = delete;
  OcfAgents& operator=(const OcfAgents&) = delete;

  void run(const RunResourceAgent& request) override;

 private:
  struct Shared;
  std::shared_ptr<Shared> shared_;
};

}  // namespace clusterd::ocf
