#include "clusterd/os/helper/sandbox.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sched.h>
#include <seccomp.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>

#include "clusterd/os/file.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd::helper {
namespace {

constexpr const char* kDescriptorCalls =
    "read readv pread64 write writev pwrite64 lseek openat close fstat newfstatat statx ftruncate "
    "fallocate fsync fdatasync "
    "poll ppoll select pselect6 epoll_create1 epoll_ctl epoll_wait epoll_pwait eventfd2 pipe2 "
    "accept accept4 recvfrom recvmsg sendto sendmsg shutdown getsockopt setsockopt getsockname "
    "getpeername "
    "brk mmap munmap mremap mprotect madvise "
    "futex set_robust_list rseq sched_yield sched_getaffinity prctl exit exit_group "
    "rt_sigaction rt_sigprocmask rt_sigreturn sigaltstack restart_syscall "
    "clock_gettime clock_nanosleep nanosleep gettimeofday time "
    "getpid gettid getuid geteuid getgid getegid getrandom getrusage";
// io_uring and clone3 are here because a filter cannot see what they do. Their users fall back to
// older calls.
constexpr const char* kAdministrativeCalls =
    "acct adjtimex bpf clock_adjtime clock_settime clone3 delete_module fanotify_init finit_module "
    "init_module io_uring_setup ioperm iopl kcmp kexec_file_load kexec_load open_by_handle_at "
    "perf_event_open pidfd_getfd process_vm_readv process_vm_writev ptrace quotactl reboot "
    "setdomainname sethostname setns settimeofday swapoff swapon syslog userfaultfd vhangup";
constexpr const char* kMountCalls =
    "chroot fsconfig fsmount fsopen fspick mount mount_setattr move_mount open_tree pivot_root "
    "umount2 unshare add_key keyctl request_key";

Error sandbox_error(const std::string& step) {
  return system_error("cannot " + step, errno);
}

void drop_priority() {
  if (::getpriority(PRIO_PROCESS, 0) < 0) ::setpriority(PRIO_PROCESS, 0, 0);
  std::ofstream("/proc/self/oom_score_adj") << "500\n";
}

// Mounts a tree that open_tree() has copied, and creates its mount point.
Status attach_tree(const std::string& path, const Descriptor& tree) {
  struct stat status {};
  if (::fstat(tree.get(), &status) != 0) return sandbox_error("examine " + path);
  const bool is_directory = S_ISDIR(status.st_mode);
  std::error_code ignored;  // move_mount() reports a missing mount point
  const std::filesystem::path target(path);
  std::filesystem::create_directories(is_directory ? target : target.parent_path(), ignored);
  if (!is_directory) Descriptor(::open(path.c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0644)).reset();
  return ::move_mount(tree.get(), "", AT_FDCWD, path.c_str(), MOVE_MOUNT_F_EMPTY_PATH) == 0
             ? ok_status()
             : sandbox_error("mount " + path);
}

// Returns whether another user could have chosen the file to which the links in `path` lead.
bool has_untrusted_link(const std::string& path) {
  const auto untrusted = check_path(path, 0);
  struct stat status {};
  // The owner of the file itself chooses only its content.
  return untrusted && (::lstat(untrusted->component.c_str(), &status) != 0 ||
                       S_ISDIR(status.st_mode) || S_ISLNK(status.st_mode));
}

// Returns whether another user or another host could have made `path` lead to `file`, which is open
// and has this `status`. A link on shared storage may lead only to a regular file of that storage.
bool is_redirected(const std::string& path, const Descriptor& file, const struct stat& status) {
  std::error_code ignored;  // then the name is empty, and counts as another one
  const auto name =
      std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(file.get()), ignored);
  const ResolvedPath expected = resolve_trusted_links(path);
  if (expected.shared_device && !S_ISREG(status.st_mode)) return true;
  return name != expected.path &&
         (expected.shared_device != status.st_dev || has_untrusted_link(path));
}

// Copies the mount of `path`. Returns a closed descriptor if the path does not exist. A file is
// examined and copied through one descriptor, so it cannot be replaced with a link in between.
Result<Descriptor> copy_tree(const std::string& path) {
  // Unlike open() with O_PATH, this call triggers an automount.
  const Descriptor place(::open_tree(AT_FDCWD, path.c_str(), OPEN_TREE_CLOEXEC));
  if (!place && errno == ENOENT) return Descriptor();
  struct stat status {};
  if (!place || ::fstat(place.get(), &status) != 0) return sandbox_error("open " + path);
  if (!S_ISDIR(status.st_mode) && is_redirected(path, place, status)) {
    return Error{path + " leads through a symbolic link or a device file that another host, or a " +
                 "user other than root, may have made. Name the file itself"};
  }
  Descriptor tree(::open_tree(place.get(), "",
                              OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE | AT_EMPTY_PATH));
  if (!tree) return sandbox_error("open " + path);
  return Result<Descriptor>(std::move(tree));
}

Status enter_new_root(const Sandbox& sandbox) {
  if (::unshare(CLONE_NEWNS) != 0 ||
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0) {
    return sandbox_error("create a mount namespace");
  }
  std::map<std::string, Descriptor> trees;  // a directory precedes the paths below it
  for (const auto* paths : {&sandbox.readable, &sandbox.writable}) {
    for (const std::string& path : *paths) {
      auto copied = copy_tree(path);
      if (!copied) return copied.error();
      Descriptor tree = std::move(copied).value();
      if (!tree) continue;
      mount_attr limits{.attr_set = MOUNT_ATTR_NOSUID};
      if (paths == &sandbox.readable) limits.attr_set |= MOUNT_ATTR_RDONLY;
      if (::mount_setattr(tree.get(), "", AT_EMPTY_PATH | AT_RECURSIVE, &limits, sizeof limits) !=
          0) {
        return sandbox_error("open " + path);
      }
      trees[path] = std::move(tree);
    }
  }
  // pivot_root() releases the host's mounts, but fails if the host runs from an initramfs.
  if (::mount("tmpfs", "/tmp", "tmpfs", MS_NOSUID | MS_NODEV, "mode=0755") != 0 ||
      ::chdir("/tmp") != 0 ||
      (::syscall(SYS_pivot_root, ".", ".") == 0 ? ::umount2(".", MNT_DETACH) : ::chroot(".")) !=
          0 ||
      ::chdir("/") != 0) {
    return sandbox_error("change the root directory");
  }
  const mode_t mask = ::umask(022);
  for (const auto& [path, tree] : trees) {
    if (Status attached = attach_tree(path, tree); !attached) return attached;
  }
  ::umask(mask);
  return ok_status();
}

// Needs the host's files. QEMU's user may depend on its other groups for access to a disk.
Status set_groups(const Account& user) {
  const passwd* entry = ::getpwuid(user.uid);
  const int result =
      entry != nullptr ? ::initgroups(entry->pw_name, user.gid) : ::setgroups(0, nullptr);
  return result == 0 && ::setresgid(user.gid, user.gid, user.gid) == 0
             ? ok_status()
             : sandbox_error("change the group");
}

// Changes the user, and keeps those of `wanted` that the process has, also across execve().
Status drop_privileges(uid_t uid, const std::vector<int>& wanted) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets{};
  std::vector<int> kept;
  for (int number = 0, held = 0; (held = ::prctl(PR_CAPBSET_READ, number, 0, 0, 0)) >= 0;
       ++number) {
    if (held == 0) continue;
    if (std::ranges::count(wanted, number) != 0) {
      auto& set = sets.at(static_cast<std::size_t>(CAP_TO_INDEX(number)));
      set.effective = set.inheritable = set.permitted |= 1U << (number % 32);
      kept.push_back(number);
    } else if (::prctl(PR_CAPBSET_DROP, number, 0, 0, 0) != 0) {
      return sandbox_error("drop a capability");
    }
  }
  // Another process of that user could otherwise read this one's memory.
  if (::prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) != 0 || ::setresuid(uid, uid, uid) != 0 ||
      ::syscall(SYS_capset, &header, sets.data()) != 0 ||
      ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0) {
    return sandbox_error("change the user");
  }
  for (const int number : kept) {
    if (::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, number, 0, 0) != 0) {
      return sandbox_error("keep a capability");
    }
  }
  return ok_status();
}

// Loading a filter also keeps the process from gaining privileges through execve().
Status filter_system_calls(SystemCalls calls) {
  const bool lists_permitted = calls == SystemCalls::descriptors;
  const std::uint32_t deny = SCMP_ACT_ERRNO(ENOSYS);
  const std::unique_ptr<void, decltype(&::seccomp_release)> filter(
      ::seccomp_init(lists_permitted ? deny : SCMP_ACT_ALLOW), &::seccomp_release);
  int result = filter ? 0 : -ENOMEM;
  const auto add = [&](const char* names, const std::vector<scmp_arg_cmp>& conditions = {}) {
    for (const std::string& name : command_words(names)) {
      if (result != 0) return;
      result =
          ::seccomp_rule_add_array(filter.get(), lists_permitted ? SCMP_ACT_ALLOW : deny,
                                   ::seccomp_syscall_resolve_name(name.c_str()),
                                   static_cast<unsigned>(conditions.size()), conditions.data());
    }
  };
  if (lists_permitted) {
    add(kDescriptorCalls);
    add("clone", {{0, SCMP_CMP_MASKED_EQ, CLONE_THREAD, CLONE_THREAD}});
    add("tgkill", {{0, SCMP_CMP_EQ, static_cast<scmp_datum_t>(::getpid()), 0}});  // for abort()
    add("fcntl", {{1, SCMP_CMP_LE, F_SETFL, 0}});  // F_SETOWN could signal another process
    add("fcntl", {{1, SCMP_CMP_EQ, F_SETLK, 0}});
  } else {
    add(kAdministrativeCalls);
    add("clone", {{0, SCMP_CMP_MASKED_EQ, CLONE_NEWUSER, CLONE_NEWUSER}});
    // A network namespace does not confine these sockets, which reach the guests of the host.
    add("socket", {{0, SCMP_CMP_MASKED_EQ, UINT32_MAX, AF_VSOCK}});
    if (calls == SystemCalls::ordinary) add(kMountCalls);
  }
  if (result == 0) result = ::seccomp_load(filter.get());
  return result == 0 ? ok_status() : system_error("cannot filter the system calls", -result);
}

}  // namespace

Status enter_sandbox(const Sandbox& sandbox) {
  if (!sandbox.keeps_priority) drop_priority();
  if (::geteuid() != 0) return filter_system_calls(sandbox.calls);
  Status done = sandbox.user.uid == 0 ? ok_status() : set_groups(sandbox.user);
  // Inherited sockets stay in the network in which they were created.
  if (done && !sandbox.network && ::unshare(CLONE_NEWNET) != 0) {
    return sandbox_error("create a network namespace");
  }
  if (done && !sandbox.all_files) done = enter_new_root(sandbox);
  if (done && (sandbox.user.uid != 0 || !sandbox.all_capabilities)) {
    done = drop_privileges(sandbox.user.uid, sandbox.capabilities);
  }
  return done ? filter_system_calls(sandbox.calls) : done;
}

Status end_with_caller() {
  return ::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0 ? ok_status()
                                                          : sandbox_error("watch the caller");
}

}  // namespace clusterd::helper
