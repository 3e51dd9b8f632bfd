// Renders the HTML pages from typed reports. The user's selection, such as a what-if scenario
// or a filter, is part of the URL, so a page works without scripts and can be shared.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "clusterd/ports/report_reader.h"
#include "clusterd/ports/website.h"

namespace clusterd::web {

class Page {
 public:
  // `node` is the name of the node that serves the page. `with_actions` adds the login and the
  // buttons.
  Page(std::string node, bool with_actions);
  ~Page();

  // Returns whether `path` is a section of the navigation, such as "/" or "/nodes", or is below
  // "/vms/", "/nodes/", "/confirm/" or "/console/".
  [[nodiscard]] static bool shows_status(const std::string& path);
  // Returns whether the page at such a path predicts something, which takes much longer.
  [[nodiscard]] static bool has_forecast(const HttpRequest& request);
  // Returns the page at such a path. The status is 404 if the VM or node does not exist.
  [[nodiscard]] HttpResponse get(const HttpRequest& request, ReportReader& reader);
  // Returns the page at such a path for a client that has to log in. It has no cluster data.
  [[nodiscard]] HttpResponse login(const std::string& path);
  // Returns the page at "/runbooks/NAME", or nullopt if `path` names no runbook.
  [[nodiscard]] std::optional<HttpResponse> runbook(const std::string& path);

 private:
  struct Template;

  const std::string node_;
  const bool with_actions_;
  const std::unique_ptr<Template> template_;
};

}  // namespace clusterd::web
