// Helpers for the tests of what a guest gets from cloud-init.
#pragma once

#include <yaml-cpp/yaml.h>

#include <string>
#include <vector>

#include "clusterd/config/declarations_file.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace clusterd::test {

// Returns a section of the cases that tests/cloud_init/oracle.py checks against cloud-init.
inline YAML::Node guest_cases(const char* section) {
  const YAML::Node cases = YAML::LoadFile(source_file("tests/cloud_init/cases.yaml"))[section];
  REQUIRE((cases.size() != 0 || cases.IsScalar()));
  return cases;
}

// Returns the hardware of a VM with one disk, a UUID, a seed and these keys in flow style.
inline VmHardware guest_hardware(const std::string& keys = "") {
  const auto loaded =
      config::parse_declarations("text", "vms: {web: {disks: {vda: {size: 1GiB}}, " + keys + "}}");
  for (const auto& error : loaded.errors) FAIL(error.str());
  VmHardware hardware = loaded.declarations.vms.at("web").hardware;
  hardware.uuid = "6f1c1d0e-7a52-4c0b-9d55-0c8a1b2c3d4e";
  if (!hardware.cloud_init) hardware.cloud_init.emplace();
  return hardware;
}

}  // namespace clusterd::test
