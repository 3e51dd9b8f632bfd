// Upper bounds on the values of the model. The configuration loader reports a violation with its
// file and line, and codec/validate.h rejects one in any other input.
#pragma once

#include <cstddef>
#include <cstdint>

#include "clusterd/base/time.h"

namespace clusterd::limits {

inline constexpr std::size_t kName = 255;        // bytes of a name
inline constexpr std::size_t kLabel = 317;       // bytes of the key of a label, with its prefix
inline constexpr std::size_t kText = 64 * 1024;  // bytes of any other text
inline constexpr std::size_t kDetail = 4096;     // bytes of a message from an agent or libvirt
inline constexpr std::size_t kDomainXml = 256 * 1024;
inline constexpr std::size_t kSnapshot = 192 * 1024 * 1024;
// The encoded size of a configuration, which is sent to and from clusterctl in one piece.
inline constexpr std::size_t kDeclarations = 96 * 1024 * 1024;
// The encoded size of the declarations in one request. kDeclarations does not count the members
// that a VM has gained since feature level 2, so a whole configuration can exceed it.
inline constexpr std::size_t kRequest = kDeclarations + 16 * 1024 * 1024;
inline constexpr std::size_t kMessage = 200 * 1024 * 1024;
inline constexpr std::size_t kNodes = 256;
inline constexpr std::size_t kElements = 100000;            // of any container
inline constexpr std::size_t kNoticeParts = 4 * kElements;  // a notice may list every VM
inline constexpr std::uint64_t kMemory = 1ULL << 50;        // bytes of one host or VM
inline constexpr std::uint32_t kVcpus = 1U << 20;
inline constexpr std::uint32_t kFactor = 100000;         // overcommit factor, in thousandths
inline constexpr std::uint32_t kFeatureLevels = 0xffff;  // the encoding has 16 bits for it
inline constexpr std::uint32_t kVotes = 1000;            // of one node
inline constexpr std::uint32_t kTries = 1000;            // attempts, retries, consecutive failures
inline constexpr std::size_t kHealthNetworks = 64;       // in one health policy
inline constexpr std::size_t kProbes = 64;               // in one health policy
inline constexpr Duration kDuration = std::chrono::hours(24 * 366);
inline constexpr ClusterTime kLatest{253402300799999};  // the end of the year 9999

}  // namespace clusterd::limits
