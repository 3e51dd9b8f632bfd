#include "clusterd/ctl/core/config_errors.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/config/finding_limit.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/config_limits.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

// Returns the file position of `path` or of its nearest parent, such as "vms.web1". Returns nullopt
// if the files contain at most the top-level section, such as "vms".
std::optional<config::Place> place_of_object(const config::Places& places, std::string path) {
  for (; path.find('.') != path.npos; path.resize(path.find_last_of(".["))) {
    const auto found = places.find(path);
    if (found != places.end()) return found->second;
  }
  return std::nullopt;
}

// A finding with several causes is reported at the first one that is in the files.
std::optional<config::Place> place_of_finding(const config::Places& places,
                                              const Finding& finding) {
  if (finding.related.empty()) return config::find_place(places, finding.path);
  std::optional<config::Place> place = place_of_object(places, finding.path);
  for (const std::string& path : finding.related) {
    if (!place) place = place_of_object(places, path);
  }
  return place;
}

std::string format_finding(const config::Places& places, const Finding& finding,
                           std::string_view origin) {
  std::string related;
  for (const std::string& other : finding.related) {
    const auto place = place_of_object(places, other);
    add_to_list(related, place ? fmt::format("{} ({}:{})", other, place->file, place->line)
                               : fmt::format("{} ({})", other, origin));
  }
  return fmt::format("{}{}{}{}", finding.severity == Severity::error ? "" : "warning: ",
                     finding.path.empty() ? "" : finding.path + ": ", render(finding.notice),
                     related.empty() ? "" : ". See also " + related);
}

}  // namespace

Json print_findings(const Json& findings, const config::LoadedDeclarations& loaded,
                    std::string_view origin) {
  Json printed = Json::array();
  std::map<config::ConfigError, Json> in_files;  // sorts by position and removes duplicates
  const auto print_in_files = [&] {
    for (const auto& [error, finding] : in_files) {
      print_error(error.str());
      printed.emplace_back(finding)["location"] = {
          {"file", error.place.file}, {"line", error.place.line}, {"column", error.place.column}};
    }
    in_files.clear();
  };
  for (const config::ConfigError& error : loaded.errors) {
    in_files[error] =
        json_of(std::vector<Finding>{{"", notice::ctl_file_invalid(error.message)}}).at(0);
  }
  print_in_files();
  if (loaded.errors.left_out() != 0) {
    const Notice more = notice::config_errors_left_out(loaded.errors.left_out());
    print_error(render(more));
    printed.emplace_back(json_of(std::vector<Finding>{{"", more}}).at(0))["location"] = nullptr;
  }
  // The loader has reported why a domain is missing. Findings about the empty one would mislead.
  std::set<std::string> unread;
  for (const Json& finding : findings) {
    const bool is_summary = field(finding, "code") == notice::config_more_findings.name;
    const Json& first = is_summary ? finding.at("args").at("first") : finding;
    const bool no_domain = field(first, "code") == notice::config_domain_missing.name;
    if (no_domain && !loaded.errors.empty()) unread.insert(field(finding, "path"));
  }
  for (const bool errors : {true, false}) {
    for (const Json& finding : findings) {
      const auto read = read_report<Finding>(finding);
      if ((read.severity == Severity::error) != errors || unread.contains(read.path)) continue;
      const std::string text = format_finding(loaded.places, read, origin);
      if (const auto place = place_of_finding(loaded.places, read)) {
        in_files[{*place, text}] = finding;
      } else {
        print_error(fmt::format("{}: {}", origin, text));
        printed.emplace_back(finding)["location"] = nullptr;
      }
    }
    print_in_files();
  }
  return printed;
}

Json print_findings(std::vector<Finding> findings, const config::LoadedDeclarations& loaded,
                    std::string_view origin) {
  return print_findings(json_of(limit_findings(std::move(findings))), loaded, origin);
}

bool contains_error(const Json& findings) {
  return std::any_of(findings.begin(), findings.end(), [](const Json& finding) {
    return read_report<Finding>(finding).severity == Severity::error;
  });
}

}  // namespace clusterd::ctl
