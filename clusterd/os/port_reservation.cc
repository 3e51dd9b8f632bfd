// A BPF program on the root of the cgroup hierarchy runs for each bind() on the host. It is
// assembled here, because it only compares a few numbers.
#include "clusterd/os/port_reservation.h"

#include <fcntl.h>
#include <linux/bpf.h>
#include <linux/bpf_common.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <bit>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <fstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"

namespace clusterd {
namespace {

constexpr const char* kBindFilterCgroup = "/sys/fs/cgroup";
constexpr std::string_view kBindFilterName = "clusterd_ports";

using BindFilter = std::vector<bpf_insn>;
using AddressWords = std::array<std::int32_t, 4>;  // in network byte order

// The registers of the program. The four words of the address follow kAddressRegister.
constexpr int kAddressRegister = BPF_REG_2;
constexpr int kContextRegister = BPF_REG_6;
constexpr int kTypeRegister = BPF_REG_7;
constexpr int kPortRegister = BPF_REG_8;

bpf_insn instruction(int code, int target, int source, std::size_t offset, std::int32_t value) {
  return {static_cast<std::uint8_t>(code), static_cast<std::uint8_t>(target),
          static_cast<std::uint8_t>(source), static_cast<std::int16_t>(offset), value};
}

void add_assignment(BindFilter& filter, int target, std::int32_t value) {
  filter.push_back(instruction(BPF_ALU | BPF_MOV | BPF_K, target, 0, 0, value));
}

// Adds two instructions.
void add_result(BindFilter& filter, bool allows) {
  add_assignment(filter, BPF_REG_0, allows ? 1 : 0);
  filter.push_back(instruction(BPF_JMP | BPF_EXIT, 0, 0, 0, 0));
}

// Allows everything to root, and in other network namespaces, whose ports are different ones.
void add_exemptions(BindFilter& filter, std::uint64_t network) {
  filter.push_back(instruction(BPF_ALU64 | BPF_MOV | BPF_X, kContextRegister, BPF_REG_1, 0, 0));
  filter.push_back(instruction(BPF_JMP | BPF_CALL, 0, 0, 0, BPF_FUNC_get_netns_cookie));
  filter.push_back(
      // NOLINTNEXTLINE(misc-redundant-expression): two of these constants are zero
      instruction(BPF_LD | BPF_DW | BPF_IMM, BPF_REG_1, 0, 0, static_cast<std::int32_t>(network)));
  filter.push_back(instruction(0, 0, 0, 0, static_cast<std::int32_t>(network >> 32)));
  filter.push_back(instruction(BPF_JMP | BPF_JEQ | BPF_X, BPF_REG_0, BPF_REG_1, 2, 0));
  add_result(filter, true);
  filter.push_back(instruction(BPF_JMP | BPF_CALL, 0, 0, 0, BPF_FUNC_get_current_uid_gid));
  filter.push_back(instruction(BPF_JMP32 | BPF_JNE | BPF_K, BPF_REG_0, 0, 2, 0));  // the uid
  add_result(filter, true);
}

// Loads the arguments of bind(), with an IPv4 address in its mapped form.
void add_loads(BindFilter& filter, bpf_attach_type hook) {
  const auto load = [&](int target, std::size_t offset) {
    filter.push_back(instruction(BPF_LDX | BPF_MEM | BPF_W, target, kContextRegister, offset, 0));
  };
  load(kTypeRegister, offsetof(bpf_sock_addr, type));  // `protocol` would miss Multipath TCP
  load(kPortRegister, offsetof(bpf_sock_addr, user_port));
  if (hook == BPF_CGROUP_INET6_BIND) {
    for (std::size_t word = 0; word < AddressWords().size(); ++word) {
      load(kAddressRegister + static_cast<int>(word),
           offsetof(bpf_sock_addr, user_ip6) + (word * sizeof(std::int32_t)));
    }
    return;
  }
  add_assignment(filter, kAddressRegister, 0);
  add_assignment(filter, kAddressRegister + 1, 0);
  add_assignment(filter, kAddressRegister + 2, static_cast<std::int32_t>(htonl(0xffff)));
  load(kAddressRegister + 3, offsetof(bpf_sock_addr, user_ip4));
}

void add_refusal(BindFilter& filter, const ReservedPort& port) {
  std::vector<std::pair<int, std::int32_t>> expected{
      {kPortRegister, htons(port.number)},
      {kTypeRegister, port.protocol == PortProtocol::tcp ? SOCK_STREAM : SOCK_DGRAM}};
  if (port.address) {
    int target = kAddressRegister;
    for (const std::int32_t word : std::bit_cast<AddressWords>(port.address->bytes)) {
      expected.emplace_back(target++, word);
    }
  }
  std::size_t to_next_port = expected.size() + 2;
  for (const auto& [target, value] : expected) {
    filter.push_back(instruction(BPF_JMP32 | BPF_JNE | BPF_K, target, 0, --to_next_port, value));
  }
  add_result(filter, false);
}

// `fill` sets the arguments. The kernel rejects a call whose other bytes are not zero.
template <class Fill>
int call_bpf(bpf_cmd command, const Fill& fill) {
  bpf_attr attributes{};  // only the first member of this union
  std::memset(&attributes, 0, sizeof attributes);
  fill(attributes);
  return static_cast<int>(::syscall(SYS_bpf, command, &attributes, sizeof attributes));
}

std::uint64_t bpf_pointer(const void* data) {
  return reinterpret_cast<std::uintptr_t>(data);
}

Result<Descriptor> load_bind_filter(const ReservedPorts& ports, bpf_attach_type hook) {
  const Descriptor socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  std::uint64_t network = 0;
  socklen_t size = sizeof network;
  if (!socket || ::getsockopt(socket.get(), SOL_SOCKET, SO_NETNS_COOKIE, &network, &size) != 0) {
    return system_error("cannot identify the network namespace", errno);
  }
  BindFilter filter;
  add_exemptions(filter, network);
  add_loads(filter, hook);
  for (const ReservedPort& port : ports) add_refusal(filter, port);
  add_result(filter, true);
  Descriptor program(call_bpf(BPF_PROG_LOAD, [&](bpf_attr& load) {
    load.prog_type = BPF_PROG_TYPE_CGROUP_SOCK_ADDR;
    load.expected_attach_type = hook;
    load.insns = bpf_pointer(filter.data());
    load.insn_cnt = static_cast<std::uint32_t>(filter.size());
    load.license = bpf_pointer("");
    kBindFilterName.copy(load.prog_name, kBindFilterName.size());
  }));
  if (!program) return system_error("cannot load a BPF program", errno);
  return program;
}

// Returns the programs that earlier calls have attached.
Result<std::vector<Descriptor>> find_bind_filters(const Descriptor& cgroup, bpf_attach_type hook) {
  std::array<std::uint32_t, 64> ids{};  // the kernel's limit for one hook of a cgroup
  const int queried = call_bpf(BPF_PROG_QUERY, [&](bpf_attr& call) {
    call.query.target_fd = static_cast<std::uint32_t>(cgroup.get());
    call.query.attach_type = hook;
    call.query.prog_ids = bpf_pointer(ids.data());
    call.query.prog_cnt = ids.size();
  });
  if (queried != 0) {
    return system_error(std::string("cannot list the BPF programs of ") + kBindFilterCgroup, errno);
  }
  std::vector<Descriptor> found;
  for (const std::uint32_t id : ids) {
    if (id == 0) break;
    Descriptor program(call_bpf(BPF_PROG_GET_FD_BY_ID, [&](bpf_attr& call) { call.prog_id = id; }));
    if (!program && errno == ENOENT) continue;  // its owner has just removed it
    bpf_prog_info info{};
    const auto describe = [&](bpf_attr& call) {
      call.info.bpf_fd = static_cast<std::uint32_t>(program.get());
      call.info.info = bpf_pointer(&info);
      call.info.info_len = sizeof info;
    };
    if (!program || call_bpf(BPF_OBJ_GET_INFO_BY_FD, describe) != 0) {
      return system_error("cannot examine a BPF program", errno);
    }
    if (kBindFilterName == info.name) found.push_back(std::move(program));
  }
  return found;
}

Status replace_bind_filter(const Descriptor& cgroup, bpf_attach_type hook,
                           const ReservedPorts& ports) {
  const auto change = [&](bpf_cmd command, const Descriptor& program, std::uint32_t flags) {
    return 0 == call_bpf(command, [&](bpf_attr& call) {
             call.target_fd = static_cast<std::uint32_t>(cgroup.get());
             call.attach_bpf_fd = static_cast<std::uint32_t>(program.get());
             call.attach_type = hook;
             call.attach_flags = flags;
           });
  };
  const auto previous = find_bind_filters(cgroup, hook);
  if (!previous) return previous.error();
  if (!ports.empty()) {
    const auto program = load_bind_filter(ports, hook);
    if (!program) return program.error();
    // With this flag, a cgroup below can have its own programs, but cannot override this one.
    if (!change(BPF_PROG_ATTACH, program.value(), BPF_F_ALLOW_MULTI)) {
      return system_error("cannot attach a BPF program", errno);
    }
  }
  for (const Descriptor& program : previous.value()) {
    if (!change(BPF_PROG_DETACH, program, 0) && errno != ENOENT) {
      return system_error("cannot detach a BPF program", errno);
    }
  }
  return ok_status();
}

// A socket that names no port gets one from ip_local_port_range, without any BPF program. The
// exclusions are never removed, because an administrator may have made the same ones.
Status exclude_from_automatic_ports(const ReservedPorts& ports) {
  const std::string folder = "/proc/sys/net/ipv4/";
  unsigned first = 0;
  unsigned last = 0;
  if (!(std::ifstream(folder + "ip_local_port_range") >> first >> last)) {
    return Error{"cannot read net.ipv4.ip_local_port_range"};
  }
  std::vector<std::string> excluded;
  for (const ReservedPort& port : ports) {
    if (port.number < first || port.number > last) continue;
    excluded.push_back(std::to_string(port.number));
  }
  if (excluded.empty()) return ok_status();
  const std::string path = folder + "ip_local_reserved_ports";
  if (std::string present; std::ifstream(path) >> present) excluded.push_back(present);
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (file && write_fully(file.get(), 0, joined(excluded, ","))) return ok_status();
  return system_error("cannot set net.ipv4.ip_local_reserved_ports", errno);
}

}  // namespace

Status reserve_ports(const ReservedPorts& ports) {
  const Descriptor cgroup(::open(kBindFilterCgroup, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!cgroup) return system_error(kBindFilterCgroup, errno);
  for (const bpf_attach_type hook : {BPF_CGROUP_INET4_BIND, BPF_CGROUP_INET6_BIND}) {
    if (Status replaced = replace_bind_filter(cgroup, hook, ports); !replaced) return replaced;
  }
  return exclude_from_automatic_ports(ports);
}

}  // namespace clusterd
