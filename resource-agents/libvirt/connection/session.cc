#include "resource-agents/libvirt/connection/session.h"

#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <thread>

#include "clusterd/model/config/libvirt_uri.h"

namespace clusterd::libvirt {
namespace {

constexpr int kKeepAliveSeconds = 5;
constexpr unsigned kKeepAliveCount = 3;
constexpr std::chrono::milliseconds kFirstRetryPause{50};
constexpr std::chrono::milliseconds kMaxRetryPause{1000};

// A missing domain and an unresponsive agent are regular results, and do not count as errors.
bool is_expected_error(int code) {
  return code == VIR_ERR_NO_DOMAIN || code == VIR_ERR_AGENT_UNRESPONSIVE ||
         code == VIR_ERR_AGENT_UNSYNCED || code == kAgentCommandTimeout;
}

}  // namespace

void CallCounter::count(const char* function) {
  const std::lock_guard lock(mutex_);
  ++calls_[function];
  if (on_call_) on_call_(function);
}

void CallCounter::end(const char* function, Clock::duration took, bool failed) {
  const bool error = failed && !is_expected_error(last_error_code());
  const std::lock_guard lock(mutex_);
  if (on_return_) on_return_(function, std::chrono::duration<double>(took).count(), error);
}

void CallCounter::close() {
  const std::lock_guard lock(mutex_);
  on_call_ = nullptr;
  on_return_ = nullptr;
}

std::map<std::string, std::uint64_t> CallCounter::snapshot() const {
  const std::lock_guard lock(mutex_);
  return calls_;
}

Result<Connection> open_connection(const std::string& uri, CallCounter& calls) {
  // libvirt would write an error to the journal of a quorum node for each attempt.
  if (uri == kNoLibvirt) return Error{"this node has no libvirt"};
  Connection connection(calls.call("virConnectOpen", [&] { return virConnectOpen(uri.c_str()); }));
  if (!connection) return last_error("cannot connect to " + uri);
  calls.count("virConnectSetKeepAlive");
  // In-process drivers such as test:/// do not support a keepalive, and need none.
  if (virConnectSetKeepAlive(connection.get(), kKeepAliveSeconds, kKeepAliveCount) < 0) {
    virResetLastError();
  }
  return Result<Connection>(std::move(connection));
}

bool is_transport_error() {
  return virGetLastErrorDomain() == VIR_FROM_RPC;
}

Connection reopen_connection(virConnectPtr connection) {
  const Text uri(virConnectIsAlive(connection) == 1 ? virConnectGetURI(connection) : nullptr);
  if (!uri) return nullptr;
  CallCounter unreported;
  Result<Connection> opened = open_connection(uri.get(), unreported);
  if (!opened) return nullptr;
  return std::move(opened).value();
}

Status Session::ensure(Clock::time_point deadline) {
  auto pause = kFirstRetryPause;
  for (;;) {
    const bool is_alive = connection_ && virConnectIsAlive(connection_.get()) == 1;
    // Most sessions never read the capabilities, and need no check of the software.
    if (!is_alive || (!capabilities_xml_.empty() && software_ != installed_software())) {
      capabilities_.reset();
      capabilities_xml_.clear();
    }
    if (is_alive) return ok_status();
    connection_.reset();
    Result<Connection> opened = open_connection(uri_, calls_);
    if (opened) {
      connection_ = std::move(opened).value();
      return ok_status();
    }
    // libvirtd restarts within a few hundred milliseconds, so retry until the deadline.
    if (Clock::now() + pause >= deadline) return opened.error();
    std::this_thread::sleep_for(pause);
    pause = std::min(pause * 2, kMaxRetryPause);
  }
}

Result<std::string> Session::capabilities_xml() {
  if (capabilities_xml_.empty()) {
    software_ = installed_software();
    const Text xml(
        call("virConnectGetCapabilities", [&] { return virConnectGetCapabilities(connection()); }));
    if (!xml) return last_error("cannot read the host's capabilities");
    capabilities_xml_ = xml.get();
  }
  return capabilities_xml_;
}

// A package manager replaces a file by renaming another one, which changes the directory.
Digest installed_software() {
  Hasher hasher;
  for (const char* path : {"/usr/bin", "/usr/libexec", "/usr/local/bin",
                           "/usr/lib/x86_64-linux-gnu/qemu", "/usr/lib64/qemu-kvm", "/dev/kvm"}) {
    struct stat info {};
    if (::stat(path, &info) == 0) hasher.bytes(&info.st_mtim, sizeof info.st_mtim);
  }
  return hasher.digest();
}

Error last_error(const std::string& context) {
  const char* message = virGetLastErrorMessage();
  return Error{message != nullptr ? message : "no message from libvirt"}.in(context);
}

int last_error_code() {
  return virGetLastErrorCode();
}

VmId id_of(virDomainPtr domain) {
  VmId vm;
  virDomainGetUUID(domain, vm.uuid.bytes.data());
  return vm;
}

Domain find_domain(Session& session, VmId vm) {
  return Domain(session.call("virDomainLookupByUUID", [&] {
    return virDomainLookupByUUID(session.connection(), vm.uuid.bytes.data());
  }));
}

Result<std::vector<Domain>> all_domains(Session& session, unsigned flags) {
  virDomainPtr* raw = nullptr;
  const int count = session.call("virConnectListAllDomains", [&] {
    return virConnectListAllDomains(session.connection(), &raw, flags);
  });
  if (count < 0) return last_error("cannot list the domains");
  std::vector<Domain> domains;
  for (int i = 0; i < count; ++i) domains.emplace_back(raw[i]);
  std::free(raw);  // NOLINT: libvirt allocates by malloc
  return Result<std::vector<Domain>>(std::move(domains));
}

bool monitor_hangs(Session& session, virDomainPtr domain) {
  static constexpr unsigned long long kHungAfter = 2000;  // ms
  virDomainControlInfo info{};
  session.count("virDomainGetControlInfo");
  if (virDomainGetControlInfo(domain, &info, 0) != 0) return false;
  return info.state == VIR_DOMAIN_CONTROL_ERROR ||
         (info.state != VIR_DOMAIN_CONTROL_OK && info.stateTime >= kHungAfter);
}

}  // namespace clusterd::libvirt
