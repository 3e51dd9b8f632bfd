#include "clusterd/codec/json_migrations.h"

#include <nlohmann/json.hpp>

#include "clusterd/codec/json_notice.h"
#include "clusterd/model/api/names.h"

namespace clusterd {

nlohmann::ordered_json migrations_json(const std::vector<MigrationReport>& planned) {
  auto list = nlohmann::ordered_json::array();
  for (const MigrationReport& one : planned) {
    list.push_back(
        {{"vm", one.vm}, {"from", one.from}, {"to", one.to}, {"cause", name_of(one.cause)}});
  }
  return list;
}

nlohmann::ordered_json violations_json(const std::vector<ViolationReport>& found) {
  auto list = nlohmann::ordered_json::array();
  for (const ViolationReport& one : found) {
    list.push_back({{"vm", one.vm},
                    {"node", one.node},
                    {"rule", name_of(one.rule)},
                    {"repair", name_of(one.repair)},
                    {"reason", notice_json(one.reason)}});
  }
  return list;
}

}  // namespace clusterd
