// Inquiries (protocol rule R44): read-only questions that the plan of a change puts to the nodes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/config/image.h"
#include "clusterd/model/config/storage_pool.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/readiness.h"

namespace clusterd {

inline constexpr std::uint32_t kInquiryLevel = 4;
// A node answers after this time at the latest, with the results that it has.
inline constexpr Duration kAnswerTimeout{5000};
// The client gets its reply after this time at the latest.
inline constexpr Duration kInquiryTimeout{7000};
inline constexpr std::size_t kMaxAskedNeeds = 4096;
inline constexpr std::size_t kMaxAskedDefinitions = 32;  // libvirt validates 10 to 25 in a second
inline constexpr std::size_t kMaxAskedImages = 64;
inline constexpr std::size_t kMaxAskedDevices = 2048;
inline constexpr std::size_t kMaxAskedAddresses = 256;
inline constexpr std::size_t kMaxAskedKeys = 1024;
inline constexpr std::size_t kMaxFoundVolumes = 40000;  // in one StorageAnswer
inline constexpr std::size_t kMaxOpenInquiries = 64;    // of the clients of one node

// Which files, RBD images or mirrors does this storage have, of which the cluster has no record?
// The storage need not be declared yet. LUNs have no answer.
struct StorageQuestion {
  StoragePool pool;

  CLUSTERD_FIELDS(s.pool);
  friend bool operator==(const StorageQuestion&, const StorageQuestion&) = default;
};

// Could this file be copied to a volume?
struct ImageQuestion {
  std::string path;
  std::optional<ImageFormat> format{};

  CLUSTERD_FIELDS(s.path, s.format);
  friend bool operator==(const ImageQuestion&, const ImageQuestion&) = default;
};

// The digests are chosen by the client, and identify the answers.
struct Questions {
  std::map<Digest, Need> needs{};
  std::map<Digest, DomainDefinition> definitions{};  // for each need of the kind `definition`
  std::map<Digest, ImageQuestion> images{};
  std::map<std::string, StorageQuestion> storages{};  // by name
  std::set<std::string> domains{};                    // does libvirt have a domain of this name?
  std::set<std::string> devices{};    // the paths of block devices, and the names of volume groups
  std::set<std::string> addresses{};  // of mirrors: how is the node attached to their networks?
  std::set<std::string> kg_files{};   // the paths of IPMI keys

  [[nodiscard]] bool empty() const {
    return needs.empty() && definitions.empty() && images.empty() && storages.empty() &&
           domains.empty() && devices.empty() && addresses.empty() && kg_files.empty();
  }

  CLUSTERD_FIELDS(s.needs, s.definitions, s.images, s.storages, s.domains, s.devices, s.addresses,
                  s.kg_files);
};

struct NeedAnswer {
  CheckCause cause = CheckCause::none;
  std::string detail{};         // at most kNeedDetail bytes
  bool uses_nat = false;        // see ResourceResult
  std::uint64_t available = 0;  // likewise

  CLUSTERD_FIELDS(s.cause, s.detail, s.uses_nat, s.available);
  friend bool operator==(const NeedAnswer&, const NeedAnswer&) = default;
};

struct ImageAnswer {
  // `none`, `missing`, `rejected` if the file must not be copied, or `undetermined`.
  CheckCause cause = CheckCause::none;
  std::string detail{};    // at most kVolumeDetailLimit bytes
  std::uint64_t size = 0;  // the bytes that a guest would see
  ImageFingerprint fingerprint{};

  CLUSTERD_FIELDS(s.cause, s.detail, s.size, s.fingerprint);
  friend bool operator==(const ImageAnswer&, const ImageAnswer&) = default;
};

struct StorageAnswer {
  std::string problem{};  // why the node cannot list the storage; at most kVolumeDetailLimit bytes
  std::set<std::string> volumes{};  // empty with a problem

  CLUSTERD_FIELDS(s.problem, s.volumes);
  friend bool operator==(const StorageAnswer&, const StorageAnswer&) = default;
};

struct FoundDomain {
  VmId uuid;
  bool active = false;                         // otherwise it is only defined
  std::map<std::string, std::string> disks{};  // DeviceFacts::writes, by the target

  CLUSTERD_FIELDS(s.uuid, s.active, s.disks);
  friend bool operator==(const FoundDomain&, const FoundDomain&) = default;
};

struct DeviceAnswer {
  std::uint32_t sector_size = 0;  // logical, in bytes; 0 if it is missing or has several
  std::string use{};              // as in DeviceGuard::used; empty for a volume group

  CLUSTERD_FIELDS(s.sector_size, s.use);
  friend bool operator==(const DeviceAnswer&, const DeviceAnswer&) = default;
};

// How a node is attached, without a router, to the network of an address.
struct LinkAnswer {
  std::set<std::string> devices{};           // the interface of the route, and those below it
  bool is_bridged = false;                   // one of them is a Linux bridge
  std::set<std::string> bridge_networks{};   // the libvirt networks whose bridge is one of them
  std::set<std::string> macvtap_networks{};  // those that put macvtap devices on one of them

  CLUSTERD_FIELDS(s.devices, s.is_bridged, s.bridge_networks, s.macvtap_networks);
  friend bool operator==(const LinkAnswer&, const LinkAnswer&) = default;
};

// How ipmitool can receive an IPMI key without showing it in its arguments.
enum class KgInput : std::uint8_t {
  any,
  environment,  // it has a line feed, which would end it at the prompt
  none,         // it has an inner zero byte
};
constexpr KgInput enum_last(KgInput) {
  return KgInput::none;
}

// The answers of one node. A question without an entry has not been checked.
struct Answers {
  std::map<Digest, NeedAnswer> needs{};
  std::map<Digest, ImageAnswer> images{};
  std::map<std::string, StorageAnswer> storages{};
  std::map<std::string, FoundDomain> domains{};  // only those that exist
  bool has_all_domains = false;                  // the other names are known not to exist
  std::map<std::string, DeviceAnswer> devices{};
  std::map<std::string, LinkAnswer> links{};  // only for the addresses that have one
  std::map<std::string, KgInput> kg_files{};

  CLUSTERD_FIELDS(s.needs, s.images, s.storages, s.domains, s.has_all_domains, s.devices, s.links,
                  s.kg_files);
  friend bool operator==(const Answers&, const Answers&) = default;
};

// ---- The request of a client ----

// The payload of the reply is the encoding of an InquiryReport.
struct AskNodes {
  Questions questions;
  CLUSTERD_FIELDS(s.questions);
};

struct InquiryReport {
  // By name, every node that is not declared as a quorum node, even if it has no answers.
  std::map<std::string, Answers> nodes{};
  std::set<std::string> absent{};     // those of `nodes` that are no synced members
  std::optional<Notice> not_asked{};  // why no node was asked, such as the feature level
  std::string origin{};               // the node that has received the request

  CLUSTERD_FIELDS(s.nodes, s.absent, s.not_asked, s.origin);
};

// For the review of a change: each of these nodes has this problem with each of these VMs.
struct ExpectedProblem {
  std::set<std::string> vms{};
  std::set<std::string> nodes{};
  NeedProblem problem{};  // CheckCause::undetermined if the need was not checked

  CLUSTERD_FIELDS(s.vms, s.nodes, s.problem);
  friend bool operator==(const ExpectedProblem&, const ExpectedProblem&) = default;
};

// ---- Messages ----

// A log entry that changes nothing. It is logged because satellites receive only the log.
struct PutQuestions {
  std::uint64_t inquiry = 0;  // counts those of the sending daemon
  Questions questions{};
  CLUSTERD_FIELDS(s.inquiry, s.questions);
};

// Not logged. Only the daemon that has asked reads it.
struct ShareAnswers {
  Incarnation asker;
  std::uint64_t inquiry = 0;
  Answers answers{};
  CLUSTERD_FIELDS(s.asker, s.inquiry, s.answers);
};

// ---- The request to the port Volumes, and its event ----

// Has one image, one storage, the domains, the devices, the addresses or the keys.
struct Inspect {
  std::uint64_t id = 0;
  Questions questions{};
  CLUSTERD_FIELDS(s.id, s.questions);
};

struct Inspected {
  std::uint64_t id = 0;
  Answers answers{};
  CLUSTERD_FIELDS(s.id, s.answers);
};

}  // namespace clusterd
