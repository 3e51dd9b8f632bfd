#include "clusterd/codec/site_message.h"

#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/render.h"

namespace clusterd {

std::string encode(const SiteMessage& message) {
  return codec_detail::encode_as(codec_detail::kSiteMagic, message);
}

Result<SiteMessage> decode_site_message(std::string_view bytes, std::uint32_t known) {
  SiteMessage message;
  if (const auto error = codec_detail::read_as(codec_detail::kSiteMagic, bytes, known, message)) {
    return Error{error->fault == WireFault::version
                     ? "the other site uses a setting of a newer release. Upgrade this site"
                     : "the other site has sent a malformed message"};
  }
  if (const auto problem = validate(message)) {
    return Error{"the other site has sent an invalid message: " + render(*problem)};
  }
  return message;
}

}  // namespace clusterd
