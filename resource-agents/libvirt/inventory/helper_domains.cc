#include "resource-agents/libvirt/inventory/helper_domains.h"

#include <fmt/core.h>

#include <filesystem>
#include <random>
#include <system_error>

namespace clusterd::libvirt {
namespace {

// "clusterd" in ASCII. No generator produces it, because it has the wrong variant bits.
constexpr const char* kHelperUuidPrefix = "636c7573-7465-7264-0000-";

Status remove_helper_files(const std::string& directory) {
  namespace fs = std::filesystem;
  std::error_code error;
  for (fs::directory_iterator entry(directory, error); !error && entry != fs::directory_iterator();
       entry.increment(error)) {
    if (!entry->path().filename().string().starts_with(kHelperUuidPrefix)) continue;
    fs::remove_all(entry->path(), error);
    if (error) break;
  }
  if (!error || error == std::errc::no_such_file_or_directory) return ok_status();
  return Error{"cannot clean up " + directory + ": " + error.message()};
}

}  // namespace

HelperIdentity new_helper_identity(const std::string& purpose) {
  std::random_device random;
  const std::string tag = fmt::format("{:08x}", random());
  const auto uuid = Uuid::parse(fmt::format("{}{:04x}{}", kHelperUuidPrefix, random() >> 16, tag));
  return {VmId{*uuid}, kHelperNamePrefix + purpose + "-" + tag, tag};
}

bool is_helper_domain(VmId uuid, const std::string& name) {
  return name.starts_with(kHelperNamePrefix) && uuid.str().starts_with(kHelperUuidPrefix);
}

std::string helper_variables(const std::string& nvram_dir, VmId uuid) {
  return nvram_dir + "/" + uuid.str() + "_VARS.fd";
}

Status remove_helper_domain(Session& session, VmId uuid) {
  const Domain domain = find_domain(session, uuid);
  if (domain &&
      session.call("virDomainDestroy", [&] { return virDomainDestroy(domain.get()); }) == 0) {
    return ok_status();
  }
  // A transient domain that has just stopped is briefly reported as not running.
  const int code = last_error_code();
  if (code == VIR_ERR_NO_DOMAIN || code == VIR_ERR_OPERATION_INVALID) return ok_status();
  return last_error("cannot destroy the helper domain " + uuid.str());
}

Status remove_helper_domains(Session& session, const std::string& swtpm_dir,
                             const std::string& nvram_dir) {
  const auto domains = all_domains(session, VIR_CONNECT_LIST_DOMAINS_TRANSIENT);
  if (!domains) return domains.error();
  for (const Domain& domain : domains.value()) {
    if (!is_helper_domain(id_of(domain.get()), virDomainGetName(domain.get()))) continue;
    if (Status removed = remove_helper_domain(session, id_of(domain.get())); !removed)
      return removed;
  }
  const Status removed = remove_helper_files(swtpm_dir);
  return removed ? remove_helper_files(nvram_dir) : removed;
}

}  // namespace clusterd::libvirt
