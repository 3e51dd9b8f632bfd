// A stored configuration and a change of it, for the tests of a plan's parts.
#pragma once

#include <string>
#include <vector>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/config/merge.h"
#include "tests/support/catch.h"

namespace clusterd::test {

// The cluster has the nodes n1 and n2, and the storage nfs.
struct GeneratedChange {
  Configuration stored;
  ApplyConfiguration request;

  GeneratedChange() {
    declare("{ cluster: { name: prod }, storage: { nfs: { directory: /srv } } }");
    store();
    stored.nodes = {{"n1", {}}, {"n2", {}}};
  }
  // Makes this the request, with its generated XML.
  void declare(const std::string& yaml) {
    const config::LoadedDeclarations loaded = config::parse_declarations("text", yaml);
    for (const auto& error : loaded.errors) FAIL(error.str());
    request.upsert = loaded.declarations;
    REQUIRE(config::generate_domains(request.upsert, stored, {}).empty());
  }
  void store() { stored = merge(stored, request.upsert); }
};

// Returns "PATH CODE" for each error, and "PATH CODE?" for each warning.
inline std::vector<std::string> finding_lines(const std::vector<Finding>& findings) {
  std::vector<std::string> lines;
  lines.reserve(findings.size());
  for (const Finding& one : findings) {
    lines.push_back(one.path + " " + std::string(one.notice.code()) +
                    (one.severity == Severity::error ? "" : "?"));
  }
  return lines;
}

}  // namespace clusterd::test
