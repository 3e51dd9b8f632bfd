// Compares the identities of disk sources. clusterd/domain derives them from the XML:
//
//   /srv/a.qcow2, /dev/vg/lv      a normalized path
//   volume:POOL/VOLUME            a volume of a libvirt storage pool
//   iscsi:IQN/LUN                 an IQN is unique, whichever portal leads to it
//   nbd:EXPORT at HOST:PORT       any other network disk, with all servers that the XML lists
//   rbd:POOL/IMAGE at MON1,MON2
//
// Two VMs may list different servers of one storage cluster, so equality is not enough.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace clusterd {

inline constexpr std::string_view kServersMark = " at ";

// Returns the identity without its list of servers.
[[nodiscard]] std::string_view without_servers(std::string_view identity);

// Returns whether both identities have the same name and either have a server in common, or one of
// them lists no server and therefore uses those that the host's configuration names.
[[nodiscard]] bool is_same_disk(std::string_view a, std::string_view b);

// Associates values with disks.
template <class Value>
class DiskIndex {
 public:
  void add(const std::string& identity, Value value) {
    entries_.emplace(without_servers(identity), std::pair(identity, std::move(value)));
  }

  // Returns the first value that was added for the same disk and that `accept` returns true for, or
  // null if there is none.
  template <class Predicate>
  [[nodiscard]] const Value* find(std::string_view identity, Predicate accept) const {
    const auto [first, last] = entries_.equal_range(without_servers(identity));
    for (auto entry = first; entry != last; ++entry) {
      const auto& [known, value] = entry->second;
      if (accept(value) && is_same_disk(known, identity)) return &value;
    }
    return nullptr;
  }

 private:
  std::multimap<std::string, std::pair<std::string, Value>, std::less<>> entries_;
};

}  // namespace clusterd
