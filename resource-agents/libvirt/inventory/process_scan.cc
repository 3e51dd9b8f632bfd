#include "resource-agents/libvirt/inventory/process_scan.h"

#include <elf.h>
#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <optional>
#include <sstream>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "clusterd/os/descriptor.h"

namespace clusterd::libvirt {
namespace {

// QEMU's command line is a few kilobytes long. Linux allows 2 MiB by default.
constexpr std::size_t kMaxProcFileBytes = 4U << 20;

// Records a read error, because an unreadable process may be a QEMU. Ignores processes that have
// exited, and EACCES, which kernel threads return to a caller that is not root.
void record_read_error(std::string& problem, const std::string& path, const std::error_code& why) {
  const bool harmless = why.value() == ENOENT || why.value() == ESRCH || why.value() == EACCES;
  if (!harmless) problem = fmt::format("cannot read {}: {}", path, why.message());
}

std::string read_file(const std::string& path, std::string& problem) {
  std::string content;
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) {
    record_read_error(problem, path, {errno, std::generic_category()});
    return content;
  }
  std::array<char, 16384> buffer;
  while (content.size() < kMaxProcFileBytes) {
    const auto got = ::read(file.get(), buffer.data(), buffer.size());
    if (got < 0 && errno == EINTR) continue;
    if (got <= 0) break;
    content.append(buffer.data(), static_cast<std::size_t>(got));
  }
  return content;
}

std::optional<Uuid> uuid_argument(std::string_view command_line) {
  bool next_is_uuid = false;
  while (!command_line.empty()) {
    const auto end = command_line.find('\0');
    const auto argument = command_line.substr(0, end);
    if (next_is_uuid) return Uuid::parse(argument);
    next_is_uuid = argument == "-uuid";
    if (end == std::string_view::npos) break;
    command_line.remove_prefix(end + 1);
  }
  return std::nullopt;
}

// Returns the numeric entries of a /proc directory: processes, threads or file descriptors.
std::vector<std::string> numbers_in(const std::string& folder, std::string& problem) {
  std::vector<std::string> found;
  std::error_code failed;
  std::filesystem::directory_iterator entry(folder, failed);
  for (; !failed && entry != end(entry); entry.increment(failed)) {
    std::string name = entry->path().filename();
    if (name.front() >= '0' && name.front() <= '9') found.push_back(std::move(name));
  }
  if (failed) record_read_error(problem, folder, failed);
  return found;
}

// Returns the letter of the thread's state, or 0 if it cannot be read.
char thread_state(const std::string& thread, std::string& problem) {
  const std::string stat = read_file(thread + "/stat", problem);  // "4036 (NAME) D 1 ..."
  const std::string rest = stat.substr(std::min(stat.rfind(')'), stat.size()));
  return rest.size() > 2 ? rest[2] : '\0';
}

// Returns a field of a `stat` file by its number in proc_pid_stat(5), or 0 if it cannot be read.
std::uint64_t stat_number(const std::string& thread, int field) {
  std::string unreadable;
  const std::string stat = read_file(thread + "/stat", unreadable);
  std::istringstream fields(stat.substr(std::min(stat.rfind(')'), stat.size())));
  std::string skipped;
  for (int next = 2; next < field; ++next) fields >> skipped;
  std::uint64_t number = 0;
  return fields >> number ? number : 0;
}

// Returns true if the thread is blocked on I/O (D), or is running and may be about to block (R).
bool is_in_kernel(const std::string& thread, std::string& problem) {
  const char state = thread_state(thread, problem);
  return state == 'D' || state == 'R';
}

// Returns whether `test(directory of the thread, problem)` holds for a thread of the process.
template <class Test>
bool has_thread(pid_t pid, const std::string& proc_directory, const Test& test) {
  std::string unreadable;
  const std::string threads = fmt::format("{}/{}/task/", proc_directory, pid);
  return std::ranges::any_of(numbers_in(threads, unreadable), [&](const std::string& number) {
    return test(threads + number, unreadable);
  });
}

// Returns the domain name from the PID file that every QEMU keeps open, or an empty string.
std::string domain_of(const std::string& thread, std::string& problem) {
  for (const std::string& number : numbers_in(thread + "/fd", problem)) {
    std::error_code closed;
    const auto file = std::filesystem::read_symlink(thread + "/fd/" + number, closed);
    if (file.parent_path() == "/run/libvirt/qemu") return file.stem();  // "NAME.pid (deleted)"
  }
  return {};
}

// Returns the UUID of a killed QEMU that is blocked on disk I/O, or nullopt for any other process.
// A thread that is blocked in a write still has its command line. With io='native' the command line
// is already gone, but the AppArmor label is still "libvirt-UUID (enforce)".
std::optional<Uuid> uuid_of_killed_qemu(const std::string& process, std::string& problem) {
  static constexpr std::string_view kLabel = "libvirt-";
  for (const std::string& number : numbers_in(process + "/task", problem)) {
    const std::string thread = process + "/task/" + number;
    auto uuid = uuid_argument(read_file(thread + "/cmdline", problem));
    if (uuid) return uuid;
    if (!is_in_kernel(thread, problem)) continue;
    const std::string label = read_file(thread + "/attr/current", problem);
    if (label.starts_with(kLabel)) uuid = Uuid::parse(label.substr(kLabel.size(), 36));
    if (uuid) return uuid;
    const std::string domain = domain_of(thread, problem);
    if (domain.empty()) continue;
    problem = fmt::format(
        "the QEMU process of domain {} (thread {}) was killed but is blocked on disk I/O, and its "
        "UUID cannot be determined; check the node's storage",
        domain, number);
  }
  return std::nullopt;
}

// The numbers on the line `key` of a /proc/PID/status. A process cannot forge such a line, because
// the kernel escapes a newline in its name.
std::vector<unsigned long> status_numbers(const std::string& status, const std::string& key) {
  std::vector<unsigned long> numbers;
  const auto line = status.find("\n" + key + ":");
  if (line == std::string::npos) return numbers;
  const auto begin = line + key.size() + 2;
  std::istringstream text(status.substr(begin, status.find('\n', begin) - begin));
  for (unsigned long number = 0; text >> number;) numbers.push_back(number);
  return numbers;
}

bool may_run_qemu(unsigned long user, const QemuUsers& users) {
  return user == 0 || !users || users->contains(static_cast<uid_t>(user));
}

// True only if `status` proves that the process is no QEMU of this host. The real uid decides: the
// effective one is root's in a setuid program, and the owner of /proc/PID is root for any process
// that makes itself non-dumpable. The kernel reports uids in the reader's user namespace.
bool is_foreign(const std::string& status, const QemuUsers& users, std::size_t own_depth) {
  const auto uids = status_numbers(status, "Uid");
  if (!uids.empty() && !may_run_qemu(uids.front(), users)) return true;
  return own_depth > 0 && status_numbers(status, "NSpid").size() > own_depth;
}

// True if a user that cannot run QEMU started the process as a setuid program. is_foreign() misses
// those that set their real uid to 0, such as sudo at its prompt; auxv keeps the uids of the exec.
bool is_foreign_setuid(const std::string& process, const QemuUsers& users, std::string& problem) {
  const std::string vector = read_file(process + "/auxv", problem);
  std::optional<unsigned long> real;
  std::optional<unsigned long> effective;
  std::array<unsigned long, 2> entry{};  // type and value
  for (std::size_t at = 0; at + sizeof entry <= vector.size(); at += sizeof entry) {
    std::memcpy(entry.data(), vector.data() + at, sizeof entry);
    if (entry[0] == AT_UID) real = entry[1];
    if (entry[0] == AT_EUID) effective = entry[1];
  }
  return real && effective && real != effective && !may_run_qemu(*real, users);
}

}  // namespace

Result<std::map<VmId, pid_t>> processes_by_uuid(const QemuUsers& users,
                                                const std::string& proc_directory) {
  std::string problem;
  std::map<VmId, pid_t> found;
  const auto processes = numbers_in(proc_directory, problem);
  const std::size_t own_depth =
      status_numbers(read_file(proc_directory + "/self/status", problem), "NSpid").size();
  for (const std::string& pid : processes) {
    const std::string process = proc_directory + "/" + pid;
    // The status comes first: reading it cannot block, whereas a user can make the read of a
    // command line block forever. If the pid is reused in between, the next scan corrects that.
    if (is_foreign(read_file(process + "/status", problem), users, own_depth)) continue;
    // If a setuid process exits first, this check misses it, but its command line is gone too.
    if (is_foreign_setuid(process, users, problem)) continue;
    const std::string line = read_file(process + "/cmdline", problem);
    const auto uuid = line.empty() ? uuid_of_killed_qemu(process, problem) : uuid_argument(line);
    if (uuid) found.emplace(VmId{*uuid}, std::stoi(pid));
  }
  if (processes.empty()) problem = "there are no processes in " + proc_directory;
  if (!problem.empty()) return Error{problem};
  return found;
}

std::optional<VmId> vm_of_process(pid_t pid, const std::string& proc_directory) {
  std::string unreadable;
  const auto uuid =
      uuid_argument(read_file(fmt::format("{}/{}/cmdline", proc_directory, pid), unreadable));
  return uuid ? std::optional(VmId{*uuid}) : std::nullopt;
}

// An exiting process gives up its memory first, and its status then has no size.
bool is_exiting(pid_t pid, const std::string& proc_directory) {
  std::string unreadable;
  const std::string status =
      read_file(fmt::format("{}/{}/status", proc_directory, pid), unreadable);
  return !status.empty() && status_numbers(status, "VmSize").empty() &&
         has_thread(pid, proc_directory, is_in_kernel);
}

bool has_ended(pid_t pid, const std::string& proc_directory) {
  constexpr int kFlagsField = 9;
  constexpr int kThreadsField = 20;
  constexpr std::uint64_t kExitingFlag = 0x4;  // PF_EXITING, which is never cleared
  const auto exits = [](const std::string& thread) {
    return (stat_number(thread, kFlagsField) & kExitingFlag) != 0;
  };
  const std::string process = fmt::format("{}/{}", proc_directory, pid);
  if (!exits(process)) return ::access(process.c_str(), F_OK) != 0 && errno == ENOENT;
  std::string unreadable;
  std::vector<std::string> exiting = numbers_in(process + "/task", unreadable);
  const auto is_other = [&](const std::string& id) { return !exits(process + "/task/" + id); };
  std::erase_if(exiting, is_other);
  // A listing can miss threads while others disappear. Those that were exiting before the count,
  // and still exist after it, must therefore be all that were counted.
  const std::uint64_t threads = stat_number(process, kThreadsField);
  std::erase_if(exiting, is_other);
  return threads != 0 && exiting.size() == threads;
}

bool waits_for_storage(pid_t pid, const std::string& proc_directory) {
  return has_thread(pid, proc_directory, [](const std::string& thread, std::string& problem) {
    return thread_state(thread, problem) == 'D' ||
           read_file(thread + "/wchan", problem).starts_with("request_wait_answer");
  });
}

// Source of the format: proc_pid_stat(5).
std::map<pid_t, RunningThread> running_threads(pid_t pid, const std::string& proc_directory) {
  constexpr int kFieldsBeforeTimes = 10;
  std::map<pid_t, RunningThread> found;
  std::string unreadable;
  const std::string threads = fmt::format("{}/{}/task/", proc_directory, pid);
  for (const std::string& number : numbers_in(threads, unreadable)) {
    const std::string stat = read_file(threads + number + "/stat", unreadable);
    const std::size_t begin = stat.find('(') + 1;
    const std::size_t end = stat.rfind(')');
    if (end == std::string::npos) continue;
    std::istringstream fields(stat.substr(end + 1));
    std::string word;
    if (!(fields >> word) || word != "R") continue;
    for (int field = 0; field < kFieldsBeforeTimes; ++field) fields >> word;
    std::uint64_t user = 0;
    std::uint64_t system = 0;
    fields >> user >> system;
    found[std::stoi(number)] = {stat.substr(begin, end - begin), user + system};
  }
  return found;
}

}  // namespace clusterd::libvirt
