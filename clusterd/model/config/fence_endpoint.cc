#include "clusterd/model/config/fence_endpoint.h"

namespace clusterd {

std::string fence_endpoint(const std::string& name, const FenceDevice& device) {
  const auto option = [&](const char* key) {
    const auto found = device.options.find(key);
    return found == device.options.end() ? std::string() : found->second;
  };
  const std::string address = option("ip").empty() ? option("ipaddr") : option("ip");
  if (address.empty()) return "device " + name;
  return "address " + address + " port " + option("ipport");
}

}  // namespace clusterd
