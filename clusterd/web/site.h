// Everything that is served at `web_listen`: the page, its files, the API and the event stream.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "clusterd/web/page.h"

namespace clusterd::web {

// Takes a snapshot of the state, whose reports have what `bindings` may read. Returns null if there
// is none. This is expensive, so Site calls it at most once per request, and twice for the update
// of a limited reader's stream.
using TakeSnapshot = std::function<std::unique_ptr<ReportReader>(const Bindings& bindings)>;

class Site final : public Website {
 public:
  // `node` is the name of the local node. `with_actions` is true if the server accepts actions.
  Site(std::string node, TakeSnapshot take_snapshot, bool with_actions = false);

  // Returns a name for all requests with a similar cost, or an empty string if the cost hardly
  // depends on the size of the cluster.
  [[nodiscard]] static std::string slow_kind(const HttpRequest& request);

  [[nodiscard]] HttpResponse get(const HttpRequest& request) override;
  [[nodiscard]] HttpResponse get_without_login(const HttpRequest& request) override;
  [[nodiscard]] std::string events_after(std::uint64_t& seen, const Bindings& bindings) override;

 private:
  [[nodiscard]] HttpResponse open_stream(const HttpRequest& request);
  // Returns the files that are the same in every cluster, such as scripts and runbooks.
  [[nodiscard]] std::optional<HttpResponse> static_file(const std::string& path);
  // Returns the sequence number of the newest event of any VM or node, or 0.
  [[nodiscard]] std::uint64_t last_event();

  const TakeSnapshot take_snapshot_;
  Page page_;
};

}  // namespace clusterd::web
