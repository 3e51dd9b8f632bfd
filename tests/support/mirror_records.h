// Adds mirrors to the state of a ClusterBuilder.
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"
#include "clusterd/model/config/mirror_queries.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

// Declares a healthy mirror of 1 GiB that is primary on `first`. The minors count from 1. With a
// `vm`, the mirror becomes its disk vda, or vdb for the minor 2.
inline Mirror& add_mirror(ClusterBuilder& cluster, const std::string& name,
                          const std::string& first, const std::string& second,
                          const std::string& vm = "") {
  ClusterState& state = cluster.state();
  MirrorDeclaration& declared = state.config.mirrors[name];
  declared.nodes = {first, second};
  declared.size = gib(1);
  declared.minor = static_cast<std::uint32_t>(state.config.mirrors.size());
  declared.port = static_cast<std::uint16_t>(7788 + declared.minor);
  for (const std::string& node : declared.nodes) {
    cluster.node_declaration(node).mirroring =
        NodeMirroring{"vg", "192.0.2." + std::to_string(cluster.node_id(node).value)};
  }
  if (!vm.empty()) {
    const std::string key = std::string("disk/vd") + static_cast<char>('a' + declared.minor - 1);
    cluster.declaration(vm).domain.devices[key].writes = mirror_device(declared);
    cluster.vm_state(vm).definition.disks.insert(mirror_device(declared));
  }
  ClusterState healthy = state;
  assume_healthy_mirrors(healthy);
  return state.mirrors[name] = healthy.mirrors.at(name);
}

inline MirrorFacts& copy_facts(Mirror& mirror, NodeId node) {
  return mirror.copies.at(node).observed.value().facts;
}

// Disconnects the copies, and lets the other one continue alone as the primary.
inline void make_stale(Mirror& mirror, NodeId stale, ClusterTime since) {
  mirror.phase = MirrorPhase::alone;
  for (auto& [node, copy] : mirror.copies) {
    MirrorFacts& facts = copy_facts(mirror, node);
    facts.link = MirrorLink::connecting;
    facts.primary = facts.permit = node != stale;
    facts.peer_primary = false;
    facts.peer_disk = facts.primary ? MirrorDisk::outdated : MirrorDisk::unknown;
    copy.claim = facts.primary ? std::optional(mirror.revision) : std::nullopt;
    if (facts.primary) mirror.primary = node;
  }
  mirror.copies.at(stale).state = CopyState::stale;
  mirror.copies.at(stale).stale_since = since;
}

}  // namespace clusterd::test
