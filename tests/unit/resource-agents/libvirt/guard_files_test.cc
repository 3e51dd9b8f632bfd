#include "resource-agents/libvirt/files/guard_files.h"

#include <elf.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "resource-agents/libvirt/inventory/process_scan.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace guard_files_test {

using namespace clusterd;
using namespace clusterd::libvirt;

namespace {

VmId vm() {
  return VmId{*Uuid::parse("11111111-2222-3333-4444-555555555555")};
}
OpId op(std::uint64_t index) {
  return OpId{Epoch(1), LogIndex(index)};
}

std::string content(const std::string& path) {
  std::ifstream file(path);
  std::stringstream text;
  text << file.rdbuf();
  return text.str();
}

void write(const std::string& path, const std::string& text) {
  std::filesystem::create_directories(std::filesystem::path(path).parent_path());
  std::ofstream(path, std::ios::binary) << text;
}

// Adds a process without a command line to a fake /proc. Its only thread is in `state` and has
// `file` open. Returns the thread's directory.
std::string add_killed_process(const std::string& proc, int pid, char state,
                               const std::string& file) {
  const std::string thread = proc + "/" + std::to_string(pid) + "/task/" + std::to_string(pid + 1);
  write(thread + "/stat", std::to_string(pid + 1) + " (a) R) " + state + " 1 4036 4036 0 -1 0\n");
  std::filesystem::create_directory(thread + "/fd");
  std::filesystem::create_symlink(file, thread + "/fd/5");
  return thread;
}

}  // namespace

TEST_CASE("grants: a grant contains its operation and only its owner can read it") {
  const test::TemporaryFolder run;
  Grants grants(run.path);
  REQUIRE(grants.issue(vm(), op(5)).ok());
  const std::string path = run.path + "/grants/" + vm().str();
  CHECK(content(path) == "1.5\n");
  struct stat found {};
  REQUIRE(::stat(path.c_str(), &found) == 0);
  CHECK((found.st_mode & 0777) == 0600);
  REQUIRE(grants.revoke(vm(), op(5)).ok());
  CHECK_FALSE(std::filesystem::exists(path));
}

TEST_CASE("grants: a revoked operation, or an earlier one, cannot obtain a grant") {
  const test::TemporaryFolder run;
  Grants grants(run.path);
  REQUIRE(grants.revoke(vm(), op(5)).ok());
  CHECK_FALSE(grants.issue(vm(), op(5)).ok());
  CHECK_FALSE(grants.issue(vm(), op(4)).ok());
  CHECK(grants.issue(vm(), op(6)).ok());
}

TEST_CASE("grants: revoking an old operation keeps the grant of a newer one") {
  const test::TemporaryFolder run;
  Grants grants(run.path);
  REQUIRE(grants.issue(vm(), op(5)).ok());
  REQUIRE(grants.issue(vm(), op(6)).ok());
  REQUIRE(grants.revoke(vm(), op(5)).ok());
  CHECK(content(run.path + "/grants/" + vm().str()) == "1.6\n");
}

TEST_CASE("grants: the grant of an earlier daemon can be revoked") {
  const test::TemporaryFolder run;
  REQUIRE(Grants(run.path).issue(vm(), op(9)).ok());
  Grants restarted(run.path);
  REQUIRE(restarted.revoke(vm(), op(9)).ok());
  CHECK_FALSE(std::filesystem::exists(run.path + "/grants/" + vm().str()));
}

TEST_CASE("grants: clear removes the grants of an earlier daemon") {
  const test::TemporaryFolder run;
  CHECK(Grants(run.path).clear().ok());  // no directory yet
  REQUIRE(Grants(run.path).issue(vm(), op(9)).ok());
  REQUIRE(Grants(run.path).clear().ok());
  CHECK(std::filesystem::is_empty(run.path + "/grants"));
}

TEST_CASE("protection: the set survives a restart and ignores other file names") {
  const test::TemporaryFolder state;
  Protection protection(state.path + "/deep");
  REQUIRE(protection.load().ok());  // nothing there yet
  CHECK(protection.all().empty());
  protection.add(vm());
  REQUIRE(protection.write().ok());
  protection.add(vm());
  REQUIRE(protection.write().ok());
  std::ofstream(state.path + "/deep/protected/readme") << "x";
  Protection again(state.path + "/deep");
  REQUIRE(again.load().ok());
  CHECK(again.all() == std::set<VmId>{vm()});
  // An operator removes the file, and the VM is declared again.
  REQUIRE(std::filesystem::remove(state.path + "/deep/protected/" + vm().str()));
  again.add(vm());
  REQUIRE(again.write().ok());
  CHECK(std::filesystem::exists(state.path + "/deep/protected/" + vm().str()));
}

TEST_CASE("protection: writing fails until the directory can be written") {
  const test::TemporaryFolder state;
  std::ofstream(state.path + "/protected") << "a file";
  Protection protection(state.path);
  protection.add(vm());
  CHECK_FALSE(protection.write().ok());
  CHECK_FALSE(protection.write().ok());
  REQUIRE(std::filesystem::remove(state.path + "/protected"));
  REQUIRE(protection.write().ok());
  CHECK(std::filesystem::exists(state.path + "/protected/" + vm().str()));
}

TEST_CASE("process scan: a process that carries -uuid is found, a bare UUID is not") {
  const auto fake_qemu = VmId{*Uuid::parse("aaaaaaaa-0000-4000-8000-00000000beef")};
  const auto bare = VmId{*Uuid::parse("aaaaaaaa-0000-4000-8000-00000000dead")};
  const pid_t child = ::fork();
  if (child == 0) {
    ::execl("/bin/sh", "qemu-system-x86_64", "-c", "kill -STOP $$", "guest", "-uuid",
            fake_qemu.str().c_str(), "-name", bare.str().c_str(), nullptr);
    ::_exit(127);
  }
  REQUIRE(child > 0);
  // Until exec has happened the child shows this program's own arguments.
  std::map<VmId, pid_t> found;
  for (int tries = 0; tries < 1000 && found.count(fake_qemu) == 0; ++tries) {
    const auto scan = processes_by_uuid(std::nullopt);
    REQUIRE(scan.ok());
    found = scan.value();
  }
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  REQUIRE(found.count(fake_qemu) == 1);
  CHECK(found.at(fake_qemu) == child);
  CHECK(found.count(bare) == 0);
  const auto after = processes_by_uuid(std::nullopt);
  REQUIRE(after.ok());
  CHECK(after.value().count(fake_qemu) == 0);
  CHECK_FALSE(processes_by_uuid(std::nullopt, "/nowhere").ok());
}

TEST_CASE("process scan: only root and QEMU's users count, and only outside containers") {
  struct Case {
    const char* uids;  // real, effective, saved, file system
    const char* pids;  // in each PID namespace
    unsigned long started_by;
    bool counts;
  };
  const Case one = GENERATE(Case{"0 0 0 0", "9 7", 0, true},  // root
                            Case{"107 107 107 107", "9 7", 107, true},
                            Case{"1000 1000 1000 1000", "9 7", 1000, false},
                            Case{"1000 0 0 0", "9 7", 1000, false},  // setuid
                            Case{"0 0 0 0", "9 7", 1000, false},     // setuid, then setresuid
                            Case{"0 0 0 0", "9 7 1", 0, false});     // in a container
  CAPTURE(one.uids, one.pids, one.started_by);
  const test::TemporaryFolder proc;
  write(proc.path + "/self/status", "Name:\tclusterd\nNSpid:\t8\t6\n");
  write(proc.path + "/7/status",
        std::string("Name:\tUid: 0\nUid:\t") + one.uids + "\nNSpid:\t" + one.pids + "\n");
  write(proc.path + "/7/cmdline", std::string("qemu\0-uuid\0", 11) + vm().str());
  const unsigned long auxv[] = {AT_UID, one.started_by, AT_EUID, 0, AT_NULL, 0};
  write(proc.path + "/7/auxv", std::string(reinterpret_cast<const char*>(auxv), sizeof auxv));
  CHECK(processes_by_uuid(std::set<uid_t>{107}, proc.path).value().contains(vm()) == one.counts);
  const bool contained = std::string(one.pids) == "9 7 1";
  CHECK(processes_by_uuid(std::nullopt, proc.path).value().contains(vm()) == !contained);
}

TEST_CASE("process scan: another user's process is not read beyond its status") {
  const test::TemporaryFolder proc;
  add_killed_process(proc.path, 500, 'D', "/run/libvirt/qemu/vm1.pid");
  std::filesystem::create_symlink("cmdline", proc.path + "/500/cmdline");  // reading it fails
  write(proc.path + "/500/status", "Name:\tqemu\nUid:\t1000\t1000\t1000\t1000\n");
  CHECK(processes_by_uuid(std::set<uid_t>{107}, proc.path).ok());
  CHECK_FALSE(processes_by_uuid(std::set<uid_t>{1000}, proc.path).ok());
  // The same user's sudo has root's real uid.
  write(proc.path + "/500/status", "Name:\tsudo\nUid:\t0\t0\t0\t0\n");
  const unsigned long auxv[] = {AT_UID, 1000, AT_EUID, 0, AT_NULL, 0};
  write(proc.path + "/500/auxv", std::string(reinterpret_cast<const char*>(auxv), sizeof auxv));
  CHECK(processes_by_uuid(std::set<uid_t>{107}, proc.path).ok());
}

TEST_CASE("process scan: a killed QEMU that is blocked on I/O is never taken for absent") {
  const test::TemporaryFolder proc;
  const std::string number = "/run/libvirt/qemu/vm1.pid (deleted)";
  add_killed_process(proc.path, 100, 'Z', number);               // a zombie
  add_killed_process(proc.path, 300, 'D', "/backup/vm1.qcow2");  // qemu-img
  write(proc.path + "/400/cmdline", "");                         // exits during the scan
  const auto without_qemu = processes_by_uuid(std::nullopt, proc.path);
  REQUIRE(without_qemu.ok());
  CHECK(without_qemu.value().empty());
  std::string thread;
  for (const char state : {'R', 'D'}) {  // R: it has freed its memory and is about to block
    std::filesystem::remove_all(proc.path + "/500");
    thread = add_killed_process(proc.path, 500, state, number);
    const auto unidentified = processes_by_uuid(std::nullopt, proc.path);
    REQUIRE_FALSE(unidentified.ok());
    CHECK(unidentified.error().message.find("domain vm1 ") != std::string::npos);
  }
  write(thread + "/attr/current", "libvirt-" + vm().str() + " (enforce)\n");
  const auto labelled = processes_by_uuid(std::nullopt, proc.path);
  REQUIRE(labelled.ok());
  CHECK(labelled.value() == std::map<VmId, pid_t>{{vm(), 500}});
  // A thread that is blocked in a write still has its command line.
  const auto writer = VmId{*Uuid::parse("aaaaaaaa-0000-4000-8000-00000000feed")};
  write(add_killed_process(proc.path, 600, 'D', number) + "/cmdline",
        "qemu-system-x86_64" + std::string("\0-uuid\0", 7) + writer.str() + '\0');
  const auto both = processes_by_uuid(std::nullopt, proc.path);
  REQUIRE(both.ok());
  CHECK(both.value() == std::map<VmId, pid_t>{{vm(), 500}, {writer, 600}});
  // A symlink loop stands for any read error of a live process.
  std::filesystem::create_directory(proc.path + "/700");
  std::filesystem::create_symlink("cmdline", proc.path + "/700/cmdline");
  CHECK_FALSE(processes_by_uuid(std::nullopt, proc.path).ok());
}

}  // namespace guard_files_test
