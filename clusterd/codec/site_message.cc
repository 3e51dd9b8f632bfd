#include "clusterd/codec/site_message.h"

#include "clusterd/codec/validate.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

// The last character is the version of the encoding.
constexpr std::string_view kSiteMagic = "clusterd-site 1";

}  // namespace

std::string encode(const SiteMessage& message) {
  return std::string(kSiteMagic) + serialized(message);
}

Result<SiteMessage> decode_site_message(std::string_view bytes) {
  if (!bytes.starts_with(kSiteMagic)) {
    return Error{"the other site uses another protocol. Install the same release at both sites"};
  }
  SiteMessage message;
  Reader reader(bytes.substr(kSiteMagic.size()));
  reader.read(message);
  if (!reader.complete()) return Error{"the other site has sent a malformed message"};
  if (const auto problem = validate(message)) {
    return Error{"the other site has sent an invalid message: " + render(*problem)};
  }
  return message;
}

}  // namespace clusterd
