// SiteLink: exchanges the views of the ownership protocol with other sites. No call blocks.
//
// The adapter sends the published message to each peer when it changes, and otherwise every
// kSiteExchangeInterval. It tries the next address if one does not reply, or replies without a
// view. It replies to every request with the published message, without waiting for the engine.
// A peer for which nothing has been published gets a message without a view.
#pragma once

#include <variant>

#include "clusterd/model/data/site.h"

namespace clusterd {

using SiteLinkEvent =
    std::variant<SiteContacted, SiteUnreachable, OffersReceived, SiteCertificateCreated>;

class SiteLink {
 public:
  virtual ~SiteLink() = default;
  virtual void configure(const ConfigureSiteLink& request) = 0;
  virtual void publish(const PublishSiteView& request) = 0;
  // Posts one SiteCertificateCreated. The caller has configured the site.
  virtual void create_certificate(const CreateSiteCertificate& request) = 0;
};

}  // namespace clusterd
