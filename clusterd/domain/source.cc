#include "clusterd/domain/source.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/base/uuid.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/limits.h"

namespace clusterd::domain {
namespace {

std::string normal_path(std::string_view path) {
  std::string normal = std::filesystem::path(path).lexically_normal().string();
  if (normal.size() > 1 && normal.ends_with('/')) normal.pop_back();
  return normal;
}

std::optional<std::string> after_prefix(const std::string& text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return std::nullopt;
  return text.substr(prefix.size());
}

// `name` is IQN or IQN/LUN. Letter case is not significant in an IQN (RFC 3722).
std::string iscsi_identity(const std::string& name) {
  const std::size_t slash = name.find('/');
  const std::string lun = slash == std::string::npos ? "" : name.substr(slash + 1);
  const auto number = lun.empty() ? 0 : parse_whole(lun);
  return "iscsi:" + lower_ascii(name.substr(0, slash)) + "/" +
         (number ? std::to_string(*number) : lun);
}

// A SCSI identifier of the type NAA is "3" and the World Wide Name.
std::optional<std::string> wwid_identity(const std::string& wwid) {
  const bool is_naa = (wwid.size() == 17 || wwid.size() == 33) && wwid.starts_with('3') &&
                      wwid.find_first_not_of("0123456789abcdef") == std::string::npos;
  if (!is_naa) return std::nullopt;
  return "/dev/disk/by-id/wwn-0x" + wwid.substr(1);
}

// LVM joins the names of the group and the volume with a dash, and doubles the dashes in them.
std::string mapper_identity(const std::string& name) {
  if (const auto multipath = wwid_identity(name)) return *multipath;
  std::string path;
  for (std::size_t i = 0; i < name.size(); ++i) {
    const bool is_escape = name.compare(i, 2, "--") == 0;
    path += name[i] == '-' && !is_escape ? '/' : name[i];
    if (is_escape) ++i;
  }
  const bool is_volume =
      std::count(path.begin(), path.end(), '/') == 1 && path.front() != '/' && path.back() != '/';
  return is_volume ? "/dev/" + path : "/dev/mapper/" + name;
}

std::string host_name(const pugi::xml_node& host) {
  std::string name = lower_ascii(attribute_of(host, "name"));
  if (name.starts_with('[') && name.ends_with(']')) name = name.substr(1, name.size() - 2);
  if (name.ends_with('.')) name.pop_back();
  if (const auto address = IpAddress::parse(name)) name = address->str();
  return name.find(':') == std::string::npos ? name : "[" + name + "]";
}

bool is_default_port(const std::string& protocol, std::uint64_t port) {
  if (protocol == "tftp" && port == 69) return true;  // UDP
  return port == 0 || std::ranges::count(default_ports(protocol), std::to_string(port)) != 0;
}

std::vector<std::string> servers_in(const pugi::xml_node& source, bool with_default_ports) {
  const std::string protocol = attribute_of(source, "protocol");
  std::vector<std::string> servers;
  for (const auto& host : source.children("host")) {
    const auto port = parse_whole(attribute_of(host, "port"));
    const bool has_port = port && (with_default_ports || !is_default_port(protocol, *port));
    servers.push_back(host.attribute("socket")
                          ? normal_path(attribute_of(host, "socket"))
                          : host_name(host) + (has_port ? ":" + std::to_string(*port) : ""));
  }
  return servers;
}

std::string network_identity(const pugi::xml_node& source) {
  const std::string protocol = attribute_of(source, "protocol");
  std::string name = attribute_of(source, "name");
  if (protocol == "iscsi") return iscsi_identity(name);
  const auto listed = servers_in(source, false);
  std::set<std::string> servers(listed.begin(), listed.end());
  if (protocol == "rbd") name = name.substr(0, name.find(':'));  // QEMU's options may follow
  if (protocol != "nbd") name = normal_path("/" + name).substr(1);
  if (protocol == "rbd") {
    if (name.find('/') == std::string::npos) name = "rbd/" + name;
    const std::string file = normal_path(attribute_of(source.child("config"), "file"));
    if (servers.empty() && !file.empty() && file != "/etc/ceph/ceph.conf") servers.insert(file);
  }
  // The query can hold a token, and clients get the identity (model/config/query_digests.h).
  if (source.attribute("query")) {
    name += "?" + std::to_string(digest_of(attribute_of(source, "query")).value);
  }
  if (const auto snapshot = source.child("snapshot")) name += "@" + attribute_of(snapshot, "name");
  if (!servers.empty()) name += std::string(kServersMark) + joined(servers, ",");
  return protocol + ":" + name;
}

// libvirt accepts <auth> and <encryption> both inside and beside <source>.
pugi::xml_node inside_or_beside(const pugi::xml_node& source, const char* name) {
  return source.child(name) ? source.child(name) : source.parent().child(name);
}

std::string secret_uuid(const pugi::xml_node& secret) {
  const auto uuid = Uuid::parse(attribute_of(secret, "uuid"));
  return uuid ? uuid->str() : attribute_of(secret, "uuid");
}

Need secret_need(const pugi::xml_node& secret, const std::string& usage_type) {
  if (secret.attribute("uuid")) return {NeedKind::secret, secret_uuid(secret)};
  return {NeedKind::secret, attribute_of(secret, "usage"), {{need_detail::kUsage, usage_type}}};
}

Need network_need(const pugi::xml_node& source) {
  using namespace need_detail;
  const auto auth = inside_or_beside(source, "auth");
  Need need{NeedKind::network_disk,
            sanitize_text(network_identity(source), limits::kDetail),
            {{kProtocol, attribute_of(source, "protocol")},
             {kImage, attribute_of(source, "name")},
             {kSnapshot, attribute_of(source.child("snapshot"), "name")},
             {kHosts, sanitize_text(joined(servers_in(source, true), ","), limits::kDetail)},
             {kUser, attribute_of(auth, "username")},
             {kSecretUuid, secret_uuid(auth.child("secret"))},
             {kSecretUsage, attribute_of(auth.child("secret"), "usage")},
             {kConfigFile, attribute_of(source.child("config"), "file")}}};
  std::erase_if(need.details, [](const auto& detail) { return detail.second.empty(); });
  return need;
}

}  // namespace

std::string path_identity(std::string_view spelled) {
  const std::string path = normal_path(spelled);
  for (const char* prefix : {"/dev/mapper/", "/dev/disk/by-id/dm-name-"}) {
    if (const auto name = after_prefix(path, prefix)) return mapper_identity(*name);
  }
  for (const char* prefix : {"/dev/disk/by-id/scsi-", "/dev/disk/by-id/dm-uuid-mpath-"}) {
    if (const auto wwid = after_prefix(path, prefix)) return wwid_identity(*wwid).value_or(path);
  }
  if (const auto image = after_prefix(path, "/dev/rbd/")) return "rbd:" + *image;
  // udev names a LUN ip-PORTAL-iscsi-IQN-lun-NUMBER.
  const std::size_t target = path.find("-iscsi-");
  const std::size_t lun = path.rfind("-lun-");
  if (path.starts_with("/dev/disk/by-path/ip-") && lun != std::string::npos && target < lun) {
    const std::string iqn = path.substr(0, lun).substr(std::min(target + 7, lun));
    return iscsi_identity(iqn + "/" + path.substr(lun + 5));
  }
  return path;
}

void add_source(const pugi::xml_node& owner, std::string_view type, bool writable,
                DeviceFacts& device) {
  const auto source = owner.child("source");
  Need need;
  std::string identity;
  if (type == "network" && source.attribute("protocol")) {
    need = network_need(source);
    identity = need.name;
    writable = writable && !source.child("snapshot");
    if (writable) need.details[need_detail::kWritable] = "yes";
  } else if (type == "volume" && source.attribute("volume")) {
    need = {NeedKind::pool_volume,
            attribute_of(source, "pool") + "/" + attribute_of(source, "volume")};
    identity = "volume:" + need.name;
    if (writable) need.details[need_detail::kWritable] = "yes";
  } else {
    const bool is_block = type == "block";
    const NeedKind written = is_block ? NeedKind::writable_device : NeedKind::writable_file;
    need = {writable ? written : NeedKind::readable_path,
            attribute_of(source, is_block ? "dev" : "file")};
    if (need.name.empty()) return;
    identity = path_identity(need.name);
  }
  const auto format = owner.child("driver") ? owner.child("driver") : owner.child("format");
  if (need.kind != NeedKind::network_disk && attribute_of(format, "type") == "qcow2" &&
      !owner.child("backingStore")) {
    need.details[need_detail::kProbedFormat] = "qcow2";
  }
  if (const std::string image = attribute_of(format, "type");
      need.kind == NeedKind::writable_device && !image.empty() && image != "raw") {
    need.details[need_detail::kFormat] = image;
  }
  (writable ? device.writes : device.reads.emplace_back()) =
      sanitize_text(identity, limits::kDetail);
  device.needs.insert(std::move(need));
  if (const auto secret = inside_or_beside(source, "auth").child("secret")) {
    device.needs.insert(secret_need(secret, attribute_of(secret, "type")));
  }
  for (const auto& secret : encryption_of(owner).children("secret")) {
    Need key = secret_need(secret, "volume");
    key.details[need_detail::kDecrypts] = "yes";
    device.needs.insert(std::move(key));
  }
}

pugi::xml_node encryption_of(const pugi::xml_node& layer) {
  return inside_or_beside(layer.child("source"), "encryption");
}

pugi::xml_node encryption_in_chain(const pugi::xml_node& disk) {
  pugi::xml_node layer = disk;
  while (layer && !encryption_of(layer)) layer = layer.child("backingStore");
  return encryption_of(layer);
}

}  // namespace clusterd::domain
