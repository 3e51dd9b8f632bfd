// Everything that is served at `web_listen`: the page, its files, the API and the event stream.
#pragma once

#include <string>

#include "clusterd/web/page.h"

namespace clusterd::web {

// Takes a snapshot of the state. This is expensive, so Site calls it at most once per request.
using TakeSnapshot = std::function<Query()>;

class Site final : public Website {
 public:
  // `node` is the name of the local node. `with_actions` is true if the server has an ActionApi.
  Site(std::string node, TakeSnapshot take_snapshot, bool with_actions = false);

  [[nodiscard]] HttpResponse get(const HttpRequest& request) override;
  [[nodiscard]] std::string events_after(std::uint64_t& seen) override;

 private:
  [[nodiscard]] HttpResponse open_stream(const HttpRequest& request);

  const TakeSnapshot take_snapshot_;
  Page page_;
};

}  // namespace clusterd::web
