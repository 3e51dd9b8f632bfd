#include "resource-agents/nfs/nfs_adapter.h"

#include <arpa/inet.h>
#include <sys/socket.h>

#include <condition_variable>
#include <deque>
#include <filesystem>
#include <mutex>
#include <thread>

#include "clusterd/os/file.h"
#include "tests/support/catch.h"
#include "tests/unit/resource-agents/nfs/fake_host.h"

namespace nfs_adapter_test {

using namespace clusterd;
using namespace std::chrono_literals;
using test::FakeNfsHost;

constexpr const char* kDeadOwner = "Linux NFSv4.2 7d1f0c9a-55aa-4b1e-8c3d-0e1f2a3b4c5d/n2";

class Events final : public Sink<DisksEvent> {
 public:
  template <class T>
  T next() {
    std::unique_lock lock(mutex_);
    REQUIRE(changed_.wait_for(lock, 20s, [&] { return !events_.empty(); }));
    const T event = std::get<T>(events_.front());
    events_.pop_front();
    return event;
  }

 private:
  void on_posted(DisksEvent event) override {
    const std::lock_guard lock(mutex_);
    events_.push_back(std::move(event));
    changed_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<DisksEvent> events_;
};

bool eventually(const std::function<bool()>& condition) {
  for (int i = 0; i < 2000 && !condition(); ++i) std::this_thread::sleep_for(10ms);
  return condition();
}

// Returns options with a helper that stores its request, and prints `result`.
nfs::NfsOptions with_script(const FakeNfsHost& host, const std::string& result) {
  const std::string path = host.folder.path + "/helper";
  FakeNfsHost::write(path, "#!/bin/sh\n/bin/cat >$0.request\necho '" + result + "'\n");
  std::filesystem::permissions(path, std::filesystem::perms::owner_all);
  return {.files = host.files, .program = path};
}

ReleaseNfsOwner release_of(const std::string& server, const std::string& owner = kDeadOwner) {
  return {.mount = {server, 2, owner}};
}

TEST_CASE("NFS adapter: each request is answered, and the next boot's owner is stored") {
  const FakeNfsHost host;
  Events events;
  nfs::NfsAdapter adapter({.files = host.files}, events);
  adapter.watch({.usual_owner = true});
  CHECK(events.next<ReportNfsClient>().mounts.empty());
  CHECK(eventually([&] { return std::filesystem::exists(host.files.usual_owner); }));
  adapter.watch({.usual_owner = false});
  CHECK(events.next<ReportNfsClient>().mounts.empty());
  CHECK(eventually([&] { return !std::filesystem::exists(host.files.usual_owner); }));
}

TEST_CASE("NFS adapter: a name that the host gets while the daemon runs is reported and kept") {
  const FakeNfsHost host;
  host.mount("/srv", "192.0.2.1");
  Events events;
  nfs::NfsAdapter adapter({.files = host.files}, events);
  adapter.watch({});
  CHECK(events.next<ReportNfsClient>().mounts.size() == 1);
  FakeNfsHost::write(host.files.static_name, "renamed.example.com\n");
  adapter.watch({});
  CHECK(events.next<ReportNfsClient>().mounts.back().owner ==
        FakeNfsHost::owner("renamed.example.com"));
  CHECK(
      eventually([&] { return nfs::read_host_client(host.files).value().host_names.size() == 2; }));
}

TEST_CASE("NFS adapter: the helper gets the server and the owner, and its refusal is passed on") {
  const FakeNfsHost host;
  const auto options = with_script(host, R"({"kind": "refused", "message": "NFS4ERR_PERM"})");
  Events events;
  nfs::NfsAdapter adapter(options, events);
  adapter.release(release_of("[2001:db8::1]:2050"));
  const auto reply = events.next<NfsOwnerReleased>();
  CHECK(reply.request == release_of("[2001:db8::1]:2050"));
  CHECK(reply.outcome == NfsOutcome::refused);
  CHECK(reply.status == "NFS4ERR_PERM");
  CHECK(read_file(options.program + ".request").value() ==
        nfs::encode_request({"2001:db8::1", 2050, 2, kDeadOwner}));
}

TEST_CASE("NFS adapter: an owner of the running kernel is never released") {
  const FakeNfsHost host;
  Events events;
  nfs::NfsAdapter adapter(with_script(host, R"({"kind": "released", "message": ""})"), events);
  adapter.release(release_of("192.0.2.1:2049", FakeNfsHost::owner("other-name")));
  CHECK(events.next<NfsOwnerReleased>().outcome == NfsOutcome::failed);
  adapter.release(release_of("192.0.2.1:2049"));
  CHECK(events.next<NfsOwnerReleased>().outcome == NfsOutcome::released);
}

TEST_CASE("NFS adapter: a helper that waits for a silent server is killed") {
  const Descriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  REQUIRE(::bind(listener.get(), generic, size) == 0);
  REQUIRE(::listen(listener.get(), 1) == 0);
  REQUIRE(::getsockname(listener.get(), generic, &size) == 0);
  const FakeNfsHost host;
  Events events;
  nfs::NfsAdapter adapter({.files = host.files, .timeout = 1s}, events);
  adapter.release(release_of("127.0.0.1:" + std::to_string(ntohs(address.sin_port))));
  const auto reply = events.next<NfsOwnerReleased>();
  CHECK(reply.outcome == NfsOutcome::failed);
  // Only root can open the privileged port from which the helper connects.
  if (::geteuid() == 0) CHECK(reply.status.find("no progress") != std::string::npos);
}

}  // namespace nfs_adapter_test
