// The metadata of a fence agent, checked against the options of a fixed device.
// runs: 25000
#include "clusterd/base/assert.h"
#include "clusterd/config/agent_options.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;
using namespace clusterd::config;

void fuzz_one(std::string_view input) {
  FenceDevice device;
  device.agent = "fence_ipmilan";
  device.options = {{"ip", "192.0.2.11"}, {"lanplus", "1"}, {"ipport", "x"}, {"auth", "md5"}};
  device.secrets = {{"password", "/etc/clusterd/secrets/bmc"}};
  const Places places{{"fence_devices.bmc-n1", {"cluster.yaml", 3, 5}}};
  ConfigErrors errors;
  check_agent_options("fence_devices.bmc-n1", device, std::string(input), places, errors);
  fuzz::check_errors(errors, "", "");
  for (const ConfigError& error : errors) CLUSTERD_ASSERT(error.place.line == 3);
  // The device sets "ipport", so metadata that does not mention this option must give an error.
  const bool names_it = input.find("ipport") != input.npos;
  CLUSTERD_ASSERT(names_it || !errors.empty());
}
