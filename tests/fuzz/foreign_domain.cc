// Domain XML from a restore point or another site. The filter must take no resource of the host
// from it, and the disks of a recovery point must get only the storage of their images.
// runs: 10000
#include "clusterd/domain/foreign_domain.h"

#include "clusterd/base/assert.h"
#include "clusterd/domain/recovered_domain.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;
using namespace clusterd::domain;

namespace {

class NoBindings final : public HostBindings {
 public:
  bool attach_disk(pugi::xml_node, const pugi::xml_node&, const Device&) override { return false; }
  bool attach_interface(pugi::xml_node, const pugi::xml_node&) override { return false; }
  std::string resolve(HostResource, const std::string&, const std::string&) override { return ""; }
};

// Returns the values of the nodes that the XPath expression `query` selects in well-formed `xml`.
std::set<std::string> values_at(const std::string& xml, const char* query) {
  pugi::xml_document document;
  CLUSTERD_ASSERT(document.load_string(xml.c_str()));
  std::set<std::string> values;
  for (const pugi::xpath_node& found : document.select_nodes(query)) {
    values.insert(found.attribute() ? found.attribute().value() : found.node().child_value());
  }
  return values;
}

constexpr const char* kHostResources =
    "//@file | //@dir | //@path | //@socket | //source/@dev | //kernel | //initrd | //dtb | "
    "//hostdev | //filesystem | //interface | //script";

}  // namespace

void fuzz_one(std::string_view input) {
  const std::string xml(input);
  NoBindings none;
  if (const auto filtered = filter_domain(xml, none)) {
    CLUSTERD_ASSERT(values_at(filtered.value().xml, kHostResources).empty());
  }
  if (!check_point_domain(xml, {"vda"})) return;
  const auto disks = recovered_disks(xml, {{"vda", new_image("<domain/>", "/replica")}});
  CLUSTERD_ASSERT(disks && disks.value().size() == 1);
  const std::string& disk = disks.value().begin()->second.xml;
  CLUSTERD_ASSERT(values_at(disk, kHostResources) == std::set<std::string>{"/replica"});
}
