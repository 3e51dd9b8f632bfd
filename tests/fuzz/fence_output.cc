// The output of a fence agent. It may count as "off" only if it contains that word. Its secret must
// be hidden, and the result must be valid in a message and in JSON.
// runs: 6000
#include <algorithm>
#include <vector>

#include "clusterd/base/assert.h"
#include "fencing/agent/bmc_sensors.h"
#include "fencing/agent/call_runner.h"
#include "fencing/agent/fence_test.h"
#include "fencing/agent/plug_list.h"
#include "fencing/agent/redact.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;
using namespace clusterd::agent;

namespace {

// Replacing the secret with "[hidden]" cannot form this string by accident.
constexpr std::string_view kSecret = "s3cr3t*Pass";

bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

// An independent search for the word "off" in any case.
bool has_word_off(std::string_view text) {
  std::string word;
  for (const char c : std::string(text) + ".") {
    if (is_letter(c)) {
      word += static_cast<char>(c | 0x20);
    } else if (word == "off") {
      return true;
    } else {
      word.clear();
    }
  }
  return false;
}

// Checks an ASCII JSON string (RFC 8259, section 7) and returns its decoded length.
std::size_t json_characters(std::string_view json) {
  CLUSTERD_ASSERT(json.size() >= 2 && json.front() == '"' && json.back() == '"');
  json = json.substr(1, json.size() - 2);
  std::size_t characters = 0;
  for (; !json.empty(); ++characters) {
    CLUSTERD_ASSERT(json.front() >= ' ' && json.front() <= '~' && json.front() != '"');
    if (json.front() == '\\') {
      json.remove_prefix(1);
      CLUSTERD_ASSERT(!json.empty());
      const bool hex = json.front() == 'u';
      CLUSTERD_ASSERT(hex || json.front() == '"' || json.front() == '\\');
      CLUSTERD_ASSERT(!hex || json.size() >= 5);
      if (hex) json.remove_prefix(4);
    }
    json.remove_prefix(1);
  }
  return characters;
}

std::string shown_of(std::string_view output, std::size_t piece) {
  OutputTail tail;
  for (std::size_t at = 0; at < output.size(); at += piece) tail.append(output.substr(at, piece));
  std::vector<WipedText> secrets(1);
  secrets.front().append(kSecret);
  return tail.shown(secrets);
}

void check_result(const CallResult& result) {
  const auto* exited = std::get_if<Exited>(&result.end);
  const Power power = power_of(result);
  const bool off = exited != nullptr && exited->code == 2 && has_word_off(result.output);
  CLUSTERD_ASSERT((power == Power::off) == off);
  CLUSTERD_ASSERT((power == Power::on) == (exited != nullptr && exited->code == 0));
  fuzz::check_text(describe("bmc-n1", "status", result));
  const auto missing = missing_plug({"pdu-a", {.options = {{"plug", "7"}}}}, result);
  if (missing) fuzz::check_text(*missing);
}

}  // namespace

// The input consists of the exit code, the way the agent ended, the read size, and the output, in
// which `@` stands for the secret.
void fuzz_one(std::string_view input) {
  fuzz::Script script(input);
  const int code = script.byte() % 4;
  const int kind = script.byte();
  const std::size_t piece = 1U + script.number();
  std::string output;
  for (const char c : script.rest()) {
    if (c == '@') {
      output += kSecret;
    } else {
      output.append(kind >= 128 ? 64 : 1, c);  // long outputs from short inputs
    }
  }
  for (const auto& [sensor, fault] : parse_sensors(output)) CLUSTERD_ASSERT(!sensor.empty());
  CallResult result;
  result.end = Exited{code};
  if (kind % 8 == 1) result.end = Crashed{code};
  if (kind % 8 == 2) result.end = TimedOut{};
  if (kind % 8 == 3) result.end = Preempted{};
  result.output = shown_of(output, piece);
  CLUSTERD_ASSERT(result.output.find(kSecret) == result.output.npos);
  CLUSTERD_ASSERT(result.output == shown_of(output, 4096));
  check_result(result);
  CLUSTERD_ASSERT(json_characters(json_string(result.output)) == result.output.size());
}
