// The generic netlink interface of DRBD 8.4. clusterd uses it instead of drbdsetup, which takes the
// shared secret as an argument that every user can read.
//
// The numbers are those of the kernel's linux/drbd_genl.h, which is not exported to programs. The
// kernel serves one request at a time for the whole host, so every function here can block.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::drbd {

enum class Operation : std::uint8_t {
  get_status = 2,
  new_minor = 5,
  new_resource = 7,
  resource_options = 9,
  connect = 10,
  disconnect = 11,
  attach = 12,
  resize = 13,
  primary = 14,
  secondary = 15,
  verify = 17,
  detach = 18,
  resume_io = 24,
  down = 27,
  disk_options = 28,
  net_options = 29,
};

// The high byte is the type of the enclosing attribute, and the low byte that of the field.
enum class Attribute : std::uint16_t {
  explanation = 0x101,

  volume = 0x201,
  resource = 0x202,
  local_address = 0x203,
  peer_address = 0x204,

  data_device = 0x301,
  metadata_device = 0x302,
  metadata_index = 0x303,
  size_limit = 0x304,  // in sectors; 0 is none
  on_io_error = 0x306,
  fencing = 0x307,
  resync_rate = 0x308,
  c_fill_target = 0x30d,
  c_max_rate = 0x30e,
  c_min_rate = 0x30f,
  disk_flushes = 0x311,
  md_flushes = 0x313,

  on_no_data = 0x402,

  shared_secret = 0x501,
  cram_hmac_alg = 0x502,
  integrity_alg = 0x503,
  verify_alg = 0x504,
  protocol = 0x506,
  connect_int = 0x507,
  timeout = 0x508,
  ping_int = 0x509,
  ping_timeout = 0x50a,
  ko_count = 0x50d,
  max_buffers = 0x50e,
  after_sb_0pri = 0x511,
  after_sb_1pri = 0x512,
  after_sb_2pri = 0x513,
  rr_conflict = 0x514,
  on_congestion = 0x515,
  two_primaries = 0x518,
  discard_my_data = 0x519,
  socket_check_timeout = 0x522,

  force_primary = 0x601,
  new_size_limit = 0x701,
  assume_peer_has_space = 0x702,
  assume_clean = 0x703,
  verify_start = 0x901,
  verify_stop = 0x902,
  force_disconnect = 0xc01,
  force_detach = 0xd01,
};

using Attributes = std::map<Attribute, std::string>;  // with encoded values

// These return an encoded value. A number must have the size of the kernel's field.
template <class Value>
[[nodiscard]] std::string binary_value(const Value& value) {
  return {reinterpret_cast<const char*>(&value), sizeof value};
}
[[nodiscard]] inline std::string text_value(const std::string& text) {
  return text + '\0';
}

// For an operation on a resource or a connection.
inline constexpr std::uint32_t kNoMinor = UINT32_MAX;

// Returns when the kernel has carried out or refused the operation.
[[nodiscard]] Status call_kernel(Operation operation, std::uint32_t minor,
                                 const Attributes& attributes = {});

// Returns the settings of each device of a resource by minor, including the shared secret. The
// result is empty if the resource is down or has no device.
[[nodiscard]] Result<std::map<std::uint32_t, Attributes>> read_kernel_settings(
    const std::string& resource);

// Returns a socket that receives a message after each change of the state of any DRBD device.
[[nodiscard]] Result<Descriptor> subscribe_to_changes();

}  // namespace clusterd::drbd
