#include "resource-agents/nfs/release_protocol.h"

#include <fmt/core.h>

#include <nlohmann/json.hpp>

#include "clusterd/base/text.h"
#include "clusterd/base/uuid.h"

namespace clusterd::nfs {

NLOHMANN_JSON_SERIALIZE_ENUM(ReleaseResult::Kind, {{ReleaseResult::Kind::unknown, "unknown"},
                                                   {ReleaseResult::Kind::released, "released"},
                                                   {ReleaseResult::Kind::refused, "refused"}})

namespace {

constexpr std::size_t kMaxOwnerBytes = 1024;  // NFS4_OPAQUE_LIMIT
constexpr std::size_t kMaxMessageBytes = 200;

bool is_owner_of_a_boot(const std::string& owner, std::uint32_t minor_version) {
  const std::size_t slash = owner.find('/');
  if (slash == std::string::npos || owner.size() > kMaxOwnerBytes) return false;
  const std::size_t id = owner.rfind(' ', slash) + 1;
  const auto boot = Uuid::parse(owner.substr(id, slash - id));
  return boot && owner == owner_of_boot(minor_version, boot->str(), owner.substr(slash + 1));
}

std::string json_line(const nlohmann::json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace

std::string owner_of_boot(std::uint32_t minor_version, const std::string& boot,
                          const std::string& host_name) {
  return fmt::format("Linux NFSv4.{} {}/{}", minor_version, boot, host_name);
}

std::string encode_request(const ReleaseRequest& request) {
  return json_line({{"server", request.server},
                    {"port", request.port},
                    {"minor_version", request.minor_version},
                    {"owner", request.owner}});
}

Result<ReleaseRequest> decode_request(const std::string& text) {
  try {
    const auto json = nlohmann::json::parse(text);
    const ReleaseRequest request{json.at("server"), json.at("port"), json.at("minor_version"),
                                 json.at("owner")};
    if (request.port == 0 || json.at("port") != request.port) return Error{"the port is invalid"};
    if (request.minor_version == 0) return Error{"a client of NFSv4.0 cannot be released"};
    if (!is_owner_of_a_boot(request.owner, request.minor_version)) {
      return Error{"the owner does not belong to a single boot"};
    }
    return request;
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()}.in("the request is malformed");
  }
}

std::string encode_result(const ReleaseResult& result) {
  return json_line({{"kind", result.kind}, {"message", result.message}});
}

ReleaseResult decode_result(const std::string& line) {
  try {
    const auto json = nlohmann::json::parse(line);
    return {json.at("kind").get<ReleaseResult::Kind>(),
            sanitize_line(json.at("message").get<std::string>(), kMaxMessageBytes)};
  } catch (const nlohmann::json::exception&) {
    return {ReleaseResult::Kind::unknown, "clusterd-nfs has sent an invalid result"};
  }
}

}  // namespace clusterd::nfs
