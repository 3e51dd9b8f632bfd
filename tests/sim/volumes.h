// The volumes of a simulated cluster, their checkers (V13), and the Volumes port of one host. All
// volumes are files in one directory on the shared storage.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/ports/volumes.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimCluster;

inline constexpr const char* kVolumeStorage = "shared";
inline constexpr const char* kVolumeDirectory = "/san/volumes";

[[nodiscard]] inline std::string volume_path(const std::string& name) {
  return std::string(kVolumeDirectory) + "/" + name;
}

struct SimVolume {
  std::optional<std::uint64_t> content;  // set if it is complete; the number of its creation
  std::uint64_t creations = 0;
  std::uint64_t size = 0;
  bool partial = false;    // its temporary file exists
  bool abandoned = false;  // a host has since failed to remove that file
  std::string base{};      // the volume that its header names as its backing file
  // The job that has completed it as a clone, but with other data than that of its snapshot.
  std::optional<OpId> spoiled_by{};
};

// The work of one daemon on one volume.
struct SimVolumeAttempt {
  NodeId host;
  RunVolumeJob request;
  SimTime duration{0};
  bool fails = false;
  SimTime worked{0};
  std::uint32_t percent = 0;
  bool cancelled = false;
};

class SimVolumeWorld {
 public:
  explicit SimVolumeWorld(SimCluster& cluster);

  // All draws use this generator, so that they do not change a run without volumes.
  Prng prng;
  std::optional<SimTime> job_time;       // nullopt: random
  std::uint32_t failing_jobs = 0;        // in thousandths
  std::set<NodeId> without_image;        // the hosts that lack every image
  std::map<std::string, SimVolume> all;  // by name
  // For a volume, the one host that has an image above it on a local disk.
  std::map<std::string, NodeId> local_overlays;
  std::map<std::uint64_t, SimVolumeAttempt> attempts;
  std::uint64_t last_attempt = 0;

  // Called after each delivery to a daemon. V14: the task of a spoiled clone does not succeed.
  void on_applied(const ClusterState& state);
  // V13: the volume has no other attempt, is not created if it is recorded, and is not deleted if a
  // VM has it. Precondition: the daemon of the host runs.
  void check_attempt(NodeId host, const RunVolumeJob& request);
  // Returns an existing volume that has this one as its base, or an empty string.
  [[nodiscard]] std::string overlay_on(const std::string& name) const;
  // V15: no snapshot and no other volume needs the volume that the host deletes now.
  void check_deletion(NodeId host, const std::string& name);
  // Notes whether the clone that the host has just completed has the data of its snapshot.
  void examine_clone(NodeId host, const RunVolumeJob& request);
  // V13: no temporary file remains that a host could have removed. Precondition: no job is open.
  void check_stale_files();
  // Describes an open job or an attempt. Returns an empty string if there is none.
  [[nodiscard]] std::string unsettled(const ClusterState& state) const;

 private:
  void check_unused(const ClusterState& state, const std::string& subject, const std::string& path);

  SimCluster& cluster_;
  bool has_forgotten_ = false;  // the cluster may have continued from an earlier state (R10)
};

// Decides as resource-agents/volumes/volume_job.cc does. An attempt continues while its host is
// isolated or its daemon is frozen, and waits while the storage hangs.
class SimVolumes final : public Volumes {
 public:
  using Post = std::function<void(Event)>;
  SimVolumes(SimEnv& env, SimHost& host) : env_(env), host_(host) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Volumes* connect(Post post);
  // Ends the attempts without a result. Their temporary files remain.
  void disconnect();

  void run(const RunVolumeJob& request) override;
  void cancel(const CancelVolumeJob& request) override;
  void check(const CheckPool& request) override;
  void survey(const SurveyVolumes& request) override;
  void inspect(const Inspect& request) override;
  void guard(const GuardDevices& request) override;

 private:
  using Ended = std::optional<VolumeJobEnded>;  // nullopt: the attempt continues

  // Runs the action after a short time in which the storage responds, unless the daemon has ended.
  void after_io(std::function<void()> action);
  void step(std::uint64_t serial);
  [[nodiscard]] VolumesSurveyed scan(const SurveyVolumes& request) const;
  [[nodiscard]] Ended examine(const RunVolumeJob& request, SimVolume& volume) const;
  [[nodiscard]] Ended fill(SimVolumeAttempt& attempt, SimVolume& volume) const;
  [[nodiscard]] Ended remove(const SimVolumeAttempt& attempt, SimVolume& volume) const;

  SimEnv& env_;
  SimHost& host_;
  Post post_;
  std::uint64_t session_ = 0;
};

}  // namespace clusterd::sim
