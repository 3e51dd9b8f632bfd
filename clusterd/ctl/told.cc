#include "clusterd/ctl/told.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"

namespace clusterd::ctl {
namespace {

// Returns nullopt if the files have only the section of the object, but not the object itself.
std::optional<Place> place_of_object(const Places& places, std::string path) {
  for (; path.find('.') != path.npos; path.resize(path.find_last_of(".["))) {
    const auto found = places.find(path);
    if (found != places.end()) return found->second;
  }
  return std::nullopt;
}

// A finding with several causes is reported at the first one that is in the files.
std::optional<Place> place_of_finding(const Places& places, const Finding& finding) {
  if (finding.related.empty()) return find_place(places, finding.path);
  std::optional<Place> place = place_of_object(places, finding.path);
  for (const std::string& path : finding.related) {
    if (!place) place = place_of_object(places, path);
  }
  return place;
}

std::string related_text(const Places& places, const Finding& finding, const std::string& stands) {
  std::string text;
  for (const std::string& path : finding.related) {
    const auto place = place_of_object(places, path);
    const std::string where = place ? place->file + ":" + std::to_string(place->line) : stands;
    add_to_list(text, path + " (" + where + ")");
  }
  return text.empty() ? "" : ". See also " + text;
}

}  // namespace

std::vector<Told> placed(const std::vector<Finding>& findings, const LoadedDeclarations& loaded,
                         const std::string& stands) {
  std::vector<std::pair<ConfigError, bool>> in_files;
  std::vector<Told> told;
  for (const ConfigError& error : loaded.errors) in_files.emplace_back(error, true);
  for (const Finding& finding : findings) {
    const bool hinders = finding.severity == Severity::error;
    const std::string message = std::string(hinders ? "" : "warning: ") +
                                (finding.path.empty() ? "" : finding.path + ": ") +
                                finding.message + related_text(loaded.places, finding, stands);
    const auto place = place_of_finding(loaded.places, finding);
    if (place) {
      in_files.push_back({{*place, message}, hinders});
    } else {
      told.push_back({stands + ": " + message, hinders});
    }
  }
  std::sort(in_files.begin(), in_files.end());
  in_files.erase(std::unique(in_files.begin(), in_files.end()), in_files.end());
  for (const auto& [error, hinders] : in_files) told.push_back({error.str(), hinders});
  return told;
}

}  // namespace clusterd::ctl
