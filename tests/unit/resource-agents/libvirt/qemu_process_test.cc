#include "resource-agents/libvirt/inventory/qemu_process.h"

#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "resource-agents/libvirt/inventory/process_scan.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::libvirt::qemu_process_test {

constexpr const char* kUuid = "7d0c6b1e-5a0f-4f4e-9d5e-000000000002";

struct Files {
  void write(const std::string& name, const std::string& text) const {
    const std::filesystem::path file = root + "/" + name;
    std::filesystem::create_directories(file.parent_path());
    std::ofstream(file) << text;
  }

  test::TemporaryFolder directory;
  std::string root = directory.path;
};

TEST_CASE_METHOD(Files, "qemu process: a recorded pid that another program has is not opened") {
  write("web.xml", "<domstatus pid='" + std::to_string(::getpid()) + "'><domain><uuid>" + kUuid +
                       "</uuid></domain></domstatus>");
  write("broken.xml", "<domstatus");
  write("web.pid", "1");
  const auto domains = recorded_domains(root);
  REQUIRE(domains.value().size() == 1);
  const RecordedDomain& web = domains.value().front();
  CHECK(web.name == "web");
  CHECK(web.vm.str() == kUuid);
  CHECK(web.pid == ::getpid());
  CHECK_FALSE(open_qemu(web).has_value());
}

TEST_CASE_METHOD(Files, "qemu process: a stopped or spinning thread waits for no storage") {
  write("7/task/7/stat", "7 (a) D (b) T 1");
  write("7/task/8/stat", "8 (vm-a-very-long-) R 1");
  write("7/task/8/comm", "vm-a-very-long-\n");
  CHECK_FALSE(waits_for_storage(7, root));
  CHECK(has_running_thread(7, "vm-a-very-long-name", root));
  CHECK_FALSE(has_running_thread(7, "vm-a", root));
  write("7/task/8/stat", "8 (worker) D 1");
  CHECK(waits_for_storage(7, root));
  CHECK_FALSE(has_running_thread(7, "vm-a-very-long-name", root));
  write("7/task/8/stat", "8 (worker) S 1");
  write("7/task/8/wchan", "request_wait_answer");
  CHECK(waits_for_storage(7, root));
}

TEST_CASE_METHOD(Files, "qemu process: it is exiting from the loss of its memory until it ends") {
  write("7/task/7/stat", "7 (qemu) D 1");
  write("7/status", "Name:\tqemu\nVmSize:\t100 kB\n");
  CHECK_FALSE(is_exiting(7, root));
  write("7/status", "Name:\tqemu\n");
  CHECK(is_exiting(7, root));
  write("7/task/7/stat", "7 (qemu) Z 1");
  CHECK_FALSE(is_exiting(7, root));
}

}  // namespace clusterd::libvirt::qemu_process_test
