#include "resource-agents/block/copy/copy_domain.h"

#include <fmt/core.h>

#include <filesystem>
#include <fstream>
#include <limits>
#include <optional>
#include <thread>
#include <utility>

#include "clusterd/base/units.h"
#include "resource-agents/libvirt/domain_xml.h"

namespace clusterd::block {
namespace {

constexpr Duration kCopyConnectTimeout{10000};
constexpr Duration kCopyRemovalPause{1000};
constexpr int kCopyRemovalTries = 30;

// Returns the host's MemAvailable in bytes, or nullopt if it cannot be read.
std::optional<std::uint64_t> available_memory() {
  std::ifstream file("/proc/meminfo");
  std::string key;
  for (std::uint64_t kibibytes = 0; file >> key >> kibibytes;) {
    if (key == "MemAvailable:") return kibibytes * 1024;
    file.ignore(std::numeric_limits<std::streamsize>::max(), '\n');
  }
  return std::nullopt;
}

}  // namespace

Status check_memory_for_copies(std::uint64_t bytes) {
  const auto available = available_memory();
  if (!available || *available >= bytes) return ok_status();
  return Error{fmt::format("the test needs {} of memory, but this host has only {} available",
                           format_size(bytes), format_size(*available))};
}

Status check_room_for_copies(const JobContext& context) {
  std::error_code error;
  const auto space = std::filesystem::space(context.directory, error);
  if (space.available >= context.options.scratch_reserve) return ok_status();
  return Error{context.options.scratch_dir + " has no room for the writes of the copy"};
}

CopyDomain::CopyDomain(JobContext& context, const std::string& purpose, const std::string& vm)
    : context_(context), identity_(libvirt::new_helper_identity(purpose)) {
  identity_.name = libvirt::kHelperNamePrefix + purpose + "-" + vm;
}

Status CopyDomain::create(const std::string& xml, const FirmwareContents& files,
                          const std::map<std::string, TestDisk>& disks,
                          const std::string& declared_xml, TestNetwork& network) {
  if (Status removed = try_to_remove(); !removed) return removed;
  const TestCopyPlan plan{identity_.name,
                          identity_.uuid,
                          context_.options.virt_type,
                          disks,
                          context_.directory + "/nvram-" + identity_.tag,
                          "cdt" + identity_.tag + "-",
                          declared_xml};
  auto copy = make_test_copy(xml, plan);
  if (!copy) return copy.error();
  copy_ = std::move(copy).value();
  Status ready = check_memory_for_copies(libvirt::read_undeclared_domain(copy_.xml).size.memory);
  const libvirt::FirmwareStore firmware(context_.options.firmware, context_.options.state_dir,
                                        context_.log);
  if (ready) ready = install_firmware(files, firmware.paths(plan.uuid, plan.name, copy_.xml));
  if (!ready) return ready;
  // The guest must not run before its interfaces have left the host's network namespace.
  domain_.reset(context_.session.call("virDomainCreateXML", [&] {
    return virDomainCreateXML(context_.session.connection(), copy_.xml.c_str(),
                              VIR_DOMAIN_START_PAUSED | VIR_DOMAIN_START_AUTODESTROY);
  }));
  if (!domain_) return libvirt::last_error("cannot start the copy");
  return network.attach(copy_.taps);
}

bool CopyDomain::resume() {
  return virDomainResume(domain_.get()) == 0;
}

bool CopyDomain::exists() {
  int state = 0;
  return virDomainGetState(domain_.get(), &state, nullptr, 0) == 0;
}

Status CopyDomain::remove() {
  domain_.reset();
  Status removed = try_to_remove();
  for (int tries = 1; !removed && tries < kCopyRemovalTries && !context_.cancelled(); ++tries) {
    std::this_thread::sleep_for(kCopyRemovalPause);
    removed = try_to_remove();
  }
  if (!removed) return removed;
  // libvirt removes the TPM state only of a copy that it has started.
  std::error_code error;
  std::filesystem::remove_all(context_.options.firmware.swtpm_dir + "/" + identity_.uuid.str(),
                              error);
  return error ? Error{"cannot remove the copy's TPM state: " + error.message()} : ok_status();
}

// Removes the copy, or one that an earlier test of this VM has failed to remove.
Status CopyDomain::try_to_remove() {
  Status connected = context_.session.ensure(libvirt::Clock::now() + kCopyConnectTimeout);
  if (!connected) return connected;
  const libvirt::Domain found(
      virDomainLookupByName(context_.session.connection(), identity_.name.c_str()));
  if (!found && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
    return libvirt::last_error("cannot look up " + identity_.name);
  }
  if (!found || !libvirt::is_helper_domain(libvirt::id_of(found.get()), identity_.name)) {
    return ok_status();
  }
  return libvirt::remove_helper_domain(context_.session, libvirt::id_of(found.get()));
}

}  // namespace clusterd::block
