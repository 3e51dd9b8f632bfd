#include "clusterd/config/domain_file.h"

#include "clusterd/domain/domain.h"

namespace clusterd::config {

std::optional<DomainFacts> read_domain(const std::string& file, const std::string& xml,
                                       const std::string& vm, ConfigErrors& errors) {
  domain::Reading reading = domain::read(xml, vm);
  for (const domain::Problem& problem : reading.problems) {
    errors.push_back({place_of(file, xml, problem.offset), problem.message});
  }
  if (!reading.problems.empty()) return std::nullopt;
  return std::move(reading.facts);
}

}  // namespace clusterd::config
