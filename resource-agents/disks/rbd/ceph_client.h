// CephClient: the calls of clusterd-rbd to librados and librbd. Every call may block. Except for
// their cloning and their removal, images are opened read-only, so this client never takes a lock
// and never appears among their watchers.
#pragma once

#include <rados/librados.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::rbd {

// An empty member selects Ceph's default, as it does in QEMU.
struct Credentials {
  std::string user;
  std::string monitors;
  std::string config_file;
  std::string key;
};

enum class Access { opened, missing, denied };

struct OpenResult {
  Access access = Access::opened;
  std::int64_t data_pool = -1;  // the id of the pool that holds the blocks of an opened image
};

// The sizes are in bytes of data, without its replicas, and respect the quota of the pool.
struct PoolSpace {
  std::string name;
  std::uint64_t size = 0;
  std::uint64_t free = 0;
};

struct ImageFacts {
  std::uint64_t size = 0;  // bytes
  std::string clone{};     // POOL/[NAMESPACE/]NAME of one of its clones; empty if it has none
};

// Opens the pool and the namespace of POOL/[NAMESPACE/]NAME. Returns 0 or a negative error number.
[[nodiscard]] int open_pool_of(rados_t cluster, const std::string& spec, rados_ioctx_t& pool);

class CephClient {
 public:
  CephClient() = default;
  ~CephClient();
  CephClient(const CephClient&) = delete;
  CephClient& operator=(const CephClient&) = delete;

  // Must succeed before any other call.
  [[nodiscard]] Status connect(const Credentials& credentials);
  // Returns whether connect() has failed because the monitors rejected the user or the key.
  [[nodiscard]] bool was_rejected() const;
  // Returns the negative error number if the login of connect() has failed, and otherwise 0.
  [[nodiscard]] int connect_result() const { return connect_result_; }
  [[nodiscard]] rados_t cluster() const { return cluster_; }
  // Opens and closes an image, or its snapshot. Fails if Ceph gives no definite answer.
  [[nodiscard]] Result<OpenResult> try_open(const std::string& image);
  // Returns the id of the Ceph cluster.
  [[nodiscard]] Result<std::string> fsid();
  // Returns the use record (V19) of an image, which may be missing, or an empty string if it has
  // none. The record is an object beside the image, whose own metadata would need its lock.
  [[nodiscard]] Result<std::string> read_record(const std::string& image);
  // Replaces the record, unless the stored one is later.
  [[nodiscard]] Status write_record(const std::string& image, const std::string& text);
  // Returns the space of each pool, by its id. Pools are missing until a Ceph manager has reported
  // them. Fails if the monitors deny the query, take over a second, or send an invalid reply.
  [[nodiscard]] Result<std::map<std::int64_t, PoolSpace>> pool_space();
  // Returns whether the monitors permit this user to blocklist a client. Changes nothing.
  [[nodiscard]] Result<bool> may_blocklist();
  // Returns the clients that have the image open for writing and that Ceph sees at the IP address
  // of this client. Returns nullopt if the image does not use the exclusive lock.
  [[nodiscard]] Result<std::optional<std::set<std::string>>> local_clients(
      const std::string& image);
  // Blocklists `client` and then removes its lock. Returns false, without effect, if it does not
  // have the lock. Fails without effect if it responds, or if it names more than one instance.
  [[nodiscard]] Result<bool> release_lock(const std::string& image, const std::string& client);
  // Returns the space of one pool, which is zero if Ceph does not report it. Fails if the pool is
  // missing, or if this user may not list its images.
  [[nodiscard]] Result<PoolSpace> space_of(const std::string& pool);
  // Returns the names of the images of a pool. Fails as space_of() does.
  [[nodiscard]] Result<std::set<std::string>> list(const std::string& pool);
  // Returns the facts of each image of the pool that is among `names` or ends with `suffix`.
  [[nodiscard]] Result<std::map<std::string, ImageFacts>> describe(
      const std::string& pool, const std::string& suffix, const std::set<std::string>& names);
  // Fails if an image with the new name exists.
  [[nodiscard]] Status rename(const std::string& pool, const std::string& from,
                              const std::string& to);
  // Creates an image of `size` bytes that shares the blocks of a snapshot. Deleting the snapshot
  // then only hides it. Fails if the new image exists.
  [[nodiscard]] Status clone(const std::string& pool, const std::string& image,
                             const std::string& snapshot, const std::string& new_pool,
                             const std::string& new_image, std::uint64_t size);
  // Removes the image with the snapshots of `vm snapshot`. Returns true if it is gone, and false if
  // a client has it open. Fails if it has other snapshots, or clones.
  [[nodiscard]] Result<bool> remove(const std::string& pool, const std::string& image);

 private:
  rados_t cluster_ = nullptr;
  int connect_result_ = 0;
};

}  // namespace clusterd::rbd
