// SiteMessenger publishes this site's durable view to other sites, and logs their views.
// On the coordinator, it also renews the certificates.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class SiteMessenger {
 public:
  void on(StepContext& context, const SiteContacted& event);
  void on(StepContext& context, const SiteUnreachable& event);
  void on(StepContext& context, const SiteCertificateCreated& event);
  // Call this when an entry of this daemon has been applied.
  void on_applied(const Body& body);

  // Takes O(sites), and O(members of all plans) after a log entry.
  void reconcile(StepContext& context);

  // Returns an alarm for each site that is in contact with this daemon, and that has sent an
  // undecodable message since its last view. Cannot fail.
  [[nodiscard]] std::vector<Notice> alarms() const;

  CLUSTERD_FIELDS(s.links_, s.configured_, s.current_at_);

 private:
  struct Link {
    Instant contact_at;  // or when this daemon began to wait for the site
    std::optional<ClusterTime> last_contact{};
    std::optional<SiteView> unlogged{};
    Instant next_report{};
    std::string error{};
    bool error_reported = false;
    Digest content{};  // of the newest message, without its index; zero: there is none
    std::optional<PublishSiteView> pending{};  // that message, until its state is durable
    bool published = false;
    std::string decode_error{};
    Instant ask_at{};     // when to ask the members whether the state of `pending` is durable
    Instant renew_at{};   // no step of a renewal is taken earlier
    Instant create_at{};  // no further certificate is requested earlier
    std::optional<RenewSiteCertificates> created{};  // until it is proposed

    CLUSTERD_FIELDS(s.contact_at, s.last_contact, s.unlogged, s.next_report, s.error,
                    s.error_reported, s.content, s.pending, s.published, s.decode_error, s.ask_at,
                    s.renew_at, s.create_at, s.created);
  };

  void configure(StepContext& context);
  static void report(StepContext& context, const std::string& site, Link& link);
  static void renew(StepContext& context, const std::string& site, Link& link);
  static void publish(StepContext& context, const std::string& site, Link& link, bool changed);

  std::map<std::string, Link> links_;  // for each paired site
  ConfigureSiteLink configured_;
  Position current_at_;
};

// Returns the sites that are declared and paired.
[[nodiscard]] std::map<std::string, PeerSite> paired_sites(const ClusterState& state);
// Returns what this site publishes to one of those.
[[nodiscard]] PublishSiteView site_message(const ClusterState& state, const std::string& site);
// Returns a digest of that message that does not depend on its log index.
[[nodiscard]] Digest content_digest(PublishSiteView message);

}  // namespace clusterd
