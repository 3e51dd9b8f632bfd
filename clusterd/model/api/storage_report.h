// The reply to GetStorage.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd {

// All sizes are in bytes.
struct PoolReport {
  struct Problem {
    std::string node;
    std::string detail;
    CLUSTERD_FIELDS(s.node, s.detail);
  };
  std::string name;
  std::string kind;
  std::string location;
  std::optional<std::uint64_t> size{};  // the least that a node reports; nullopt: none does
  std::optional<std::uint64_t> free{};
  std::uint64_t provisioned = 0;  // the sum of the sizes of its volumes
  std::vector<std::string> reached_by{};
  std::vector<Problem> problems{};
  std::vector<std::string> unchecked{};  // the nodes that should reach it, and have no result

  CLUSTERD_FIELDS(s.name, s.kind, s.location, s.size, s.free, s.provisioned, s.reached_by,
                  s.problems, s.unchecked);
};

struct VolumeReport {
  VolumeName name;
  Volume record;
  std::string used_by{};  // see VolumeUse::by; empty if nothing is known to need it
  bool deleting = false;
  // Why it is needed, or has not been checked. It is unused only if this is nullopt.
  std::optional<Notice> reason{};
  std::string dependent{};  // if only a survey shows that it is needed: the disk that needs it

  CLUSTERD_FIELDS(s.name, s.record, s.used_by, s.deleting, s.reason, s.dependent);
};

// What `apply` needs to know about the nodes to declare a new VM.
struct HostDefaults {
  std::string node{};             // the one that has replied
  std::string cpu = "Nehalem";    // a model that all nodes provide
  std::string virt_type = "kvm";  // as in clusterd.yaml

  CLUSTERD_FIELDS(s.node, s.cpu, s.virt_type);
};

struct StorageReport {
  bool synced = false;
  std::vector<PoolReport> pools;
  std::vector<VolumeReport> volumes;  // sorted by name
  HostDefaults hosts;
  bool surveying = false;  // a node is about to report what depends on the volumes

  CLUSTERD_FIELDS(s.synced, s.pools, s.volumes, s.hosts, s.surveying);
};

}  // namespace clusterd
