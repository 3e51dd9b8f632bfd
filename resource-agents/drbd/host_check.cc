#include "resource-agents/drbd/host_check.h"

#include "clusterd/base/text.h"
#include "clusterd/notices/mirror_doctor.h"
#include "resource-agents/drbd/proc_status.h"
#include "resource-agents/drbd/programs.h"

namespace clusterd::drbd {
namespace {

constexpr Duration kHostCheckTimeout{30000};

Status check_module() {
  if (path_exists(kProcStatus)) {
    const auto states = read_proc_status();
    return states ? ok_status() : states.error();
  }
  const auto version = run_program({"modinfo", "--field=version", "drbd"}, kHostCheckTimeout);
  if (!version) return version.error();
  if (version.value().starts_with("8.4.")) return ok_status();
  return Error{"the installed version is " + sanitize_line(version.value(), 32)};
}

// Recognizes a filter that names DRBD, one that ends by rejecting everything, and a devices file.
bool lvm_ignores_drbd() {
  const auto settings =
      run_program({"lvm", "config", "--typeconfig=full", "devices"}, kHostCheckTimeout);
  const auto has = [&](const char* text) {
    return settings && settings.value().find(text) != std::string::npos;
  };
  return has("drbd") || has("r|.*|") || has("r/.*/") ||
         (has("use_devicesfile=1") && path_exists("/etc/lvm/devices/system.devices"));
}

}  // namespace

HostFindings check_host(const std::string& volume_group) {
  HostFindings found;
  if (const Status usable = check_module(); !usable) {
    found.problems.push_back(notice::doctor_drbd_module_unusable(usable.error().message));
  }
  if (const auto parsed = run_program({"drbdadm", "sh-nop"}, kHostCheckTimeout); !parsed) {
    found.problems.push_back(notice::doctor_drbdadm_failed(parsed.error().message));
  }
  const auto filter = run_program({"nft", "--check", "add", "table", "inet", "clusterd_mirrors"},
                                  kHostCheckTimeout);
  if (!filter)
    found.problems.push_back(notice::doctor_drbd_filter_unusable(filter.error().message));
  if (volume_group.empty()) return found;
  const auto group = run_program({"lvm", "vgs", kLvmSettings, volume_group}, kHostCheckTimeout);
  if (!group) {
    found.problems.push_back(
        notice::doctor_volume_group_unusable(volume_group, group.error().message));
  } else if (!lvm_ignores_drbd()) {
    found.warnings.push_back(notice::doctor_lvm_scans_drbd());
  }
  return found;
}

}  // namespace clusterd::drbd
