// clusterd-rbd: identifies the Ceph client of a QEMU, and removes its lock after that QEMU has
// ended (protocol rule R34). It also checks that a node can open an image (R33), and serves the
// jobs on volumes (V13) and the heartbeats (R38). It is a separate program so that no daemon needs
// Ceph's libraries, and so that a call to a Ceph cluster that does not respond can be killed.
#include <iostream>
#include <iterator>
#include <nlohmann/json.hpp>
#include <sstream>
#include <string>
#include <vector>

#include "clusterd/base/version.h"
#include "resource-agents/disks/rbd/ceph_client.h"
#include "resource-agents/disks/rbd/heartbeat_object.h"

namespace {

using namespace clusterd;

constexpr const char* kUsage = R"(Usage: clusterd-rbd inspect USER MONITORS CONFIG IMAGE...
       clusterd-rbd open USER MONITORS CONFIG IMAGE...
       clusterd-rbd record USER MONITORS CONFIG IMAGE TEXT [IMAGE TEXT]...
       clusterd-rbd release USER MONITORS CONFIG IMAGE CLIENT
       clusterd-rbd space USER MONITORS CONFIG POOL
       clusterd-rbd list USER MONITORS CONFIG POOL
       clusterd-rbd describe USER MONITORS CONFIG POOL SUFFIX [NAME...]
       clusterd-rbd rename USER MONITORS CONFIG POOL NAME NEW-NAME
       clusterd-rbd clone USER MONITORS CONFIG POOL NAME SNAPSHOT NEW-POOL NEW-NAME BYTES
       clusterd-rbd remove USER MONITORS CONFIG POOL NAME
       clusterd-rbd heartbeat USER MONITORS CONFIG POOL/[NAMESPACE/]OBJECT

Reads the key of the Ceph user from the standard input. An empty key, USER, MONITORS or CONFIG
selects Ceph's default. IMAGE is POOL/[NAMESPACE/]NAME[@SNAPSHOT], and CLIENT is
ADDRESS:PORT/NONCE.

inspect  Prints "permitted" or "denied", for the permission to blocklist. Then prints one line for
         each image: "clients" followed by its clients at the address of this host, "unlocked" if
         it does not use the exclusive lock, or "error" and a message. Changes nothing.
open     Prints "rejected" if Ceph rejects the user or the key. Otherwise opens each image
         read-only, and prints one line for it: "opened", "missing", "denied", or "error" and a
         message. "opened" is followed by the size, the free bytes and the name of the pool, if
         Ceph reports them. If the use record is readable, a tab, the id of the Ceph cluster, a tab
         and the record follow. Changes nothing.
record   Stores each text as the use record of its image, unless that has a later one, and prints
         "recorded".
release  If CLIENT has the lock of the image and does not respond, blocklists CLIENT, removes its
         lock and prints "released". Prints "absent" if CLIENT does not have the lock.
space    Prints the size and the free bytes of the pool, or zeros if Ceph does not report them.
list     Prints one line: each image of the pool followed by a slash, and then "listed".
describe Prints a JSON object with the "size" and one "clone" of each image that has one of the
         names or the suffix. Changes nothing.
rename   Renames an image, and prints "renamed". Fails if the new name is taken.
clone    Creates an image that shares the blocks of the snapshot, and prints "cloned".
remove   Deletes an image with the snapshots of its VM, and prints "removed" even if it was missing.
         Prints "busy" instead if a client has it open.
heartbeat
         Serves requests on the socket with the descriptor 3: the line "read OFFSET SIZE", or the
         line "write OFFSET SIZE" and the bytes. Replies with the line "ok" and the bytes that it
         has read. After a failure, it replies "lost" or "unusable" and a message, and exits.
         A request stays within one MiB. The MiB number N after the first is the object OBJECT.N.
)";

Status inspect(rbd::CephClient& ceph, const std::vector<std::string>& images) {
  const auto permitted = ceph.may_blocklist();
  if (!permitted) return permitted.error();
  std::cout << (permitted.value() ? "permitted" : "denied") << std::endl;
  for (const std::string& image : images) {
    const auto clients = ceph.local_clients(image);
    if (!clients) {
      std::cout << "error " << clients.error().message;
    } else if (!clients.value()) {
      std::cout << "unlocked";
    } else {
      std::cout << "clients";
      for (const std::string& client : *clients.value()) std::cout << ' ' << client;
    }
    std::cout << std::endl;
  }
  return ok_status();
}

const char* word_for(rbd::Access access) {
  if (access == rbd::Access::opened) return "opened";
  return access == rbd::Access::missing ? "missing" : "denied";
}

// A user who may not read the space of the pools can still open its images.
Status open_images(rbd::CephClient& ceph, const std::vector<std::string>& images) {
  const auto pools = ceph.pool_space();
  if (!pools) std::cerr << pools.error().message << std::endl;
  const auto fsid = ceph.fsid();
  if (!fsid) return fsid.error();
  for (const std::string& image : images) {
    const auto opened = ceph.try_open(image);
    if (!opened) {
      std::cout << "error " << opened.error().message << std::endl;
      continue;
    }
    std::cout << word_for(opened.value().access);
    if (pools && pools.value().contains(opened.value().data_pool)) {
      const rbd::PoolSpace& pool = pools.value().at(opened.value().data_pool);
      std::cout << ' ' << pool.size << ' ' << pool.free << ' ' << pool.name;
    }
    // The engine treats a record that cannot be read as unknown.
    if (const auto record = ceph.read_record(image)) {
      std::cout << '\t' << fsid.value() << '\t' << record.value();
    }
    std::cout << std::endl;
  }
  return ok_status();
}

Status write_records(rbd::CephClient& ceph, const std::vector<std::string>& given) {
  Status first = ok_status();
  for (std::size_t i = 0; i + 1 < given.size(); i += 2) {
    const Status written = ceph.write_record(given[i], given[i + 1]);
    if (first) first = written;
  }
  if (first) std::cout << "recorded" << std::endl;
  return first;
}

Status release(rbd::CephClient& ceph, const std::string& image, const std::string& client) {
  const auto released = ceph.release_lock(image, client);
  if (!released) return released.error();
  std::cout << (released.value() ? "released" : "absent") << std::endl;
  return ok_status();
}

Status print_space(rbd::CephClient& ceph, const std::string& pool) {
  const auto space = ceph.space_of(pool);
  if (!space) return space.error();
  std::cout << space.value().size << ' ' << space.value().free << std::endl;
  return ok_status();
}

Status print_images(rbd::CephClient& ceph, const std::string& pool) {
  const auto images = ceph.list(pool);
  if (!images) return images.error();
  for (const std::string& image : images.value()) std::cout << image << '/';
  std::cout << "listed" << std::endl;
  return ok_status();
}

Status describe_images(rbd::CephClient& ceph, const std::vector<std::string>& given) {
  const auto images = ceph.describe(given[0], given[1], {given.begin() + 2, given.end()});
  if (!images) return images.error();
  nlohmann::json reply = nlohmann::json::object();
  for (const auto& [name, image] : images.value()) {
    reply[name] = {{"size", image.size}, {"clone", image.clone}};
  }
  std::cout << reply.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace) << std::endl;
  return ok_status();
}

Status remove_image(rbd::CephClient& ceph, const std::string& pool, const std::string& image) {
  const auto removed = ceph.remove(pool, image);
  if (!removed) return removed.error();
  std::cout << (removed.value() ? "removed" : "busy") << std::endl;
  return ok_status();
}

Status clone_image(rbd::CephClient& ceph, const std::vector<std::string>& given) {
  std::uint64_t size = 0;
  if (!(std::istringstream(given[5]) >> size)) return Error{given[5] + " is not a number"};
  const Status cloned = ceph.clone(given[0], given[1], given[2], given[3], given[4], size);
  if (cloned) std::cout << "cloned" << std::endl;
  return cloned;
}

bool is_valid_call(const std::string& action, std::size_t arguments) {
  if (action == "inspect" || action == "open") return arguments >= 1;
  if (action == "release" || action == "remove") return arguments == 2;
  if (action == "record") return arguments >= 2 && arguments % 2 == 0;
  if (action == "describe") return arguments >= 2;
  if (action == "clone") return arguments == 6;
  if (action == "heartbeat" || action == "list") return arguments == 1;
  return (action == "space" && arguments == 1) || (action == "rename" && arguments == 3);
}

Status run(rbd::CephClient& ceph, const std::string& action,
           const std::vector<std::string>& given) {
  if (action == "inspect") return inspect(ceph, given);
  if (action == "open") return open_images(ceph, given);
  if (action == "record") return write_records(ceph, given);
  if (action == "release") return release(ceph, given[0], given[1]);
  if (action == "space") return print_space(ceph, given[0]);
  if (action == "list") return print_images(ceph, given[0]);
  if (action == "remove") return remove_image(ceph, given[0], given[1]);
  if (action == "describe") return describe_images(ceph, given);
  if (action == "clone") return clone_image(ceph, given);
  const Status renamed = ceph.rename(given[0], given[1], given[2]);
  if (renamed) std::cout << "renamed" << std::endl;
  return renamed;
}

}  // namespace

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-rbd", argc, argv)) return 0;
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.size() < 4 || !is_valid_call(words[0], words.size() - 4)) {
    const bool asked = words == std::vector<std::string>{"--help"};
    (asked ? std::cout : std::cerr) << kUsage;
    return asked ? 0 : 2;
  }
  const std::string key(std::istreambuf_iterator<char>(std::cin), {});
  const rbd::Credentials credentials{words[1], words[2], words[3], key};
  if (words[0] == "heartbeat") return rbd::serve_heartbeats(credentials, words[4], 3) ? 0 : 1;
  rbd::CephClient ceph;
  Status done = ceph.connect(credentials);
  if (words[0] == "open" && ceph.was_rejected()) {
    std::cout << "rejected" << std::endl;
    return 0;
  }
  if (done) done = run(ceph, words[0], {words.begin() + 4, words.end()});
  if (done) return 0;
  std::cout << "error " << done.error().message << std::endl;
  return 1;
}
