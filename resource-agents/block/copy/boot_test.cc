#include "resource-agents/block/copy/boot_test.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <limits>
#include <thread>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/block/copy/test_checks.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/connection/secrets.h"
#include "resource-agents/libvirt/files/domain_xml.h"

namespace clusterd::block {
namespace {

constexpr Duration kBootTestTick{100};
constexpr Duration kBootTestPoll{1000};
constexpr Duration kCopyConnectTimeout{10000};
constexpr Duration kCopyRemovalPause{1000};
constexpr int kCopyRemovalTries = 30;
constexpr Duration kCopyCommandTimeout{60000};
constexpr Duration kCopyAddressTimeout{2000};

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

CopyOutcome run_copy_checks(const CopyUnderTest& copy, TestNetwork& network) {
  const auto checks = check_copy(copy, network);
  return checks ? outcome_of(checks.value())
                : CopyOutcome{SiteTestOutcome::aborted, checks.error().message};
}

// Returns no address if the agent does not reply.
std::vector<std::string> addresses_of_copy(const CopyUnderTest& copy) {
  using Addresses = std::vector<std::string>;
  auto promise = std::make_shared<std::promise<Addresses>>();
  auto future = promise->get_future();
  copy.with_agent([&](libvirt::GuestAgent& agent) {
    agent.addresses(copy.uuid, kCopyAddressTimeout,
                    [promise](const libvirt::AgentReply<Addresses>& reply) {
                      const auto* reported = std::get_if<Addresses>(&reply);
                      promise->set_value(reported ? *reported : Addresses());
                    });
  });
  const bool ready = future.wait_for(kCopyAddressTimeout) == std::future_status::ready;
  return ready ? future.get() : Addresses();
}

// Repeats `after_start` in the guest until it succeeds, and then the checks until they pass.
CopyOutcome prepare_and_check(CopyUnderTest copy, const std::vector<std::string>& after_start,
                              TestNetwork& network, bool alone) {
  const auto deadline = probes::Clock::now() + copy.timeout;
  if (!after_start.empty()) {
    if (!copy.has_agent) {
      return {SiteTestOutcome::failed, "after_start needs a channel for a guest agent"};
    }
    // A probe is repeated until its first success, which is what the command needs.
    CopyUnderTest command = copy;
    command.health = {};
    command.health.probes.push_back({.name = "after_start",
                                     .kind = ProbeKind::exec,
                                     .command = after_start,
                                     .timeout = kCopyCommandTimeout});
    CopyOutcome ran = run_copy_checks(command, network);
    if (ran.outcome == SiteTestOutcome::incomplete) ran.outcome = SiteTestOutcome::failed;
    if (ran.outcome != SiteTestOutcome::passed) return ran;
  }
  copy.timeout = std::chrono::duration_cast<Duration>(deadline - probes::Clock::now());
  const CopyOutcome checked = run_copy_checks(copy, network);
  // The probes of the other copies must not come from an address of this one.
  if (alone || !copy.has_agent || !copy.has_network || !copy.keep_going()) return checked;
  const Status reserved = network.reserve(addresses_of_copy(copy));
  return reserved ? checked : CopyOutcome{SiteTestOutcome::aborted, reserved.error().message};
}

}  // namespace

CopyOutcome outcome_of(const std::vector<TestedCheck>& checks) {
  CopyOutcome result{SiteTestOutcome::passed, "", checks};
  for (const TestedCheck& check : checks) {
    const std::string& detail = check.detail;
    if (check.outcome == TestOutcome::failed) {
      return {SiteTestOutcome::failed, fmt::format("\"{}\" failed: {}", check.name, detail),
              checks};
    }
    if (check.outcome == TestOutcome::not_run) {
      result = {SiteTestOutcome::incomplete,
                fmt::format("\"{}\" was not run: {}", check.name, detail), checks};
    }
  }
  return result;
}

Status check_memory_for_copies(std::uint64_t bytes) {
  const auto available = available_memory();
  if (!available || *available >= bytes) return ok_status();
  return Error{fmt::format("the test needs {} of memory, but this host has only {} available",
                           format_size(bytes), format_size(*available))};
}

Result<uid_t> user_of_copies(JobContext& context) {
  const Status connected = context.session.ensure(libvirt::Clock::now() + kCopyConnectTimeout);
  // A copy has no security label of its own, so it runs as libvirt's default user.
  return connected ? qemu_uid(context.session, "<domain/>") : connected.error();
}

BootTest::BootTest(JobContext& context, const std::string& purpose,
                   const std::vector<VmToTest>& vms, TestNetwork& network, Hooks hooks)
    : context_(context), network_(network), hooks_(std::move(hooks)) {
  for (const VmToTest& vm : vms) {
    Copy& copy = copies_.emplace_back();
    copy.vm = vm;
    copy.identity = libvirt::new_helper_identity(purpose);
    copy.identity.name = libvirt::kHelperNamePrefix + purpose + "-" + vm.name;
    copy.result = {.name = vm.name, .copy = copy.identity.name};
  }
}

Duration BootTest::elapsed() const {
  return std::chrono::duration_cast<Duration>(libvirt::Clock::now() - begun_);
}

Status BootTest::supervise() {
  const auto interrupt = [this](BackupError cause, const std::string& message) {
    interruption_ = cause;
    return Error{message};
  };
  if (context_.cancelled()) return interrupt(BackupError::cancelled, "");
  if (virConnectIsAlive(context_.session.connection()) != 1) {
    return interrupt(BackupError::interrupted, "the connection to libvirt was lost");
  }
  if (const Status served = hooks_.check_sources(); !served) {
    return interrupt(BackupError::interrupted, served.error().message);
  }
  // The overlays grow with the writes of the copies.
  std::error_code error;
  const auto space = std::filesystem::space(context_.directory, error);
  if (space.available >= context_.options.scratch_reserve) return ok_status();
  return interrupt(
      BackupError::scratch_full,
      fmt::format("{} has less than scratch_reserve ({}) free for the writes of the copy",
                  context_.options.scratch_dir, format_size(context_.options.scratch_reserve)));
}

Status BootTest::run() {
  for (Duration next_poll{0}; done_ < copies_.size(); std::this_thread::sleep_for(kBootTestTick)) {
    const bool polls = elapsed() >= next_poll;
    if (polls) next_poll = elapsed() + kBootTestPoll;
    for (std::size_t index = 0; index < copies_.size(); ++index) {
      if (Status going = supervise(); !going) return going;
      Copy& copy = copies_[index];
      if (copy.done_after) continue;
      if (!copy.checking.valid()) {
        try_to_start(index);
      } else if (copy.checking.wait_for(Duration(0)) == std::future_status::ready) {
        finish(copy, copy.checking.get());
      } else if (int state = 0;
                 polls && virDomainGetState(copy.domain.get(), &state, nullptr, 0) != 0) {
        fail(copy, libvirt::last_error("the copy has stopped before it passed its checks").message);
      }
    }
  }
  return ok_status();
}

void BootTest::try_to_start(std::size_t index) {
  Copy& copy = copies_[index];
  if (hooks_.time_left() <= Duration(0)) {
    return finish(copy, {SiteTestOutcome::failed, "it was not started within test_timeout"});
  }
  const auto& first = copy.vm.start_after;
  const auto delays = [&](const Copy& other) {
    return !other.done_after && std::find(first.begin(), first.end(), other.vm.name) != first.end();
  };
  if (std::any_of(copies_.begin(), copies_.end(), delays)) return;
  const auto source = hooks_.source(index);
  const Status started = source ? start(copy, source.value()) : Status(source.error());
  if (!started) fail(copy, started.error().message);
}

// Creates the paused domain. No guest code has run when this fails.
Status BootTest::create(Copy& copy, const CopySource& source) {
  if (Status removed = try_to_remove(copy.identity); !removed) return removed;
  const TestCopyPlan plan{
      copy.identity.name,
      copy.identity.uuid,
      context_.options.virt_type,
      source.disks,
      libvirt::helper_variables(context_.options.firmware.nvram_dir, copy.identity.uuid),
      "cdt" + copy.identity.tag + "-",
      copy.vm.xml,
      source.passphrase.empty() ? "" : copy.identity.uuid.str()};
  auto made = make_test_copy(source.xml, plan);
  if (!made) return made.error();
  copy.devices = std::move(made).value();
  Status ready =
      check_memory_for_copies(libvirt::read_undeclared_domain(copy.devices.xml).size.memory);
  const libvirt::FirmwareStore firmware(context_.options.firmware, context_.options.state_dir,
                                        context_.log);
  if (!ready) return ready;
  ready = install_firmware(source.firmware, firmware.paths(plan.uuid, plan.name, copy.devices.xml));
  if (!ready) return ready;
  // The guest must not run before its interfaces have left the host's network namespace.
  const auto create_paused = [&]() -> Status {
    copy.domain.reset(context_.session.call("virDomainCreateXML", [&] {
      return virDomainCreateXML(context_.session.connection(), copy.devices.xml.c_str(),
                                VIR_DOMAIN_START_PAUSED | VIR_DOMAIN_START_AUTODESTROY);
    }));
    if (!copy.domain) return libvirt::last_error("cannot start the copy");
    return ok_status();
  };
  ready = plan.secret.empty() ? create_paused()
                              : libvirt::with_temporary_secret(context_.session, plan.secret,
                                                               source.passphrase, create_paused);
  return ready ? network_.attach(copy.devices.taps) : ready;
}

Status BootTest::start(Copy& copy, const CopySource& source) {
  if (Status created = create(copy, source); !created) return created;
  copy.result.started_after = elapsed();
  if (virDomainResume(copy.domain.get()) != 0) return libvirt::last_error("cannot start the copy");
  const CopyUnderTest tested{copy.identity.uuid,
                             copy.devices.has_agent,
                             !copy.devices.taps.empty(),
                             copy.vm.health,
                             hooks_.time_left(),
                             context_.with_agent,
                             [&copy] { return !copy.abandoned; }};
  copy.checking = std::async(std::launch::async, prepare_and_check, tested, copy.vm.after_start,
                             std::ref(network_), copies_.size() == 1);
  return ok_status();
}

void BootTest::fail(Copy& copy, const std::string& detail) {
  if (const Status going = supervise(); !going) {
    return finish(copy, {SiteTestOutcome::aborted, going.error().message});
  }
  finish(copy, {SiteTestOutcome::failed, detail});
}

void BootTest::finish(Copy& copy, CopyOutcome checked) {
  const std::vector<std::string>& omitted = copy.devices.omitted;
  if (checked.outcome == SiteTestOutcome::failed && !omitted.empty()) {
    checked.detail += "; the copy lacks or has changed: " + joined(omitted);
  }
  copy.abandoned = true;
  copy.done_after = elapsed();
  copy.checks = std::move(checked.checks);
  copy.result.outcome = checked.outcome;
  copy.result.detail = checked.detail;
  if (checked.outcome == SiteTestOutcome::passed) copy.result.healthy_after = copy.done_after;
  hooks_.progress(++done_);
}

Status BootTest::remove(Copy& copy) {
  copy.abandoned = true;
  copy.domain.reset();
  Status removed = try_to_remove(copy.identity);
  for (int tries = 1; !removed && tries < kCopyRemovalTries && !context_.cancelled(); ++tries) {
    std::this_thread::sleep_for(kCopyRemovalPause);
    removed = try_to_remove(copy.identity);
  }
  if (!removed) return removed;
  // libvirt removes the TPM state only of a copy that it has started.
  std::error_code error;
  std::filesystem::remove_all(context_.options.firmware.swtpm_dir + "/" + copy.identity.uuid.str(),
                              error);
  if (error) return Error{"cannot remove the copy's TPM state: " + error.message()};
  return remove_file(
      libvirt::helper_variables(context_.options.firmware.nvram_dir, copy.identity.uuid));
}

// Removes the copy, or one that an earlier test of this VM has failed to remove.
Status BootTest::try_to_remove(const libvirt::HelperIdentity& identity) {
  Status connected = context_.session.ensure(libvirt::Clock::now() + kCopyConnectTimeout);
  if (!connected) return connected;
  const libvirt::Domain found(
      virDomainLookupByName(context_.session.connection(), identity.name.c_str()));
  if (!found && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
    return libvirt::last_error("cannot look up " + identity.name);
  }
  if (!found || !libvirt::is_helper_domain(libvirt::id_of(found.get()), identity.name)) {
    return ok_status();
  }
  return libvirt::remove_helper_domain(context_.session, libvirt::id_of(found.get()));
}

}  // namespace clusterd::block
