#include "resource-agents/libvirt/files/block_options.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <utility>

#include "clusterd/os/memory_file.h"

namespace clusterd::libvirt {
namespace {

std::string disk_attribute(const pugi::xml_node& element, const char* attribute) {
  return element.attribute(attribute).value();
}

class ImageReader {
 public:
  ImageReader(const DiskLookups& lookups, std::map<std::string, std::string>& secrets)
      : lookups_(lookups), secrets_(secrets) {}

  // `element` is a <disk> or a <backingStore>.
  Result<nlohmann::json> layer(const pugi::xml_node& element, const std::string& format) {
    const auto storage = read_storage(element);
    if (!storage) return storage.error();
    nlohmann::json options = {{"driver", format}, {"file", storage.value()}};
    const pugi::xml_node source = element.child("source");
    if (source.child("slices") || source.child("dataStore")) {
      return Error{"slices and data stores are not supported"};
    }
    if (const pugi::xml_node encryption = child_of(element, "encryption")) {
      // A restore would replace such a header with one that the declaration cannot open.
      if (disk_attribute(encryption, "format") != "luks" ||
          disk_attribute(encryption, "engine") == "librbd") {
        return Error{"only encryption with format='luks' and engine='qemu' is supported"};
      }
      const auto id = add_secret(encryption.child("secret"), SecretUsage::volume);
      if (!id) return id.error();
      if (format == "raw") {
        options.update({{"driver", "luks"}, {"key-secret", id.value()}});
      } else {
        options["encrypt"] = {{"format", "luks"}, {"key-secret", id.value()}};
      }
    }
    // Without this element, the image's header names the backing file, as it does for libvirt.
    const pugi::xml_node backing = element.child("backingStore");
    if (backing.child("source")) {
      const auto below = layer(backing, backing.child("format").attribute("type").as_string("raw"));
      if (!below) return below.error();
      options["backing"] = below.value();
    } else if (backing && format == "qcow2") {
      options["backing"] = nullptr;
    }
    return options;
  }

 private:
  // libvirt accepts some elements both in <source> and beside it.
  static pugi::xml_node child_of(const pugi::xml_node& element, const char* name) {
    const pugi::xml_node inner = element.child("source").child(name);
    return inner ? inner : element.child(name);
  }

  Result<std::string> add_secret(const pugi::xml_node& secret, SecretUsage type) {
    const auto value =
        lookups_.secret(disk_attribute(secret, "uuid"), type, disk_attribute(secret, "usage"));
    if (!value) return value.error();
    const std::string id = fmt::format("secret{}", secrets_.size());
    secrets_[id] = value.value();
    return id;
  }

  Result<nlohmann::json> read_storage(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string type = element.attribute("type").as_string("file");
    if (type == "network") return read_network(element);
    const Result<std::string> path =
        type == "volume"
            ? lookups_.volume_path(disk_attribute(source, "pool"), disk_attribute(source, "volume"))
            : Result<std::string>(disk_attribute(source, type == "block" ? "dev" : "file"));
    if (!path) return path.error();
    if (!path.value().starts_with('/')) return Error{"this kind of " + type + " is not supported"};
    struct stat status {};
    const bool exists = ::stat(path.value().c_str(), &status) == 0;
    // This host's cache of a shared block device lacks what other hosts have written.
    if (exists ? S_ISBLK(status.st_mode) : type == "block") {
      return nlohmann::json{
          {"driver", "host_device"}, {"filename", path.value()}, {"cache", {{"direct", true}}}};
    }
    return nlohmann::json{{"driver", "file"}, {"filename", path.value()}};
  }

  Result<nlohmann::json> read_network(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string protocol = disk_attribute(source, "protocol");
    if (protocol == "rbd") return read_rbd(element);
    if (protocol != "nbd" || disk_attribute(source, "tls") == "yes") {
      return Error{"this use of the protocol " + protocol + " is not supported"};
    }
    const pugi::xml_node host = source.child("host");
    const nlohmann::json server =
        host.attribute("socket")
            ? nlohmann::json{{"type", "unix"}, {"path", disk_attribute(host, "socket")}}
            : nlohmann::json{{"type", "inet"},
                             {"host", disk_attribute(host, "name")},
                             {"port", host.attribute("port").as_string("10809")}};
    return nlohmann::json{
        {"driver", "nbd"}, {"server", server}, {"export", disk_attribute(source, "name")}};
  }

  Result<nlohmann::json> read_rbd(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string name = disk_attribute(source, "name");  // POOL/[NAMESPACE/]IMAGE
    const std::size_t first = name.find('/');
    const std::size_t last = name.rfind('/');
    if (first == std::string::npos) return Error{"the RBD image " + name + " has no pool"};
    nlohmann::json options = {
        {"driver", "rbd"}, {"pool", name.substr(0, first)}, {"image", name.substr(last + 1)}};
    if (last != first) options["namespace"] = name.substr(first + 1, last - first - 1);
    for (const pugi::xml_node& host : source.children("host")) {
      options["server"].push_back({{"host", disk_attribute(host, "name")},
                                   {"port", host.attribute("port").as_string("0")}});
    }
    if (const auto config = source.child("config"))
      options["conf"] = disk_attribute(config, "file");
    if (const auto snap = source.child("snapshot"))
      options["snapshot"] = disk_attribute(snap, "name");
    if (const pugi::xml_node auth = child_of(element, "auth")) {
      const auto id = add_secret(auth.child("secret"), SecretUsage::ceph);
      if (!id) return id.error();
      options.update({{"user", disk_attribute(auth, "username")}, {"key-secret", id.value()}});
    }
    return options;
  }

  const DiskLookups& lookups_;
  std::map<std::string, std::string>& secrets_;
};

}  // namespace

Result<nlohmann::json> read_block_options(const pugi::xml_node& disk, const DiskLookups& lookups,
                                          std::map<std::string, std::string>& secrets) {
  return ImageReader(lookups, secrets)
      .layer(disk, disk.child("driver").attribute("type").as_string("raw"));
}

Result<std::vector<Descriptor>> pass_secrets(const std::map<std::string, std::string>& secrets,
                                             std::vector<std::string>& command) {
  std::vector<Descriptor> files;
  for (const auto& [id, value] : secrets) {
    command.push_back(fmt::format("--object=secret,id={},format=base64,file=/proc/self/fd/{}", id,
                                  3 + files.size()));
    if (!files.emplace_back(file_in_memory(value)))
      return Error{"cannot pass a secret to " + command.front()};
  }
  return Result<std::vector<Descriptor>>(std::move(files));
}

}  // namespace clusterd::libvirt
