#include "resource-agents/readiness/libvirt_checks.h"

#include <grp.h>
#include <libvirt/virterror.h>
#include <pwd.h>
#include <string.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <pugixml.hpp>
#include <thread>
#include <utility>

#include "resource-agents/libvirt/connection/pool_volumes.h"
#include "resource-agents/libvirt/connection/secrets.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/readiness/host_checks.h"
#include "resource-agents/readiness/validate_domain.h"

namespace clusterd::readiness {
namespace {

template <class T>
std::unique_ptr<T, int (*)(T*)> owned(T* object, int (*release)(T*)) {
  return {object, release};
}

std::string take_text(char* text) {
  const std::unique_ptr<char, decltype(&std::free)> owner(text, &std::free);
  return text == nullptr ? "" : text;
}

// Only libvirt's statement that the object does not exist is a definite failure.
ResourceResult libvirt_failure() {
  switch (virGetLastErrorCode()) {
    case VIR_ERR_NO_NETWORK:
    case VIR_ERR_NO_NWFILTER:
    case VIR_ERR_NO_SECRET:
    case VIR_ERR_NO_STORAGE_POOL:
    case VIR_ERR_NO_STORAGE_VOL:
      return {CheckCause::missing};
    default:
      return {CheckCause::undetermined, virGetLastErrorMessage()};
  }
}

ResourceResult activity_result(int active) {
  if (active < 0) return libvirt_failure();
  return {active == 0 ? CheckCause::inactive : CheckCause::none};
}

ResourceResult check_private_secret(virSecret* secret) {
  auto read = libvirt::read_private_secret(secret);
  if (!read) return {CheckCause::undetermined, read.error().message};
  auto value = std::move(read).value();
  if (!value) return {CheckCause::missing, "it has no value"};
  explicit_bzero(value->data(), value->size());
  return {};
}

ResourceResult check_secret(virConnect* libvirt, const Need& need) {
  const std::string usage = need.detail(need_detail::kUsage);
  const int type = usage == "ceph"    ? VIR_SECRET_USAGE_TYPE_CEPH
                   : usage == "iscsi" ? VIR_SECRET_USAGE_TYPE_ISCSI
                                      : VIR_SECRET_USAGE_TYPE_VOLUME;
  const auto secret =
      owned(usage.empty() ? virSecretLookupByUUIDString(libvirt, need.name.c_str())
                          : virSecretLookupByUsage(libvirt, type, need.name.c_str()),
            virSecretFree);
  if (!secret) return libvirt_failure();
  std::size_t size = 0;
  if (unsigned char* value = virSecretGetValue(secret.get(), &size, 0)) {
    explicit_bzero(value, size);
    std::free(value);
    return {};
  }
  if (virGetLastErrorCode() == VIR_ERR_NO_SECRET) return {CheckCause::missing, "it has no value"};
  if (virGetLastErrorCode() != VIR_ERR_INVALID_SECRET) return libvirt_failure();
  return check_private_secret(secret.get());
}

// A network that uses a bridge of the host is active even if that bridge does not exist.
ResourceResult check_network_interfaces(const pugi::xml_document& document) {
  const std::string bridge =
      document.select_node("/network[forward/@mode='bridge']/bridge/@name").attribute().value();
  if (bridge.empty()) {
    // In the mode `passthrough`, an interface may be down until a guest uses it.
    std::vector<std::string> interfaces;
    for (const pugi::xpath_node& found :
         document.select_nodes("/network/forward[@mode='bridge' or @mode='private' or "
                               "@mode='vepa']/interface/@dev")) {
      interfaces.emplace_back(found.attribute().value());
    }
    return check_any_interface(interfaces);
  }
  ResourceResult result = check_interface({NeedKind::bridge, bridge});
  if (result.cause == CheckCause::missing) result.detail = "the node lacks its bridge " + bridge;
  // ConditionMonitor applies the result of the bridge's probe to the network.
  if (result.cause == CheckCause::none) result.detail = bridge;
  return result;
}

ResourceResult check_network(virConnect* libvirt, const Need& need) {
  const auto network = owned(virNetworkLookupByName(libvirt, need.name.c_str()), virNetworkFree);
  if (!network) return libvirt_failure();
  pugi::xml_document document;
  if (!document.load_string(take_text(virNetworkGetXMLDesc(network.get(), 0)).c_str())) {
    return libvirt_failure();
  }
  ResourceResult result = activity_result(virNetworkIsActive(network.get()));
  if (result.cause == CheckCause::none) result = check_network_interfaces(document);
  const pugi::xml_node forward = document.child("network").child("forward");
  result.uses_nat =
      forward && std::string_view(forward.attribute("mode").as_string("nat")) == "nat";
  return result;
}

ResourceResult check_volume(virConnect* libvirt, const Need& need, std::string& path) {
  const std::size_t slash = need.name.find('/');
  const auto pool = owned(virStoragePoolLookupByName(libvirt, need.name.substr(0, slash).c_str()),
                          virStoragePoolFree);
  if (!pool) return libvirt_failure();
  ResourceResult result = activity_result(virStoragePoolIsActive(pool.get()));
  if (result.cause != CheckCause::none) return result;
  const auto volume = clusterd::libvirt::find_volume(pool.get(), need.name.substr(slash + 1));
  if (!volume) return libvirt_failure();
  const std::string location = take_text(virStorageVolGetPath(volume.get()));
  if (location.empty()) return libvirt_failure();
  if (location.starts_with('/')) {
    path = location;
  } else {
    result.identity = {.scheme = IdentityScheme::volume_key,
                       .name = digest_of(location),
                       .place = digest_of(location)};
  }
  return result;
}

ResourceResult check_firmware(virConnect* libvirt, const Need& need) {
  const std::string arch = need.detail(need_detail::kArch);
  const std::string machine = need.detail(need_detail::kMachine);
  const std::string xml = take_text(
      virConnectGetDomainCapabilities(libvirt, nullptr, arch.empty() ? nullptr : arch.c_str(),
                                      machine.empty() ? nullptr : machine.c_str(), nullptr, 0));
  pugi::xml_document document;
  if (xml.empty() || !document.load_string(xml.c_str())) return libvirt_failure();
  const auto offers = [&](const char* path, const std::string& wanted) {
    for (const auto& value : document.select_nodes(path)) {
      if (value.node().child_value() == wanted) return true;
    }
    return false;
  };
  if (!offers("/*/os/enum[@name='firmware']/value", need.name)) return {CheckCause::missing};
  if (need.detail(need_detail::kSecureBoot) == "yes" &&
      !offers("/*/os/loader/enum[@name='secure']/value", "yes")) {
    return {CheckCause::missing, "no firmware supports Secure Boot"};
  }
  return {};
}

ResourceResult check_in_libvirt(virConnect* libvirt, const Need& need, std::string& volume_path) {
  if (need.kind == NeedKind::secret) return check_secret(libvirt, need);
  if (need.kind == NeedKind::pool_volume) return check_volume(libvirt, need, volume_path);
  if (need.kind == NeedKind::firmware) return check_firmware(libvirt, need);
  if (need.kind == NeedKind::nwfilter) {
    const auto filter = owned(virNWFilterLookupByName(libvirt, need.name.c_str()), virNWFilterFree);
    return filter ? ResourceResult{} : libvirt_failure();
  }
  return check_network(libvirt, need);
}

bool has_dynamic_ownership() {
  std::ifstream settings("/etc/libvirt/qemu.conf");
  int value = 1;
  for (std::string line; std::getline(settings, line);) {
    if (std::sscanf(line.c_str(), " dynamic_ownership = %1d", &value) == 1) break;
  }
  return value != 0;
}

// The signature of libvirt's lifecycle callbacks.
template <class Object>
void on_lifecycle(virConnect*, Object*, int, int, void* changed) {
  (*static_cast<std::function<void()>*>(changed))();
}

void on_secret_value(virConnect* libvirt, virSecret* secret, void* changed) {
  on_lifecycle(libvirt, secret, 0, 0, changed);
}

template <class Generic, class Function>
Generic generic_callback(Function* function) {
  return reinterpret_cast<Generic>(reinterpret_cast<void (*)()>(function));
}

// Takes ownership of the connection. Each callback holds a reference to it, so it is freed only if
// they are deregistered. libvirt does that locally even if libvirtd has ended.
// If a driver has no events, its objects are still checked at intervals.
std::shared_ptr<virConnect> subscribe(virConnect* libvirt, std::function<void()>* changed) {
  const int network = virConnectNetworkEventRegisterAny(
      libvirt, nullptr, VIR_NETWORK_EVENT_ID_LIFECYCLE,
      generic_callback<virConnectNetworkEventGenericCallback>(&on_lifecycle<virNetwork>), changed,
      nullptr);
  const int pool = virConnectStoragePoolEventRegisterAny(
      libvirt, nullptr, VIR_STORAGE_POOL_EVENT_ID_LIFECYCLE,
      generic_callback<virConnectStoragePoolEventGenericCallback>(&on_lifecycle<virStoragePool>),
      changed, nullptr);
  const int secret = virConnectSecretEventRegisterAny(
      libvirt, nullptr, VIR_SECRET_EVENT_ID_LIFECYCLE,
      generic_callback<virConnectSecretEventGenericCallback>(&on_lifecycle<virSecret>), changed,
      nullptr);
  const int value = virConnectSecretEventRegisterAny(
      libvirt, nullptr, VIR_SECRET_EVENT_ID_VALUE_CHANGED, on_secret_value, changed, nullptr);
  const auto release = [network, pool, secret, value](virConnect* connection) {
    if (network >= 0) virConnectNetworkEventDeregisterAny(connection, network);
    if (pool >= 0) virConnectStoragePoolEventDeregisterAny(connection, pool);
    if (secret >= 0) virConnectSecretEventDeregisterAny(connection, secret);
    if (value >= 0) virConnectSecretEventDeregisterAny(connection, value);
    virConnectClose(connection);
  };
  return {libvirt, release};
}

std::optional<QemuUser> user_in(const pugi::xml_document& capabilities) {
  const auto label = capabilities.select_node("/*/host/secmodel[model='dac']/baselabel").node();
  QemuUser user{.dynamic_ownership = has_dynamic_ownership()};
  if (std::sscanf(label.child_value(), "+%10u:+%10u", &user.uid, &user.gid) != 2)
    return std::nullopt;
  passwd entry{};
  passwd* found = nullptr;
  std::array<char, 16384> buffer{};
  ::getpwuid_r(user.uid, &entry, buffer.data(), buffer.size(), &found);
  int count = 1024;
  user.groups.resize(static_cast<std::size_t>(count));
  if (found == nullptr ||
      ::getgrouplist(entry.pw_name, entry.pw_gid, user.groups.data(), &count) < 0) {
    count = 0;
  }
  user.groups.resize(static_cast<std::size_t>(count));
  return user;
}

}  // namespace

std::optional<ResourceResult> check_vlan_support(const Need& bridge, const std::string& devices) {
  constexpr unsigned long kFirstWithVlans = 11'000'000;  // libvirt's "Domain XML format", <vlan>
  if (bridge.detail(need_detail::kVlan).empty()) return std::nullopt;
  unsigned long version = 0;
  if (virGetVersion(&version, nullptr, nullptr) == 0 && version < kFirstWithVlans) {
    return ResourceResult{CheckCause::insufficient,
                          "libvirt before 11.0 sets no VLAN on a Linux bridge. Use a bridge for "
                          "each VLAN, or Open vSwitch"};
  }
  char filters = 0;
  std::ifstream(devices + "/" + bridge.name + "/bridge/vlan_filtering") >> filters;
  if (filters != '0') return std::nullopt;
  return ResourceResult{CheckCause::insufficient, "a VLAN needs vlan_filtering on the bridge"};
}

LibvirtChecks::LibvirtChecks(std::string uri, std::function<void()> changed)
    : uri_(std::move(uri)), changed_(std::move(changed)) {
  virSetErrorFunc(nullptr, [](void*, virError*) {});  // errors become results
  if (virEventRegisterDefaultImpl() != 0) return;
  std::thread([] {
    while (virEventRunDefaultImpl() == 0) {
    }
  }).detach();
}

std::shared_ptr<virConnect> LibvirtChecks::connection() {
  const std::lock_guard lock(mutex_);
  if (connection_ && virConnectIsAlive(connection_.get()) == 1) return connection_;
  connection_.reset();
  const bool is_retry = std::exchange(has_tried_, true);
  virConnect* opened = virConnectOpen(uri_.c_str());
  if (opened == nullptr) return nullptr;
  connection_ = subscribe(opened, &changed_);
  if (is_retry) {
    ++reconnections_;
    changed_();
  }
  return connection_;
}

ResourceResult LibvirtChecks::check(const Need& need, std::string& volume_path) {
  const auto libvirt = connection();
  if (!libvirt) return {CheckCause::undetermined, "libvirt is unavailable"};
  ResourceResult result = check_in_libvirt(libvirt.get(), need, volume_path);
  if (result.cause != CheckCause::undetermined || !clusterd::libvirt::is_transport_error()) {
    return result;
  }
  const auto spare = clusterd::libvirt::reopen_connection(libvirt.get());
  if (spare) result = check_in_libvirt(spare.get(), need, volume_path);
  // A modular daemon has restarted, so its events need a new subscription. While that daemon is
  // down, the connection is kept, because each reconnection triggers all checks again.
  const std::lock_guard lock(mutex_);
  if (result.cause != CheckCause::undetermined && connection_ == libvirt) connection_.reset();
  return result;
}

Validation LibvirtChecks::validate(const std::string& name, const DomainDefinition& definition) {
  const auto libvirt = connection();
  if (!libvirt) return {Validation::Kind::unavailable};
  return validate_domain(libvirt.get(), name, definition);
}

std::optional<QemuUser> LibvirtChecks::qemu_user() {
  const auto libvirt = connection();
  if (!libvirt || libvirt == user_connection_.lock()) return user_;
  user_.reset();
  pugi::xml_document document;
  if (document.load_string(take_text(virConnectGetCapabilities(libvirt.get())).c_str())) {
    user_ = user_in(document);
    user_connection_ = libvirt;
  }
  return user_;
}

}  // namespace clusterd::readiness
