#include "resource-agents/libvirt/guest/diagnostics.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/guest/agent_calls.h"
#include "resource-agents/libvirt/guest/screenshot.h"

namespace clusterd::libvirt {
namespace {

constexpr std::size_t kSerialBytes = 64UL * 1024;
constexpr Duration kGuestInfoTimeout{1000};
// Added to the expected size of a dump, which includes video memory. Few guests have more.
constexpr std::uint64_t kDisplayMemory = 64UL << 20;
constexpr const char* kTooSlow = "libvirt was too slow";

struct FreeStream {
  void operator()(virStreamPtr stream) const { virStreamFree(stream); }
};
using Stream = std::unique_ptr<virStream, FreeStream>;

std::string text_of(const DiagnosticsRequest& request) {
  std::string text = render(request.summary) + "\n\nVM " + request.name + "\n";
  for (const Notice& check : request.checks) text += render(check) + "\n";
  return text;
}

std::string text_of(const virTypedParameter& value) {
  switch (value.type) {
    case VIR_TYPED_PARAM_INT:
      return std::to_string(value.value.i);
    case VIR_TYPED_PARAM_UINT:
      return std::to_string(value.value.ui);
    case VIR_TYPED_PARAM_LLONG:
      return std::to_string(value.value.l);
    case VIR_TYPED_PARAM_ULLONG:
      return std::to_string(value.value.ul);
    case VIR_TYPED_PARAM_DOUBLE:
      return std::to_string(value.value.d);
    case VIR_TYPED_PARAM_BOOLEAN:
      return value.value.b != 0 ? "yes" : "no";
    case VIR_TYPED_PARAM_STRING:
      return value.value.s == nullptr ? "" : value.value.s;
    default:
      return "?";
  }
}

std::string text_of(const virTypedParameter* values, int count) {
  std::string text;
  for (int i = 0; i < count; ++i) {
    text += sanitize_line(std::string(values[i].field) + " " + text_of(values[i])) + "\n";
  }
  return text;
}

// Returns the memory, CPU, disk and network statistics. Some are omitted if QEMU's monitor is busy.
Result<std::string> read_counters(Session& session, virDomainPtr domain) {
  virDomainPtr list[] = {domain, nullptr};
  virDomainStatsRecordPtr* records = nullptr;
  const int count = session.call("virDomainListGetStats", [&] {
    return virDomainListGetStats(list, 0, &records, VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  });
  if (count < 0) return last_error("cannot read the domain's statistics");
  std::string text;
  for (int i = 0; i < count; ++i) text += text_of(records[i]->params, records[i]->nparams);
  virDomainStatsRecordListFree(records);
  return text;
}

int take_bytes(virStreamPtr, const char* data, std::size_t size, void* into) {
  auto& bytes = *static_cast<std::string*>(into);
  if (bytes.size() + size > kMaxScreenshotBytes) return -1;
  bytes.append(data, size);
  return static_cast<int>(size);
}

Result<std::string> read_screen(Session& session, virDomainPtr domain) {
  const Stream stream(virStreamNew(session.connection(), 0));
  if (!stream) return last_error("cannot open a stream");
  const Text kind(session.call("virDomainScreenshot",
                               [&] { return virDomainScreenshot(domain, stream.get(), 0, 0); }));
  if (!kind) return last_error("cannot take a screenshot");
  std::string bytes;
  const int received = session.call(
      "virStreamRecvAll", [&] { return virStreamRecvAll(stream.get(), take_bytes, &bytes); });
  if (received < 0) return last_error("cannot receive the screenshot");
  virStreamFinish(stream.get());
  if (std::strcmp(kind.get(), "image/png") == 0) return bytes;
  return png_of_ppm(bytes);
}

// Returns the guest's logged-in users, time zone, operating system and file system usage.
Result<std::string> read_guest(Session& session, virDomainPtr domain) {
  if (!set_agent_timeout(session, domain, kGuestInfoTimeout)) {
    return last_error("cannot set the guest agent timeout");
  }
  const RelaxAgentTimeout relax{session, domain};
  virTypedParameterPtr values = nullptr;
  int count = 0;
  const int returned = session.call("virDomainGetGuestInfo", [&] {
    return virDomainGetGuestInfo(domain, 0, &values, &count, 0);
  });
  if (returned < 0) return last_error("guest agent query failed");
  std::string text = text_of(values, count);
  virTypedParamsFree(values, count);
  return text;
}

// Writes the files of one set, and lists the failures in missing.txt when it is destroyed.
class Collection {
 public:
  Collection(DiagnosticsStore& files, const std::string& set_name, VmId vm)
      : files_(files), set_name_(set_name), vm_(vm) {}
  ~Collection() {
    if (!missing_.empty()) (void)files_.write(vm_, set_name_, "missing.txt", missing_);
  }
  Collection(const Collection&) = delete;
  Collection& operator=(const Collection&) = delete;

  void add(const char* file, const Result<std::string>& content) {
    if (!content) return skip(file, content.error().message);
    const Status written = files_.write(vm_, set_name_, file, content.value());
    if (!written) skip(file, written.error().message);
  }
  void skip(const std::string& file, const std::string& why) {
    missing_ += file + ": " + why + "\n";
  }

 private:
  DiagnosticsStore& files_;
  const std::string& set_name_;
  const VmId vm_;
  std::string missing_;
};

Status write_memory(Session& session, virDomainPtr domain, const std::string& path,
                    const Ticket& ticket) {
  if (ticket.claimed()) return Error{"the time limit expired before the dump began"};
  const int written = session.call("virDomainCoreDumpWithFormat", [&] {
    return virDomainCoreDumpWithFormat(domain, path.c_str(), VIR_DOMAIN_CORE_DUMP_FORMAT_RAW,
                                       VIR_DUMP_MEMORY_ONLY);
  });
  if (written == 0) return ok_status();
  const Error problem = last_error("cannot dump the guest's memory");
  ::unlink(path.c_str());  // a partial dump could be mistaken for a complete one
  return problem;
}

Status find_and_dump(Session& session, DiagnosticsStore& files, const std::string& set_name,
                     VmId vm, Clock::time_point deadline, const Ticket& ticket) {
  if (Status connected = session.ensure(deadline); !connected) return connected;
  const Domain domain = find_domain(session, vm);
  if (!domain) return last_error("cannot find domain " + vm.str());
  virDomainInfo info{};
  const int returned =
      session.call("virDomainGetInfo", [&] { return virDomainGetInfo(domain.get(), &info); });
  if (returned < 0) return last_error("cannot read the domain's memory size");
  const auto path = files.reserve(vm, set_name, "memory.elf",
                                  (std::uint64_t{info.maxMem} << 10) + kDisplayMemory);
  if (!path) return path.error();
  return write_memory(session, domain.get(), path.value(), ticket);
}

}  // namespace

Result<std::string> read_log_tail(const std::string& path, std::size_t limit) {
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  if (!file) return system_error(path, errno);
  struct stat found {};
  if (::fstat(file.get(), &found) != 0 || !S_ISREG(found.st_mode)) {
    return Error{path + " is not a regular file"};
  }
  const auto size = static_cast<std::size_t>(found.st_size);
  const std::size_t begin = size > limit ? size - limit : 0;
  std::string text(size - begin, '\0');
  const ssize_t got = ::pread(file.get(), text.data(), text.size(), static_cast<off_t>(begin));
  if (got < 0) return system_error(path, errno);
  text.resize(static_cast<std::size_t>(got));
  const std::size_t line = begin == 0 ? std::string::npos : text.find('\n');
  return sanitize_text(line == std::string::npos ? text : text.substr(line + 1), limit);
}

void collect_diagnostics(Session& session, DiagnosticsStore& files, const std::string& set_name,
                         VmId vm, const DiagnosticsRequest& request, Clock::time_point begun) {
  Collection all(files, set_name, vm);
  all.add(DiagnosticsStore::kReasonFile, text_of(request));
  const auto late = [&] { return Clock::now() - begun >= kLastDiagnosticsCall; };
  if (const Status connected = session.ensure(begun + kLastDiagnosticsCall); !connected) {
    return all.skip("all other files", connected.error().message);
  }
  const Domain domain = find_domain(session, vm);
  if (!domain) {
    return all.skip("all other files", last_error("cannot find domain " + vm.str()).message);
  }
  all.add("counters.txt", read_counters(session, domain.get()));
  const Text xml(
      session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain.get(), 0); }));
  const std::string serial = xml ? read_domain_facts(xml.get()).serial_log : "";
  if (!serial.empty()) all.add("serial.log", read_log_tail(serial, kSerialBytes));
  if (late()) return all.skip("screen.png, agent.txt", kTooSlow);
  all.add("screen.png", read_screen(session, domain.get()));
  if (!request.agent) return all.skip("agent.txt", "the guest agent does not respond");
  if (late()) return all.skip("agent.txt", kTooSlow);
  all.add("agent.txt", read_guest(session, domain.get()));
}

Status dump_memory(Session& session, DiagnosticsStore& files, const std::string& set_name, VmId vm,
                   Clock::time_point deadline, const Ticket& ticket) {
  Status dumped = find_and_dump(session, files, set_name, vm, deadline, ticket);
  if (!dumped) record_missing_dump(files, set_name, vm, dumped.error().message);
  return dumped;
}

void record_missing_dump(DiagnosticsStore& files, const std::string& set_name, VmId vm,
                         const std::string& why) {
  (void)files.write(vm, set_name, "memory.txt", "memory.elf: " + why + "\n");
}

}  // namespace clusterd::libvirt
