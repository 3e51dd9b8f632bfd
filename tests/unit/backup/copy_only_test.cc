#include "clusterd/backup/copy_only.h"

#include <map>
#include <nlohmann/json.hpp>
#include <nlohmann/json_fwd.hpp>
#include <string>

#include "resource-agents/libvirt/guest/guest_agent.h"
#include "tests/support/catch.h"

namespace copy_only_test {
namespace {

using clusterd::libvirt::AgentFailure;
using clusterd::libvirt::AgentReply;
using Json = nlohmann::json;

// A current agent for Windows. It rejects the commands for which it has no result.
struct Guest {
  std::map<std::string, Json> results{{"guest-get-osinfo", {{"id", "mswindows"}}},
                                      {"guest-info", {{"version", "109.1.0"}}},
                                      {"guest-exec", {{"pid", 7}}},
                                      {"guest-exec-status", {{"exited", true}, {"exitcode", 0}}}};
  std::map<std::string, Json> sent;

  bool may_be_frozen() {
    const auto send = [this](const std::string& text) -> AgentReply<std::string> {
      const Json command = Json::parse(text);
      const std::string name = command.at("execute");
      sent[name] = command;
      if (!results.contains(name)) return AgentFailure{AgentFailure::Kind::rejected, "disabled"};
      return Json{{"return", results.at(name)}}.dump();
    };
    int polls = 0;
    return clusterd::backup::ensure_copy_only(send, [&] { return ++polls < 3; }).ok();
  }
};

}  // namespace

TEST_CASE("copy-only: the agent of a Windows guest is set to VSS_BT_COPY") {
  Guest guest;
  CHECK(guest.may_be_frozen());
  const Json& arguments = guest.sent.at("guest-exec").at("arguments");
  CHECK(arguments.at("path") == "reg.exe");
  CHECK(arguments.at("arg") ==
        Json{"add", R"(HKLM\SYSTEM\CurrentControlSet\Services\QEMU Guest Agent VSS Provider)", "/v",
             "VssOption", "/t", "REG_DWORD", "/d", "5", "/f"});
}

TEST_CASE("copy-only: an agent before QEMU 8.0 would ignore the setting") {
  const auto accepts = [](const Json& version) {
    Guest guest;
    guest.results.at("guest-info").at("version") = version;
    return guest.may_be_frozen();
  };
  for (const char* version : {"8.0.0", "10.0.2", "106.0.0"}) CHECK(accepts(version));
  for (const char* version : {"0.12.1", "7.2.0", "100.0.0", "105.0.4", ""}) {
    CHECK_FALSE(accepts(version));
  }
  CHECK_FALSE(accepts(9));
}

TEST_CASE("copy-only: a setting that is not confirmed does not count") {
  Guest guest;
  SECTION("guest-exec is blocked") {
    guest.results.erase("guest-exec");
  }
  SECTION("reg.exe fails") {
    guest.results.at("guest-exec-status").at("exitcode") = 1;
  }
  SECTION("reg.exe hangs") {
    guest.results.at("guest-exec-status") = {{"exited", false}};
  }
  CHECK_FALSE(guest.may_be_frozen());
}

TEST_CASE("copy-only: no program runs in other guests, and an unknown one may be Windows") {
  Guest guest;
  guest.results.at("guest-get-osinfo") = {{"kernel-release", "6.1.0"}};
  CHECK(guest.may_be_frozen());
  guest.results.erase("guest-get-osinfo");
  for (const bool is_linux : {true, false}) {
    guest.results.at("guest-info")["supported_commands"] =
        Json::array({{{"name", "guest-set-vcpus"}, {"enabled", is_linux}}});
    CHECK(guest.may_be_frozen() == is_linux);
  }
  CHECK_FALSE(guest.sent.contains("guest-exec"));
}

}  // namespace copy_only_test
