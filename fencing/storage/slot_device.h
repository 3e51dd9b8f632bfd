// SlotDevice: a shared device or file with heartbeats, read and written past every cache. Each call
// may take as long as the storage likes: minutes, or for ever.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <variant>

#include "clusterd/model/heartbeat.h"
#include "fencing/storage/slots.h"

namespace clusterd {

struct LookFailed {
  LookFailure how = LookFailure::silent;
  std::string problem;
};

class SlotDevice {
 public:
  explicit SlotDevice(std::string path) : path_(std::move(path)) {}
  ~SlotDevice();
  SlotDevice(const SlotDevice&) = delete;
  SlotDevice& operator=(const SlotDevice&) = delete;

  // Writes our slot and gives the heartbeats of the nodes up to `highest`. Storage that is blank
  // becomes the cluster's. Nothing is written where anything else lies: another cluster's slots, a
  // file system, a partition table. After a failure the next call opens it anew.
  [[nodiscard]] std::variant<FlatMap<NodeId, Heart>, LookFailed> look(const Slot& ours,
                                                                      std::uint32_t highest);

 private:
  struct Free {
    void operator()(char* memory) const;
  };
  using Buffer = std::unique_ptr<char, Free>;  // aligned, as direct I/O wants it

  [[nodiscard]] std::string open();
  [[nodiscard]] std::string read(std::size_t size);
  [[nodiscard]] std::string write(std::uint32_t number, const Slot& slot);
  [[nodiscard]] LookFailed fail(LookFailure how, std::string problem);
  [[nodiscard]] std::string_view block(std::uint32_t number) const;
  [[nodiscard]] std::variant<bool, LookFailed> claim(const ClusterId& cluster);

  const std::string path_;
  int fd_ = -1;
  Buffer buffer_;
};

}  // namespace clusterd
