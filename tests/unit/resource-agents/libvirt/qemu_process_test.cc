#include "resource-agents/libvirt/inventory/qemu_process.h"

#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <latch>
#include <thread>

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
  CHECK_FALSE(waits_for_storage(7, root));
  CHECK(running_threads(7, root).at(8).name == "vm-a-very-long-");
  write("7/task/8/stat", "8 (worker) D 1");
  CHECK(waits_for_storage(7, root));
  CHECK(running_threads(7, root).empty());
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

TEST_CASE("qemu process: only a busy thread with a name of its own identifies a flooding guest") {
  std::latch named(2);
  const auto spin = [&](const std::stop_token& stop, const char* name) {
    ::pthread_setname_np(::pthread_self(), name);
    named.count_down();
    while (!stop.stop_requested()) {
    }
  };
  const std::jthread web(spin, "vm-web");
  const std::jthread customer(spin, "vm-customer-sho");
  named.wait();
  // On an overloaded machine, the threads may get too little processor time during one search.
  AgentFloods floods;
  for (int search = 0; search < 30 && (floods.certain.empty() || floods.possible.empty());
       ++search) {
    floods = find_agent_floods(
        ::getpid(), {{{}, "idle"}, {{}, "web"}, {{}, "customer-shop1"}, {{}, "customer-shop2"}});
  }
  REQUIRE(floods.certain.size() == 1);
  CHECK(floods.certain.front().name == "web");
  CHECK(floods.possible.size() == 2);
}

TEST_CASE_METHOD(Files, "qemu process: disconnecting an agent deletes only its socket") {
  const auto channel = [&](const std::string& file, const std::string& name) {
    return "<channel type='unix'><source mode='bind' path='" + root + "/" + file +
           "'/><target type='virtio' name='" + name + "'/></channel>";
  };
  write("web.xml", std::string("<domstatus><domain><uuid>") + kUuid + "</uuid><devices>" +
                       channel("other", "other") + channel("agent", "org.qemu.guest_agent.0") +
                       "</devices></domain></domstatus>");
  const bool is_socket = GENERATE(true, false);
  const std::string path = root + "/agent";
  REQUIRE(::mknod(path.c_str(), (is_socket ? S_IFSOCK : S_IFREG) | 0600, 0) == 0);
  CHECK(disconnect_agent(recorded_domain("web", root).value()).ok() == is_socket);
  CHECK(std::filesystem::exists(path) != is_socket);
}

}  // namespace clusterd::libvirt::qemu_process_test
