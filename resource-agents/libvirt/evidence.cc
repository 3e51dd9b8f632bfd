#include "resource-agents/libvirt/evidence.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string_view>

#include "clusterd/ports/hypervisor.h"
#include "clusterd/base/text.h"
#include "resource-agents/libvirt/agent_calls.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/screenshot.h"

namespace clusterd::libvirt {
namespace {

constexpr std::size_t kSerialBytes = 64UL * 1024;
constexpr Duration kAgentTime{1000};
constexpr std::uint64_t kDisplayMemory = 64UL << 20;  // is dumped, too; few guests have more

struct FreeText {
  void operator()(char* text) const { std::free(text); }  // NOLINT: libvirt allocates by malloc
};
using Text = std::unique_ptr<char, FreeText>;

struct FreeStream {
  void operator()(virStreamPtr stream) const { virStreamFree(stream); }
};
using Stream = std::unique_ptr<virStream, FreeStream>;

std::string text_of(const Findings& findings) {
  std::string text = findings.verdict + "\n\nVM " + findings.name + "\n";
  for (const std::string& check : findings.checks) text += check + "\n";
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

// Memory, processors, disks, interfaces; not what a busy monitor would have to tell.
Result<std::string> read_counters(Session& session, virDomainPtr domain) {
  virDomainPtr list[] = {domain, nullptr};
  virDomainStatsRecordPtr* records = nullptr;
  const int count = session.call("virDomainListGetStats", [&] {
    return virDomainListGetStats(list, 0, &records, VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  });
  if (count < 0) return last_error("read its counters");
  std::string text;
  for (int i = 0; i < count; ++i) text += text_of(records[i]->params, records[i]->nparams);
  virDomainStatsRecordListFree(records);
  return text;
}

int take_bytes(virStreamPtr, const char* data, std::size_t size, void* into) {
  auto& bytes = *static_cast<std::string*>(into);
  if (bytes.size() + size > kLargestScreen) return -1;
  bytes.append(data, size);
  return static_cast<int>(size);
}

Result<std::string> read_screen(Session& session, virDomainPtr domain) {
  const Stream stream(virStreamNew(session.connection(), 0));
  if (!stream) return last_error("open a stream");
  const Text kind(session.call("virDomainScreenshot",
                               [&] { return virDomainScreenshot(domain, stream.get(), 0, 0); }));
  if (!kind) return last_error("take a picture of its screen");
  std::string bytes;
  const int received = session.call(
      "virStreamRecvAll", [&] { return virStreamRecvAll(stream.get(), take_bytes, &bytes); });
  if (received < 0) return last_error("receive the picture of its screen");
  virStreamFinish(stream.get());
  if (std::strcmp(kind.get(), "image/png") == 0) return bytes;
  return png_of_ppm(bytes);
}

// Who is logged in, its clock, its file systems and how full they are.
Result<std::string> read_guest(Session& session, virDomainPtr domain) {
  if (!bound_the_wait(session, domain, kAgentTime)) return last_error("set the agent's timeout");
  virTypedParameterPtr values = nullptr;
  int count = 0;
  const int told = session.call("virDomainGetGuestInfo", [&] {
    return virDomainGetGuestInfo(domain, 0, &values, &count, 0);
  });
  if (told < 0) return last_error("ask its agent");
  std::string text = text_of(values, count);
  virTypedParamsFree(values, count);
  return text;
}

// Writes what is there, and notes what is not.
class Collection {
 public:
  Collection(EvidenceFiles& files, const std::string& evidence, VmId vm)
      : files_(files), evidence_(evidence), vm_(vm) {}
  ~Collection() {
    if (!missing_.empty()) (void)files_.write(vm_, evidence_, "missing.txt", missing_);
  }
  Collection(const Collection&) = delete;
  Collection& operator=(const Collection&) = delete;

  void add(const char* file, const Result<std::string>& content) {
    if (!content) return miss(file, content.error().message);
    const Status written = files_.write(vm_, evidence_, file, content.value());
    if (!written) miss(file, written.error().message);
  }
  void miss(const std::string& file, const std::string& why) {
    missing_ += file + ": " + why + "\n";
  }

 private:
  EvidenceFiles& files_;
  const std::string& evidence_;
  const VmId vm_;
  std::string missing_;
};

}  // namespace

Result<std::string> last_lines(const std::string& path, std::size_t limit) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  if (fd < 0) return Error{path + ": " + std::strerror(errno)};
  struct stat found {};
  if (::fstat(fd, &found) != 0 || !S_ISREG(found.st_mode)) {
    ::close(fd);
    return Error{path + " is no regular file"};
  }
  const auto size = static_cast<std::size_t>(found.st_size);
  const std::size_t begin = size > limit ? size - limit : 0;
  std::string text(size - begin, '\0');
  const ssize_t got = ::pread(fd, text.data(), text.size(), static_cast<off_t>(begin));
  const int problem = errno;
  ::close(fd);
  if (got < 0) return Error{path + ": " + std::strerror(problem)};
  text.resize(static_cast<std::size_t>(got));
  const std::size_t line = begin == 0 ? std::string::npos : text.find('\n');
  return tidy_text(line == std::string::npos ? text : text.substr(line + 1), limit);
}

void collect_evidence(Session& session, EvidenceFiles& files, const std::string& evidence, VmId vm,
                      const Findings& findings, Clock::time_point begun) {
  Collection all(files, evidence, vm);
  all.add(EvidenceFiles::kVerdict, text_of(findings));
  const auto late = [&] { return Clock::now() - begun >= kEvidenceBegins; };
  if (const Status connected = session.ensure(begun + kEvidenceBegins); !connected) {
    return all.miss("the rest", connected.error().message);
  }
  const Domain domain(session.call("virDomainLookupByUUID", [&] {
    return virDomainLookupByUUID(session.connection(), vm.uuid.bytes.data());
  }));
  if (!domain) return all.miss("the rest", last_error("look up " + vm.str()).message);
  all.add("counters.txt", read_counters(session, domain.get()));
  const Text xml(
      session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain.get(), 0); }));
  const std::string serial = xml ? read_domain_facts(xml.get()).serial_log : "";
  if (!serial.empty()) all.add("serial.log", last_lines(serial, kSerialBytes));
  if (late()) return all.miss("screen.png, agent.txt", "libvirt was too slow");
  all.add("screen.png", read_screen(session, domain.get()));
  if (!findings.agent) return all.miss("agent.txt", "its agent is silent");
  if (late()) return all.miss("agent.txt", "libvirt was too slow");
  all.add("agent.txt", read_guest(session, domain.get()));
}

namespace {

Status write_memory(Session& session, virDomainPtr domain, const std::string& path,
                    const Ticket& ticket) {
  if (ticket.claimed()) return Error{"no time was left"};
  const int written = session.call("virDomainCoreDumpWithFormat", [&] {
    return virDomainCoreDumpWithFormat(domain, path.c_str(), VIR_DOMAIN_CORE_DUMP_FORMAT_RAW,
                                       VIR_DUMP_MEMORY_ONLY);
  });
  if (written == 0) return ok_status();
  const Error problem = last_error("dump its memory");
  ::unlink(path.c_str());  // a part would pass for the whole
  return problem;
}

Status find_and_dump(Session& session, EvidenceFiles& files, const std::string& evidence, VmId vm,
                     Clock::time_point deadline, const Ticket& ticket) {
  if (Status connected = session.ensure(deadline); !connected) return connected;
  const Domain domain(session.call("virDomainLookupByUUID", [&] {
    return virDomainLookupByUUID(session.connection(), vm.uuid.bytes.data());
  }));
  if (!domain) return last_error("look up " + vm.str());
  virDomainInfo info{};
  const int told =
      session.call("virDomainGetInfo", [&] { return virDomainGetInfo(domain.get(), &info); });
  if (told < 0) return last_error("ask for its memory");
  const auto path = files.room_for(vm, evidence, "memory.elf",
                                   (std::uint64_t{info.maxMem} << 10) + kDisplayMemory);
  if (!path) return path.error();
  return write_memory(session, domain.get(), path.value(), ticket);
}

}  // namespace

Status dump_memory(Session& session, EvidenceFiles& files, const std::string& evidence, VmId vm,
                   Clock::time_point deadline, const Ticket& ticket) {
  Status dumped = find_and_dump(session, files, evidence, vm, deadline, ticket);
  if (!dumped) miss_memory(files, evidence, vm, dumped.error().message);
  return dumped;
}

void miss_memory(EvidenceFiles& files, const std::string& evidence, VmId vm,
                 const std::string& why) {
  (void)files.write(vm, evidence, "memory.txt", "memory.elf: " + why + "\n");
}

}  // namespace clusterd::libvirt
