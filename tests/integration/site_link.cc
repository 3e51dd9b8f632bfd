// Runs the link adapters of two sites on loopback, with the real clusterd-receiver. Needs root.
#include <signal.h>

#include <condition_variable>
#include <deque>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <sstream>

#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/codec/site_message.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/link/link_adapter.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"
#include "tests/support/site_pairs.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::site::site_link_test {

namespace fs = std::filesystem;
using namespace std::chrono_literals;

// The adapter uses only post().
class PostingLoop final : public Loop {
 public:
  Status add_fd(int, std::function<void(FdEvent)>) override { return Error{"not supported"}; }
  void remove_fd(int) override {}
  TimerId add_timer(Duration, std::function<void()>) override { return kNoTimer; }
  void cancel_timer(TimerId) override {}
  void post(std::function<void()> work) override {
    const std::lock_guard lock(mutex_);
    queue_.push_back(std::move(work));
    posted_.notify_one();
  }

  bool run_until(const std::function<bool()>& done) {
    const auto deadline = std::chrono::steady_clock::now() + 60s;
    while (!done()) {
      std::unique_lock lock(mutex_);
      if (!posted_.wait_until(lock, deadline, [&] { return !queue_.empty(); })) return false;
      const auto work = std::move(queue_.front());
      queue_.pop_front();
      lock.unlock();
      work();
    }
    return true;
  }

 private:
  std::mutex mutex_;
  std::condition_variable posted_;
  std::deque<std::function<void()>> queue_;
};

std::string free_address() {
  return "127.0.0.1:" + std::to_string(http::listen_at("127.0.0.1:0").value().port);
}

std::string read_file(const fs::path& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

// Returns the directories in /proc of this process's children.
std::vector<fs::path> children() {
  std::vector<fs::path> found;
  for (const auto& task : fs::directory_iterator("/proc/self/task")) {
    std::ifstream list(task.path() / "children");
    for (std::string pid; list >> pid;) found.emplace_back("/proc/" + pid);
  }
  return found;
}

// One node of a site.
struct Node final : Sink<SiteLinkEvent> {
  PostingLoop& loop;
  const std::string name;
  const std::string address = free_address();
  test::TemporaryFolder folder;
  const KeyFiles keys{folder.path + "/authkey", folder.path};
  std::optional<SiteView> view;  // the last one from the other site
  int contacts = 0;
  int undecodable = 0;
  int failures = 0;
  std::map<std::string, OfferStatus> statuses;
  std::optional<LinkAdapter> link;

  Node(PostingLoop& shared, std::string site) : loop(shared), name(std::move(site)) {
    std::ofstream(keys.corosync_key) << std::string(256, name.front());
    // Other users may be able to write to the build directory, so the program is copied.
    const std::string program = folder.path + "/clusterd-receiver";
    const fs::path built = fs::read_symlink("/proc/self/exe").parent_path();
    fs::copy_file(built / "clusterd-receiver", program);
    LinkOptions options{{program, address, keys}};
    options.receiver.on_data = [](const std::string& peer, std::string_view) { return peer; };
    link.emplace(loop, options, *this);
  }

  Result<SiteCredentials> seal(const SiteCredentials& plain) {
    std::optional<Result<SiteCredentials>> sealed;
    link->seal(plain, name, [&](Result<SiteCredentials> result) { sealed = std::move(result); });
    REQUIRE(loop.run_until([&] { return sealed.has_value(); }));
    return *sealed;
  }
  void pair(const std::string& peer, std::vector<std::string> addresses,
            const SiteCredentials& plain) {
    link->configure({name, {{peer, {{.addresses = std::move(addresses)}, seal(plain).value()}}}});
  }

  void on_posted(SiteLinkEvent event) override {
    loop.post([this, event] {
      if (const auto* contact = std::get_if<SiteContacted>(&event)) {
        ++contacts;
        if (!contact->error.empty()) ++undecodable;
        if (contact->view) view = contact->view;
      }
      if (const auto* offers = std::get_if<OffersReceived>(&event)) statuses = offers->statuses;
      if (std::holds_alternative<SiteUnreachable>(event)) ++failures;
    });
  }
};

SiteView view_at(std::uint64_t index) {
  return {.life = Digest(1), .index = LogIndex(index)};
}

struct TwoSites {
  PostingLoop loop;
  Pairing pairing = test::pair_sites("north", "south");
  Node north{loop, "north"};
  Node south{loop, "south"};

  // Only north can connect, so that only south's replies reach it.
  void connect() {
    south.pair("north", {free_address()}, pairing.second);
    north.pair("south", {free_address(), south.address}, pairing.first);
    exchange(1);
  }
  void exchange(std::uint64_t index) {
    south.link->publish({"north", view_at(index + 100), {{{"shop", {Digest(index), true}}}}});
    north.link->publish({"south", view_at(index)});
    REQUIRE(loop.run_until([&] {
      return south.view == view_at(index) && north.view == view_at(index + 100) &&
             north.statuses["shop"].offer == Digest(index);
    }));
  }
  ClientResponse post(const char* path, const std::string& body) {
    auto result = Client("south", pairing.first).send(south.address, {.path = path, .body = body});
    REQUIRE(std::holds_alternative<ClientResponse>(result));
    return std::get<ClientResponse>(result);
  }
};

TEST_CASE_METHOD(TwoSites, "Views pass in both directions although one address is dead") {
  connect();
  exchange(2);
  CHECK(loop.run_until([&] { return south.failures > 0; }));
}

TEST_CASE_METHOD(TwoSites, "A node without a view is passed over for the next address") {
  Node isolated(loop, "south");
  isolated.pair("north", {free_address()}, pairing.second);
  south.pair("north", {free_address()}, pairing.second);
  north.pair("south", {isolated.address}, pairing.first);
  REQUIRE(loop.run_until([&] { return north.contacts > 0; }));
  CHECK_FALSE(north.view);
  north.pair("south", {isolated.address, south.address}, pairing.first);
  exchange(1);
  isolated.link.reset();
  bool drained = false;
  loop.post([&] { drained = true; });
  CHECK(loop.run_until([&] { return drained; }));
}

TEST_CASE_METHOD(TwoSites, "The key is encrypted, and only for a node with the Corosync key") {
  const SiteCredentials sealed = north.seal(pairing.first).value();
  CHECK(sealed.own.key.find("PRIVATE KEY") == std::string::npos);
  CHECK(open_credentials(north.keys, sealed).value() == pairing.first);
  CHECK_FALSE(open_credentials(south.keys, sealed).ok());
  CHECK_FALSE(north.seal(pairing.second).ok());
  south.link->configure({"south", {{"north", {{.addresses = {north.address}}, sealed}}}});
  REQUIRE(loop.run_until([&] { return south.link->problem() && south.failures > 0; }));
}

TEST_CASE_METHOD(TwoSites, "The receiver has no privilege, file or network, and is restarted") {
  connect();
  north.link->configure({"north", {}});
  std::ignore = north.seal(pairing.first);  // the worker has then stopped north's receiver
  REQUIRE(children().size() == 1);
  const fs::path receiver = children().front();
  const std::string status = read_file(receiver / "status");
  CHECK_THAT(status, !Catch::Contains("\nUid:\t0") && !Catch::Contains("\nGid:\t0"));
  CHECK_THAT(status, Catch::Contains("CapPrm:\t0000000000000000"));
  CHECK_THAT(status, Catch::Contains("NoNewPrivs:\t1"));
  CHECK_FALSE(fs::exists(receiver / "root/etc"));
  CHECK(fs::equivalent(receiver / "cwd", receiver / "root"));
  CHECK(fs::read_symlink(receiver / "ns/net") != fs::read_symlink("/proc/self/ns/net"));
  CHECK(read_file(receiver / "environ").empty());

  REQUIRE(::kill(std::stoi(receiver.filename()), SIGKILL) == 0);
  REQUIRE(loop.run_until([&] { return south.link->problem().has_value(); }));
  north.pair("south", {south.address}, pairing.first);
  exchange(2);
  CHECK(loop.run_until([&] { return !south.link->problem(); }));
  north.link.reset();
  south.link.reset();
  CHECK(children().empty());
}

TEST_CASE_METHOD(TwoSites, "An occupied port is reported until it is free") {
  auto occupied = http::listen_at(south.address);
  south.pair("north", {free_address()}, pairing.second);
  REQUIRE(loop.run_until([&] { return south.link->problem().has_value(); }));
  CHECK(*south.link->problem() == notice::site_listen_failed);
  std::move(occupied).value().socket.reset();
  CHECK(loop.run_until([&] { return !south.link->problem(); }));
}

TEST_CASE_METHOD(TwoSites, "A new pairing locks out the old certificate") {
  connect();
  const Pairing renewed = test::pair_sites("north", "south");
  south.pair("north", {free_address()}, renewed.second);
  north.failures = 0;
  north.link->publish({"south", view_at(2)});
  CHECK(loop.run_until([&] { return north.failures > 1; }));
  CHECK(south.view == view_at(1));
  north.pair("south", {south.address}, renewed.first);
  exchange(3);
}

TEST_CASE_METHOD(TwoSites, "Garbage and deltas count as a contact, and change no view") {
  connect();
  north.link.reset();
  south.pair("north", {"127.0.0.1:1"}, pairing.second);
  std::ignore = south.seal(pairing.second);
  REQUIRE(loop.run_until([&] {
    const auto probe = Client("south", pairing.first).send(south.address, {.path = "/"});
    loop.post([] {});
    return std::holds_alternative<ClientResponse>(probe);
  }));
  int before = south.contacts;
  CHECK(decode_site_message(post(kLinkPath, "garbage").body).value().view == view_at(101));
  CHECK(loop.run_until([&] { return south.contacts > before; }));
  CHECK(loop.run_until([&] { return south.undecodable > 0; }));
  CHECK(south.view == view_at(1));

  CHECK(decode_data_reply(post(kDataPath, "garbage").body).value().code == DataCode::corrupt);
  before = south.contacts;
  const VmId vm{*Uuid::parse("00000000-0000-4000-8000-000000000001")};
  CHECK(post(kDataPath, encode_data_request({"shop", 0, vm, QueryReplica{}})).body == "north");
  CHECK(loop.run_until([&] { return south.contacts > before; }));
}

}  // namespace clusterd::site::site_link_test
