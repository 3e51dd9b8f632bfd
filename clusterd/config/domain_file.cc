#include "clusterd/config/domain_file.h"

#include <fmt/core.h>

#include <pugixml.hpp>

#include "clusterd/config/input_limits.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/read_again.h"

namespace clusterd::config {
namespace {

// Returns the offset of an element that is nested too deeply. The readers of a domain recurse.
std::optional<std::size_t> find_deep_element(const std::string& xml) {
  std::size_t tags = 0;
  for (auto at = xml.find('<'); at != xml.npos; at = xml.find('<', at + 1)) ++tags;
  if (tags <= kMaxXmlDepth) return std::nullopt;
  struct Walker : pugi::xml_tree_walker {
    bool for_each(pugi::xml_node& node) override {
      if (static_cast<std::size_t>(depth()) > kMaxXmlDepth) found = node.offset_debug();
      return !found;
    }
    std::optional<std::size_t> found;
  } walker;
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size(), pugi::parse_minimal, pugi::encoding_utf8);
  document.traverse(walker);
  return walker.found;
}

}  // namespace

std::optional<DomainFacts> read_domain(const std::string& file, const std::string& xml,
                                       const std::string& vm, ConfigErrors& errors,
                                       const DomainFacts* stored) {
  if (const auto offset = find_deep_element(xml)) {
    errors.push_back({place_of(file, xml, *offset),
                      fmt::format("nested too deeply: libvirt reads {} levels", kMaxXmlDepth)});
    return std::nullopt;
  }
  domain::Reading reading =
      stored != nullptr ? domain::read_again(xml, vm, *stored) : domain::read(xml, vm);
  for (const domain::Problem& problem : reading.problems) {
    if (errors.count_if_full()) continue;
    errors.push_back({place_of(file, xml, problem.offset), problem.message});
  }
  if (!reading.problems.empty()) return std::nullopt;
  return std::move(reading.facts);
}

}  // namespace clusterd::config
