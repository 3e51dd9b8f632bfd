#include "resource-agents/disks/rbd/ceph_client.h"

#include <rbd/librbd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdint>
#include <cstring>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <string_view>
#include <utility>
#include <vector>

namespace clusterd::rbd {
namespace {

constexpr const char* kLockName = "rbd_lock";
constexpr std::uint64_t kResponseTimeoutMs = 1000;  // an OSD counts whole seconds
constexpr std::size_t kMaxWatchers = 256;
constexpr std::size_t kMaxSnapshots = 4096;
using Buffer = std::array<char, 4096>;

Error failure(const std::string& doing, std::int64_t result) {
  return Error{"cannot " + doing + ": " + std::strerror(static_cast<int>(-result))};
}

bool is_denial(int result) {
  return result == -EACCES || result == -EPERM;
}

// Returns IP:PORT/NONCE without the protocol version, which only some calls of librados prefix.
std::string plain_address(std::string_view address) {
  for (const std::string_view prefix : {"v1:", "v2:", "any:"}) {
    if (address.starts_with(prefix)) address.remove_prefix(prefix.size());
  }
  return std::string(address);
}

std::string ip_of(const std::string& address) {
  return address.substr(0, address.rfind(':'));
}

// Without a nonce, or with the nonce 0, Ceph would blocklist every client at the IP address.
bool is_one_instance(std::string_view client) {
  const std::size_t slash = client.rfind('/');
  if (slash == client.npos) return false;
  const std::string_view nonce = client.substr(slash + 1);
  return nonce.find_first_not_of("0123456789") == nonce.npos &&
         nonce.find_first_not_of('0') != nonce.npos;
}

struct Lock {
  std::string owner;  // client.ID
  std::string cookie;
  std::string address;
};

using Pool = std::unique_ptr<void, void (*)(rados_ioctx_t)>;

Result<Pool> open_pool(rados_t cluster, const std::string& name) {
  rados_ioctx_t pool = nullptr;
  const int result = rados_ioctx_create(cluster, name.c_str(), &pool);
  if (result < 0) return failure("open the pool " + name, result);
  return Pool(pool, rados_ioctx_destroy);
}

std::string record_object(const std::string& image) {
  return "clusterd_record." + image.substr(image.rfind('/') + 1);
}

Result<Pool> open_pool_with(rados_t cluster, const std::string& image) {
  rados_ioctx_t pool = nullptr;
  const int result = open_pool_of(cluster, image, pool);
  if (result < 0) return failure("open the pool of " + image, result);
  return Pool(pool, rados_ioctx_destroy);
}

// A new image must not inherit the use record of an earlier one with its name.
Status remove_record(const Pool& pool, const std::string& image) {
  const int result = rados_remove(pool.get(), record_object(image).c_str());
  return result < 0 && result != -ENOENT ? failure("remove the record of " + image, result)
                                         : ok_status();
}

class Image {
 public:
  Image() = default;
  ~Image() {
    if (image_ != nullptr) rbd_close(image_);
    if (pool_ != nullptr) rados_ioctx_destroy(pool_);
  }
  Image(const Image&) = delete;
  Image& operator=(const Image&) = delete;

  Status open(rados_t cluster, const std::string& spec) {
    const std::size_t last = spec.rfind('/');
    if (last == spec.npos) return Error{"the image name " + spec + " has no pool"};
    open_result_ = open_pool_of(cluster, spec, pool_);
    if (open_result_ < 0) return failure("open the pool of " + spec, open_result_);
    const std::string name = spec.substr(last + 1);
    const std::size_t at = name.find('@');
    const char* const snapshot = at == name.npos ? nullptr : name.c_str() + at + 1;
    open_result_ = rbd_open_read_only(pool_, name.substr(0, at).c_str(), &image_, snapshot);
    if (open_result_ < 0) return failure("open " + spec, open_result_);
    std::uint64_t features = 0;
    int result = rbd_get_features(image_, &features);
    if (result < 0) return failure("read the features of " + spec, result);
    if ((features & RBD_FEATURE_EXCLUSIVE_LOCK) == 0) return ok_status();
    Buffer id{};
    result = rbd_get_id(image_, id.data(), id.size());
    if (result < 0) return failure("read the id of " + spec, result);
    header_ = std::string("rbd_header.") + id.data();
    return ok_status();
  }

  // Returns the negative error number if the pool or the image could not be opened.
  [[nodiscard]] int open_result() const { return open_result_; }
  [[nodiscard]] std::int64_t data_pool() { return rbd_get_data_pool_id(image_); }
  [[nodiscard]] bool uses_lock() const { return !header_.empty(); }

  // The clones include those of deleted snapshots, and those in the trash.
  Result<ImageFacts> facts() {
    ImageFacts found;
    int result = rbd_get_size(image_, &found.size);
    if (result < 0) return failure("read the size of an image", result);
    std::vector<rbd_linked_image_spec_t> clones(1);
    std::size_t count = clones.size();
    while ((result = rbd_list_children3(image_, clones.data(), &count)) == -ERANGE) {
      clones.resize(count);
    }
    if (result < 0) return failure("list the clones of an image", result);
    if (count != 0) {
      const std::string space = clones[0].pool_namespace;
      found.clone = clones[0].pool_name + (space.empty() ? "/" : "/" + space + "/");
      found.clone += clones[0].image_name;
    }
    rbd_linked_image_spec_list_cleanup(clones.data(), count);
    return found;
  }

  // Returns the address of each watcher, by its client id.
  Result<std::map<std::uint64_t, std::string>> watchers() {
    std::vector<rbd_image_watcher_t> list(kMaxWatchers);
    std::size_t count = list.size();
    const int result = rbd_watchers_list(image_, list.data(), &count);
    if (result < 0) return failure("list the watchers", result);
    std::map<std::uint64_t, std::string> found;
    for (std::size_t i = 0; i < count; ++i) {
      found[static_cast<std::uint64_t>(list[i].id)] = plain_address(list[i].addr);
    }
    rbd_watchers_list_cleanup(list.data(), count);
    return found;
  }

  // Returns the exclusive lock. Its members are empty if no client has it.
  Result<Lock> lock() {
    int exclusive = 0;
    std::array<Buffer, 4> text{};  // the tag, the owners, the cookies and the addresses
    std::array<std::size_t, 4> size{};
    size.fill(sizeof(Buffer));
    const ssize_t count = rados_list_lockers(pool_, header_.c_str(), kLockName, &exclusive,
                                             text[0].data(), &size[0], text[1].data(), &size[1],
                                             text[2].data(), &size[2], text[3].data(), &size[3]);
    if (count < 0) return failure("read the lock", count);
    if (count != 1 || exclusive == 0) return Lock{};
    return Lock{text[1].data(), text[2].data(), plain_address(text[3].data())};
  }

  // Returns the names of the clients that acknowledge a notification. An empty notification only
  // makes them read the image's header again.
  Result<std::set<std::string>> responding_clients() {
    char* reply = nullptr;
    std::size_t size = 0;
    int result = rados_notify2(pool_, header_.c_str(), "", 0, kResponseTimeoutMs, &reply, &size);
    notify_ack_t* acks = nullptr;
    notify_timeout_t* timeouts = nullptr;
    std::size_t count = 0;
    std::size_t missed = 0;
    if (result == 0 || result == -ETIMEDOUT) {
      result = rados_decode_notify_response(reply, size, &acks, &count, &timeouts, &missed);
    }
    rados_buffer_free(reply);
    if (result < 0) return failure("notify the watchers", result);
    std::set<std::string> names;
    for (std::size_t i = 0; i < count; ++i) {
      names.insert("client." + std::to_string(acks[i].notifier_id));
    }
    rados_free_notify_response(acks, count, timeouts);
    return names;
  }

  // Names the owner and its cookie, so a lock that another client has taken since is not affected.
  Status remove(const Lock& held) {
    const int result = rados_break_lock(pool_, header_.c_str(), kLockName, held.owner.c_str(),
                                        held.cookie.c_str());
    if (result < 0 && result != -ENOENT) return failure("remove the lock", result);
    return ok_status();
  }

 private:
  rados_ioctx_t pool_ = nullptr;
  rbd_image_t image_ = nullptr;
  int open_result_ = 0;
  std::string header_;  // the object that has the lock; empty if the image does not use it
};

using WritableImage = std::unique_ptr<void, int (*)(rbd_image_t)>;

Result<WritableImage> open_writable(const Pool& pool, const std::string& name) {
  rbd_image_t image = nullptr;
  const int result = rbd_open(pool.get(), name.c_str(), &image, nullptr);
  if (result < 0) return failure("open " + name, result);
  return WritableImage(image, rbd_close);
}

// The prefix is that of DiskSnapshot::tag().
Status remove_vm_snapshots(const Pool& pool, const std::string& name) {
  const auto image = open_writable(pool, name);
  if (!image) return image.error();
  std::vector<rbd_snap_info_t> list(kMaxSnapshots);
  int count = static_cast<int>(list.size());
  count = rbd_snap_list(image.value().get(), list.data(), &count);
  if (count < 0) return failure("list the snapshots of " + name, count);
  int result = 0;
  for (int i = 0; i < count && result == 0; ++i) {
    if (!std::string_view(list[i].name).starts_with("clusterd.vm.")) continue;
    result = rbd_snap_remove(image.value().get(), list[i].name);
  }
  rbd_snap_list_end(list.data());
  return result < 0 ? failure("remove a snapshot of " + name, result) : ok_status();
}

}  // namespace

int open_pool_of(rados_t cluster, const std::string& spec, rados_ioctx_t& pool) {
  const std::size_t first = spec.find('/');
  const std::size_t last = spec.rfind('/');
  const int result = rados_ioctx_create(cluster, spec.substr(0, first).c_str(), &pool);
  if (result >= 0 && last != first) {
    rados_ioctx_set_namespace(pool, spec.substr(first + 1, last - first - 1).c_str());
  }
  return result;
}

bool CephClient::was_rejected() const {
  return is_denial(connect_result_);
}

CephClient::~CephClient() {
  if (cluster_ != nullptr) rados_shutdown(cluster_);
}

Status CephClient::connect(const Credentials& credentials) {
  const auto or_default = [](const std::string& text) {
    return text.empty() ? nullptr : text.c_str();
  };
  int result = rados_create(&cluster_, or_default(credentials.user));
  if (result < 0) return failure("create a Ceph client", result);
  result = rados_conf_read_file(cluster_, or_default(credentials.config_file));
  if (result < 0 && !credentials.config_file.empty()) {
    return failure("read " + credentials.config_file, result);
  }
  // The configuration may name a socket and a log that are meant for QEMU.
  std::map<std::string, std::string> options{
      {"admin_socket", ""}, {"log_file", ""}, {"client_mount_timeout", "10"}};
  if (!credentials.monitors.empty()) options["mon_host"] = credentials.monitors;
  if (!credentials.key.empty()) options["key"] = credentials.key;
  for (const auto& [name, value] : options) {
    result = rados_conf_set(cluster_, name.c_str(), value.c_str());
    if (result < 0) return failure("set the Ceph option " + name, result);
  }
  result = rados_connect(cluster_);
  connect_result_ = result;
  if (result < 0) return failure("connect to Ceph", result);
  return ok_status();
}

Result<OpenResult> CephClient::try_open(const std::string& image) {
  Image opened;
  const Status status = opened.open(cluster_, image);
  if (status) return OpenResult{Access::opened, opened.data_pool()};
  if (opened.open_result() == -ENOENT) return OpenResult{Access::missing};
  if (is_denial(opened.open_result())) return OpenResult{Access::denied};
  return status.error();
}

Result<std::string> CephClient::fsid() {
  Buffer id{};
  const int result = rados_cluster_fsid(cluster_, id.data(), id.size());
  if (result < 0) return failure("read the id of the cluster", result);
  return std::string(id.data());
}

Result<std::string> CephClient::read_record(const std::string& image) {
  const auto pool = open_pool_with(cluster_, image);
  if (!pool) return pool.error();
  Buffer text{};
  const int size =
      rados_read(pool.value().get(), record_object(image).c_str(), text.data(), text.size(), 0);
  if (size < 0 && size != -ENOENT) return failure("read the record of " + image, size);
  const std::string_view stored(text.data(), static_cast<std::size_t>(std::max(size, 0)));
  return std::string(stored.substr(0, stored.find('\n')));
}

Status CephClient::write_record(const std::string& image, const std::string& text) {
  const auto stored = read_record(image);
  const auto pool = stored ? open_pool_with(cluster_, image) : stored.error();
  if (!pool) return pool.error();
  // The first field names the format, and the second one is the time in a fixed width.
  const std::size_t time = text.find('\t') + 1;
  const std::size_t end = text.find('\t', time);
  if (stored.value().starts_with(text.substr(0, time)) &&
      stored.value().substr(0, end) > text.substr(0, end)) {
    return ok_status();
  }
  const int result =
      rados_write_full(pool.value().get(), record_object(image).c_str(), text.data(), text.size());
  return result < 0 ? failure("write the record of " + image, result) : ok_status();
}

Result<PoolSpace> CephClient::space_of(const std::string& name) {
  const auto pool = open_pool(cluster_, name);
  if (!pool) return pool.error();
  // This object lists the images. It is missing until the pool has had one.
  const int result = rados_stat(pool.value().get(), "rbd_directory", nullptr, nullptr);
  if (result < 0 && result != -ENOENT) return failure("read the pool " + name, result);
  const auto all = pool_space();
  const std::int64_t id = rados_ioctx_get_id(pool.value().get());
  return all && all.value().contains(id) ? all.value().at(id) : PoolSpace{name};
}

Result<std::set<std::string>> CephClient::list(const std::string& name) {
  const auto pool = open_pool(cluster_, name);
  if (!pool) return pool.error();
  std::size_t count = 100000;
  std::vector<rbd_image_spec_t> images(count);
  const int result = rbd_list2(pool.value().get(), images.data(), &count);
  if (result < 0) return failure("list the pool " + name, result);
  std::set<std::string> names;
  for (std::size_t i = 0; i < count; ++i) names.insert(images[i].name);
  rbd_image_spec_list_cleanup(images.data(), count);
  return names;
}

Result<std::map<std::string, ImageFacts>> CephClient::describe(const std::string& name,
                                                               const std::string& suffix,
                                                               const std::set<std::string>& names) {
  const auto pool = open_pool(cluster_, name);
  if (!pool) return pool.error();
  std::vector<rbd_image_spec_t> images(1);
  std::size_t count = images.size();
  int result = 0;
  while ((result = rbd_list2(pool.value().get(), images.data(), &count)) == -ERANGE) {
    images.resize(count);
  }
  if (result < 0) return failure("list the pool " + name, result);
  std::vector<std::string> wanted;
  for (std::size_t i = 0; i < count; ++i) {
    const std::string image = images[i].name;
    if (names.contains(image) || image.ends_with(suffix)) wanted.push_back(image);
  }
  rbd_image_spec_list_cleanup(images.data(), count);
  std::map<std::string, ImageFacts> found;
  for (const std::string& image : wanted) {
    Image opened;
    const Status status = opened.open(cluster_, name + "/" + image);
    if (opened.open_result() == -ENOENT) continue;
    const auto facts = status ? opened.facts() : status.error();
    if (!facts) return facts.error();
    found[image] = facts.value();
  }
  return found;
}

Status CephClient::rename(const std::string& name, const std::string& from, const std::string& to) {
  const auto pool = open_pool(cluster_, name);
  if (!pool) return pool.error();
  const int result = rbd_rename(pool.value().get(), from.c_str(), to.c_str());
  return result < 0 ? failure("rename " + from + " to " + to, result)
                    : remove_record(pool.value(), to);
}

// Format 2 needs no protected snapshot, and is understood since Ceph 13.
Status CephClient::clone(const std::string& pool, const std::string& image,
                         const std::string& snapshot, const std::string& new_pool,
                         const std::string& new_image, std::uint64_t size) {
  const auto from = open_pool(cluster_, pool);
  const auto to = from ? open_pool(cluster_, new_pool) : from.error();
  if (!to) return to.error();
  rbd_image_options_t options = nullptr;
  rbd_image_options_create(&options);
  int result = rbd_image_options_set_uint64(options, RBD_IMAGE_OPTION_CLONE_FORMAT, 2);
  if (result == 0) {
    result = rbd_clone3(from.value().get(), image.c_str(), snapshot.c_str(), to.value().get(),
                        new_image.c_str(), options);
  }
  rbd_image_options_destroy(options);
  if (result < 0) return failure("clone " + image, result);
  const auto created = open_writable(to.value(), new_image);
  if (!created) return created.error();
  result = rbd_resize2(
      created.value().get(), size, false, [](auto, auto, void*) { return 0; }, nullptr);
  return result < 0 ? failure("enlarge " + new_image, result) : ok_status();
}

Result<bool> CephClient::remove(const std::string& name, const std::string& image) {
  const auto pool = open_pool(cluster_, name);
  if (!pool) return pool.error();
  int result = rbd_remove(pool.value().get(), image.c_str());
  if (result == -ENOTEMPTY) {
    Image opened;
    if (const Status status = opened.open(cluster_, name + "/" + image); !status)
      return status.error();
    const auto watchers = opened.watchers();
    if (!watchers) return watchers.error();
    if (!watchers.value().empty()) return false;
    if (const Status gone = remove_vm_snapshots(pool.value(), image); !gone) return gone.error();
    result = rbd_remove(pool.value().get(), image.c_str());
  }
  if (result == -ENOTEMPTY) {
    return Error{"the image " + image + " has other snapshots, or clones that share its blocks. " +
                 "`rbd children --all` lists those, and `rbd flatten` detaches one"};
  }
  if (result < 0 && result != -ENOENT && result != -EBUSY)
    return failure("remove " + image, result);
  if (result == -EBUSY) return false;
  if (const Status gone = remove_record(pool.value(), image); !gone) return gone.error();
  return true;
}

// `max_avail` is what the pool can take until its first OSD is full.
Result<std::map<std::int64_t, PoolSpace>> CephClient::pool_space() {
  const char* command = R"({"prefix":"df","detail":"detail","format":"json"})";
  char* output = nullptr;
  std::size_t length = 0;
  // A slow reply must not delay the check of the images. 0 is Ceph's default, and means no limit.
  int result = rados_conf_set(cluster_, "rados_mon_op_timeout", "1");
  if (result < 0) return failure("limit the wait for the monitors", result);
  result = rados_mon_command(cluster_, &command, 1, "", 0, &output, &length, nullptr, nullptr);
  if (const int reset = rados_conf_set(cluster_, "rados_mon_op_timeout", "0"); reset < 0)
    result = reset;
  const std::string reply(output, output + length);
  rados_buffer_free(output);
  if (result < 0) return failure("read the space of the pools", result);
  std::map<std::int64_t, PoolSpace> pools;
  try {
    const auto report = nlohmann::json::parse(reply);
    for (const auto& pool : report.at("pools")) {
      const auto& stats = pool.at("stats");
      const auto stored = stats.at("stored").get<std::uint64_t>();
      const auto quota = stats.at("quota_bytes").get<std::uint64_t>();
      std::uint64_t size = stored + stats.at("max_avail").get<std::uint64_t>();
      if (quota != 0) size = std::min(size, quota);
      pools[pool.at("id").get<std::int64_t>()] = {pool.at("name").get<std::string>(), size,
                                                  size - std::min(size, stored)};
    }
  } catch (const nlohmann::json::exception& error) {
    return Error{std::string("cannot read the space of the pools: ") + error.what()};
  }
  return pools;
}

// A monitor checks the permission before it parses the address. This address has the form that
// `profile rbd` permits, but is invalid, so a permitted command fails with EINVAL.
Result<bool> CephClient::may_blocklist() {
  const char* command = R"({"prefix":"osd blocklist","blocklistop":"add","addr":"invalid/1"})";
  const int result =
      rados_mon_command(cluster_, &command, 1, "", 0, nullptr, nullptr, nullptr, nullptr);
  if (is_denial(result)) return false;
  if (result < 0 && result != -EINVAL) return failure("check the permission to blocklist", result);
  return true;
}

Result<std::optional<std::set<std::string>>> CephClient::local_clients(const std::string& image) {
  std::optional<std::set<std::string>> clients;
  Image opened;
  if (const Status status = opened.open(cluster_, image); !status) return status.error();
  if (!opened.uses_lock()) return clients;
  const auto watchers = opened.watchers();
  if (!watchers) return watchers.error();
  char* text = nullptr;
  const int result = rados_getaddrs(cluster_, &text);
  if (result < 0) return failure("read the address of this client", result);
  const std::string own = plain_address(text);
  rados_buffer_free(text);
  clients.emplace();
  for (const auto& [id, address] : watchers.value()) {
    if (ip_of(address) == ip_of(own)) clients->insert(address);
  }
  return clients;
}

Result<bool> CephClient::release_lock(const std::string& image, const std::string& client) {
  if (!is_one_instance(client)) return Error{client + " does not identify one client instance"};
  Image opened;
  if (const Status status = opened.open(cluster_, image); !status) return status.error();
  if (!opened.uses_lock()) return false;
  const auto lock = opened.lock();
  if (!lock) return lock.error();
  if (lock.value().address != client) return false;
  const auto responding = opened.responding_clients();
  if (!responding) return responding.error();
  if (responding.value().contains(lock.value().owner)) {
    return Error{"the client " + client + " is still running"};
  }
  // The blocklist comes first, so that no delayed write of the client follows one of the next
  // owner. The newest map makes the OSD apply the blocklist before it removes the lock.
  std::string address = client;
  int result = rados_blocklist_add(cluster_, address.data(), 0);
  if (result < 0) return failure("blocklist " + client, result);
  result = rados_wait_for_latest_osdmap(cluster_);
  if (result < 0) return failure("read the new OSD map", result);
  if (const Status removed = opened.remove(lock.value()); !removed) return removed.error();
  return true;
}

}  // namespace clusterd::rbd
