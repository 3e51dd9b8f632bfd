// ServedDisk: a replica disk that qemu-nbd serves to `clusterd-replicator apply`.
#pragma once

#include <libnbd.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"

namespace clusterd::site {

inline constexpr std::uint64_t kApplierScan = 1U << 30;  // bytes of one request for block status

// Takes the changes of one disk.
class BlockSink {
 public:
  virtual ~BlockSink() = default;
  [[nodiscard]] virtual Status write(std::uint64_t offset, std::string_view data) = 0;
  [[nodiscard]] virtual Status zero(std::uint64_t offset, std::uint64_t length) = 0;
  [[nodiscard]] virtual Status resize(std::uint64_t from, std::uint64_t to) = 0;
  [[nodiscard]] virtual Status finish() = 0;
};

class ServedDisk final : public BlockSink {
 public:
  using RangeHandler = std::function<Status(std::uint64_t begin, std::uint64_t end)>;

  [[nodiscard]] Status connect(int socket);

  Status write(std::uint64_t offset, std::string_view data) override;
  // Skips what is already zero, so that a new image stays small.
  Status zero(std::uint64_t offset, std::uint64_t length) override;
  Status resize(std::uint64_t from, std::uint64_t to) override;
  Status finish() override;

  [[nodiscard]] std::uint64_t size() const { return size_; }
  [[nodiscard]] Status read(std::uint64_t offset, std::string& data);

  // Passes on the ranges that are not known to be zeros, in ascending order.
  [[nodiscard]] Status for_each_data(std::uint64_t begin, std::uint64_t end,
                                     const RangeHandler& handle);

 private:
  static Status failed(const char* verb);

  std::unique_ptr<nbd_handle, decltype(&nbd_close)> nbd_{nbd_create(), &nbd_close};
  std::uint64_t size_ = 0;
};

}  // namespace clusterd::site
