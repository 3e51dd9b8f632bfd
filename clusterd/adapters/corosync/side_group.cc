#include "clusterd/adapters/corosync/side_group.h"

#include <poll.h>

#include <array>
#include <cerrno>
#include <utility>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/trusted_connect.h"
#include "clusterd/os/file.h"

namespace clusterd::corosync {

Result<std::unique_ptr<SideGroup>> SideGroup::join(std::string_view name) {
  std::unique_ptr<SideGroup> group(new SideGroup);
  cpg_model_v1_data_t model{};
  model.model = CPG_MODEL_V1;
  model.cpg_deliver_fn = [](cpg_handle_t handle, const cpg_name*, std::uint32_t sender,
                            std::uint32_t, void* bytes, std::size_t size) {
    void* self = nullptr;
    if (cpg_context_get(handle, &self) != CS_OK) return;
    static_cast<SideGroup*>(self)->delivered_.push_back(
        {NodeId(sender), std::string(static_cast<const char*>(bytes), size)});
  };
  model.cpg_confchg_fn = [](cpg_handle_t handle, const cpg_name*, const cpg_address*, std::size_t,
                            const cpg_address*, std::size_t, const cpg_address*,
                            std::size_t joined) {
    void* self = nullptr;
    if (joined == 0 || cpg_context_get(handle, &self) != CS_OK) return;
    static_cast<SideGroup*>(self)->has_joined_ = true;
  };
  cpg_handle_t handle = 0;
  cs_error_t code = connect_if_trusted("cpg", [&] {
    return cpg_model_initialize(&handle, CPG_MODEL_V1, reinterpret_cast<cpg_model_data_t*>(&model),
                                group.get());
  });
  if (code != CS_OK) return corosync_error("libcpg: cannot connect", code);
  group->handle_ = handle;
  cpg_name joined{};
  joined.length = static_cast<std::uint32_t>(name.copy(joined.value, sizeof joined.value));
  code = cpg_fd_get(handle, &group->descriptor_);
  if (code == CS_OK) code = cpg_local_get(handle, &group->self_.value);
  if (code == CS_OK) code = cpg_join(handle, &joined);
  if (code != CS_OK) return corosync_error("libcpg: cannot join " + std::string(name), code);
  return {std::move(group)};
}

SideGroup::~SideGroup() {
  if (handle_ != 0) cpg_finalize(handle_);
}

Status SideGroup::send(std::string bytes) const {
  const iovec message{bytes.data(), bytes.size()};
  const cs_error_t code = cpg_mcast_joined(handle_, CPG_TYPE_AGREED, &message, 1);
  return code == CS_OK ? ok_status() : Status(corosync_error("libcpg: cannot send", code));
}

Result<std::vector<SideGroup::Delivery>> SideGroup::receive(Duration timeout, int wakeup) {
  std::array<pollfd, 2> waits{{{descriptor_, POLLIN, 0}, {wakeup, POLLIN, 0}}};
  if (::poll(waits.data(), waits.size(), static_cast<int>(timeout.count())) < 0 && errno != EINTR) {
    return system_error("cannot wait for Corosync", errno);
  }
  const bool has_ended = (waits[0].revents & (POLLHUP | POLLERR | POLLNVAL)) != 0;
  const cs_error_t code = has_ended ? CS_ERR_LIBRARY : cpg_dispatch(handle_, CS_DISPATCH_ALL);
  if (code != CS_OK) return corosync_error("libcpg: cannot receive", code);
  return std::exchange(delivered_, {});
}

}  // namespace clusterd::corosync
