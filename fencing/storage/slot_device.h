// SlotDevice reads and writes heartbeats on a shared block device or file with direct I/O. Any call
// may block indefinitely if the storage hangs. For a Ceph pool, it uses a CephObject instead.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>

#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/os/descriptor.h"
#include "fencing/storage/slots.h"

namespace clusterd::storage {

struct PollError {
  PollFailure how = PollFailure::io_error;
  std::string problem;
};

class CephObject;

class SlotDevice {
 public:
  // `socket` is that of clusterd-heartbeat, beside which the credentials for Ceph are.
  explicit SlotDevice(std::string path, const std::string& socket = {});

  // Writes `ours` and returns the heartbeats of the node ids up to `highest`. Claims blank storage
  // for the cluster. Fails without writing if the storage contains other data, such as another
  // cluster's slots, a file system or a partition table. After a failure, the next call reopens it.
  // `keys` sign `ours` and verify the other slots.
  [[nodiscard]] std::variant<FlatMap<NodeId, HeartbeatSlot>, PollError> poll(
      const Slot& ours, std::uint32_t highest, const SlotKeys& keys = {});

 private:
  struct Free {
    void operator()(char* memory) const;
  };
  using Buffer = std::unique_ptr<char, Free>;  // aligned for direct I/O

  [[nodiscard]] std::optional<PollError> open();
  [[nodiscard]] std::optional<PollError> read(std::size_t size);
  [[nodiscard]] std::optional<PollError> write(std::uint32_t number, const Slot& slot);
  [[nodiscard]] PollError fail(PollFailure how, std::string problem);
  [[nodiscard]] std::string_view block(std::uint32_t number) const;
  [[nodiscard]] std::optional<PollError> claim(const ClusterId& cluster);

  const std::string path_;
  Descriptor fd_;
  Buffer buffer_;
  std::shared_ptr<CephObject> ceph_;  // replaces `fd_`
};

}  // namespace clusterd::storage
