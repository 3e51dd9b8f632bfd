// LinkAdapter: implements the SiteLink port over HTTPS, and runs the receiver while a site is
// paired. Main loop only.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/sink.h"
#include "clusterd/ports/site_link.h"
#include "clusterd/site/link/peer_link.h"
#include "clusterd/site/link/receiver_service.h"

namespace clusterd::site {

struct LinkOptions {
  // The adapter sets `on_link` and `on_problem`. It does not call `on_data` after its destruction.
  ReceiverOptions receiver;
  // Called on the main loop with a log line when problem() has changed.
  std::function<void(const std::string& line)> on_change = [](const std::string&) {};
};

class LinkAdapter final : public SiteLink {
 public:
  // `loop` and `events` outlive the adapter.
  LinkAdapter(Loop& loop, LinkOptions options, Sink<SiteLinkEvent>& events);
  ~LinkAdapter() override;
  LinkAdapter(const LinkAdapter&) = delete;
  LinkAdapter& operator=(const LinkAdapter&) = delete;

  void configure(const ConfigureSiteLink& request) override;
  void publish(const PublishSiteView& request) override;
  void create_certificate(const CreateSiteCertificate& request) override;

  // Verifies that the credentials are those of the site `own_name`, and encrypts their key for the
  // cluster state. Calls `done` later on the main loop, unless the adapter is destroyed first.
  void seal(SiteCredentials plain, std::string own_name,
            std::function<void(Result<SiteCredentials>)> done);

  // Returns why this node does not accept connections from paired sites, or nullopt.
  [[nodiscard]] const std::optional<Notice>& problem() const { return problem_; }

 private:
  using Links = std::map<std::string, std::shared_ptr<PeerLink>>;
  struct Running;

  [[nodiscard]] ReceiverOptions receiver_options();
  void set_problem(const std::optional<Error>& cause);

  Loop& loop_;
  const LinkOptions options_;
  Sink<SiteLinkEvent>& events_;
  ConfigureSiteLink configuration_;
  std::map<std::string, std::string> published_;  // by site, as encoded
  Links links_;
  std::optional<Notice> problem_;
  const std::shared_ptr<HandlerGate> gate_ = std::make_shared<HandlerGate>();
  const std::shared_ptr<Running> running_;
  Worker worker_;
};

}  // namespace clusterd::site
