#include "resource-agents/probes/qga_protocol.h"

#include "clusterd/base/prng.h"
#include "tests/support/catch.h"

namespace qga_protocol_test {

using namespace clusterd;
using namespace clusterd::probes;

namespace {

bool is_pid(const std::string& text, std::int64_t pid) {
  const auto reply = read_pid(text);
  const auto* found = std::get_if<std::int64_t>(&reply);
  return found != nullptr && *found == pid;
}
bool garbage(const std::string& text) {
  const auto pid = read_pid(text);
  const auto status = read_status(text);
  return std::holds_alternative<libvirt::AgentFailure>(pid) &&
         std::holds_alternative<libvirt::AgentFailure>(status);
}

}  // namespace

TEST_CASE("probes: base64 is decoded, and an invalid text gives no output") {
  CHECK(decode_base64("") == "");
  CHECK(decode_base64("Zg==") == "f");
  CHECK(decode_base64("Zm8=") == "fo");
  CHECK(decode_base64("Zm9v") == "foo");
  CHECK(decode_base64("Zm9vYmFy") == "foobar");
  CHECK(decode_base64("Zm9v!mFy") == "");
  CHECK(decode_base64("//79") == "\xff\xfe\xfd");
}

TEST_CASE("probes: only direct members of the agent's return object are read") {
  CHECK(is_pid(R"({"return":{"pid":42}})", 42));
  CHECK(is_pid(R"({"id":1,"return":{"x":{"pid":7},"pid":42,"y":[{"pid":8}]}})", 42));
  CHECK(garbage(R"({"pid":42})"));
  CHECK(garbage(R"({"other":{"pid":42}})"));
  CHECK(garbage(R"({"return":{"x":{"pid":42}}})"));
  CHECK(garbage(R"({"return":{"pid":42})"));
  CHECK(garbage(R"({"return":{"pid":18446744073709551615}})"));
  CHECK(garbage(""));
  CHECK(garbage("[]"));
  CHECK(garbage(std::string(100000, '{')));
}

TEST_CASE("probes: only the end of long output is kept") {
  std::string text;
  for (int i = 0; i < 100000; ++i) text += "YWFh";
  text += "CnRoZSBlbmQK";  // "\nthe end\n"
  const auto reply =
      read_status(R"({"return":{"exited":true,"exitcode":0,"out-data":")" + text + "\"}}");
  const auto& status = std::get<ExecStatus>(reply);
  CHECK(status.output == "the end");
}

TEST_CASE("probes: corrupted agent replies never give overlong output") {
  Prng prng(11);
  const std::string good = R"({"return":{"exited":true,"exitcode":1,"out-data":"Zm9v"}})";
  for (int i = 0; i < 20000; ++i) {
    std::string text = good;
    for (int n = 0; n < 3; ++n) {
      text[prng.below(text.size())] = static_cast<char>(prng.below(256));
    }
    const auto reply = read_status(text);
    const auto* status = std::get_if<ExecStatus>(&reply);
    if (status != nullptr && status->output.size() > 160) FAIL("too long");
  }
}

}  // namespace qga_protocol_test
