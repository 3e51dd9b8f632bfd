// Renders the HTML of "/" from the JSON of the API. The user's selection (a VM, a what-if scenario
// and the history filter) is part of the URL, so the page works without scripts and can be shared.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "clusterd/model/api/control.h"
#include "clusterd/ports/website.h"

namespace clusterd::web {

// Serves any number of read-only requests from one snapshot of the state.
using Query = std::function<ControlReply(const ControlRequest& request)>;

class Page {
 public:
  // `node` is the name of the node that serves the page.
  explicit Page(std::string node);
  ~Page();

  // Returns the page, or status 503 if the cluster status is unavailable.
  [[nodiscard]] HttpResponse get(const HttpRequest& request, const Query& query);

 private:
  struct Template;

  const std::string node_;
  const std::unique_ptr<Template> template_;
};

}  // namespace clusterd::web
