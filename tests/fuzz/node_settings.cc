// The node settings file, clusterd.yaml.
// runs: 10000
#include "clusterd/config/node_settings.h"

#include "clusterd/base/assert.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/memory_file.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;
using namespace clusterd::config;

void fuzz_one(std::string_view input) {
  static fuzz::MemoryFile file(200);
  file.write(input);
  const auto loaded = load_node_settings(file.path());
  if (const auto* errors = std::get_if<ConfigErrors>(&loaded)) {
    CLUSTERD_ASSERT(!errors->empty());
    fuzz::check_errors(*errors, file.path(), input);
    return;
  }
  const auto& settings = std::get<NodeSettings>(loaded);
  for (const std::string* value :
       {&settings.libvirt_uri, &settings.virt_type, &settings.metrics_listen, &settings.state_dir,
        &settings.run_dir, &settings.boot_id_file, &settings.machine_id_file,
        &settings.web_listen}) {
    fuzz::check_text(*value);
  }
  // An invalid key at the end must be an error, which shows that the whole file is read.
  file.write(std::string(input) + "\nno-such-key: 1\n");
  CLUSTERD_ASSERT(std::holds_alternative<ConfigErrors>(load_node_settings(file.path())));
}
