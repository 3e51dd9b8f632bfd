#include "resource-agents/probes/qga_protocol.h"

#include <gnutls/gnutls.h>

#include <nlohmann/json.hpp>

#include "clusterd/base/text.h"

namespace clusterd::probes {
namespace {

constexpr std::size_t kMaxBase64Tail =
    1024;  // base64 digits of output that are kept; a multiple of 4
constexpr std::size_t kMaxExecDetailBytes = 160;
constexpr int kMaxJsonDepth = 16;

std::string dumped(const nlohmann::json& command) {
  return command.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// Extracts the scalar fields of {"return": {...}} without building a tree, because a reply can be
// megabytes long.
class ReplyReader final : public nlohmann::json_sax<nlohmann::json> {
 public:
  std::optional<std::int64_t> pid, code, killed;
  std::optional<bool> exited;
  std::string output, error;  // the end of each, in base64

  bool null() override { return true; }
  bool boolean(bool value) override {
    if (wanted("exited")) exited = value;
    return true;
  }
  bool number_integer(number_integer_t value) override { return number(value); }
  bool number_unsigned(number_unsigned_t value) override {
    return value > INT64_MAX || number(static_cast<std::int64_t>(value));
  }
  bool number_float(number_float_t, const string_t&) override { return true; }
  bool string(string_t& value) override {
    if (wanted("out-data")) output = tail(value);
    if (wanted("err-data")) error = tail(value);
    return true;
  }
  bool binary(binary_t&) override { return true; }
  bool start_object(std::size_t) override {
    if (depth_ == 1) in_return_ = key_ == "return";
    return ++depth_ <= kMaxJsonDepth;
  }
  bool key(string_t& value) override {
    key_ = value.substr(0, 32);
    return true;
  }
  bool end_object() override { return --depth_, true; }
  bool start_array(std::size_t) override { return ++depth_ <= kMaxJsonDepth; }
  bool end_array() override { return --depth_, true; }
  bool parse_error(std::size_t, const std::string&, const nlohmann::detail::exception&) override {
    return false;
  }

 private:
  [[nodiscard]] bool wanted(std::string_view name) const {
    return depth_ == 2 && in_return_ && key_ == name;
  }
  bool number(std::int64_t value) {
    if (wanted("pid")) pid = value;
    if (wanted("exitcode")) code = value;
    if (wanted("signal")) killed = value;
    return true;
  }
  // Cuts at a multiple of four digits, so that the rest can still be decoded.
  static std::string tail(const std::string& text) {
    const std::size_t skipped =
        text.size() > kMaxBase64Tail ? (text.size() - kMaxBase64Tail + 3) / 4 * 4 : 0;
    return text.substr(skipped);
  }

  int depth_ = 0;
  bool in_return_ = false;
  std::string key_;
};

AgentFailure invalid_reply() {
  return {AgentFailure::Kind::unresponsive, "invalid reply from the guest agent"};
}

bool parse_reply(const std::string& text, ReplyReader& reader) {
  return nlohmann::json::sax_parse(text, &reader);
}

}  // namespace

std::string exec_command(const std::vector<std::string>& command) {
  nlohmann::json arguments = {{"path", command.front()}, {"capture-output", true}};
  arguments["arg"] = std::vector<std::string>(command.begin() + 1, command.end());
  return dumped({{"execute", "guest-exec"}, {"arguments", std::move(arguments)}});
}

std::string status_command(std::int64_t pid) {
  return dumped({{"execute", "guest-exec-status"}, {"arguments", {{"pid", pid}}}});
}

AgentReply<std::int64_t> read_pid(const AgentReply<std::string>& reply) {
  const auto* text = std::get_if<std::string>(&reply);
  if (text == nullptr) return std::get<AgentFailure>(reply);
  ReplyReader reader;
  if (!parse_reply(*text, reader) || !reader.pid) return invalid_reply();
  return *reader.pid;
}

AgentReply<ExecStatus> read_status(const AgentReply<std::string>& reply) {
  const auto* text = std::get_if<std::string>(&reply);
  if (text == nullptr) return std::get<AgentFailure>(reply);
  ReplyReader reader;
  if (!parse_reply(*text, reader) || !reader.exited) return invalid_reply();
  ExecStatus status;
  status.exited = *reader.exited;
  if (reader.killed) status.killed = static_cast<int>(*reader.killed);
  // An exit with neither a code nor a signal must not count as success.
  if (status.exited && !reader.code && !reader.killed) return invalid_reply();
  status.code = static_cast<int>(reader.code.value_or(0));
  if (reader.code && status.code != *reader.code) return invalid_reply();
  status.output = last_lines(decode_base64(reader.error), kMaxExecDetailBytes);
  if (status.output.empty())
    status.output = last_lines(decode_base64(reader.output), kMaxExecDetailBytes);
  return status;
}

std::string decode_base64(std::string_view text) {
  std::string digits(text);
  const gnutls_datum_t input{reinterpret_cast<unsigned char*>(digits.data()),
                             static_cast<unsigned>(digits.size())};
  gnutls_datum_t output{};
  if (gnutls_base64_decode2(&input, &output) < 0) return {};
  std::string bytes(reinterpret_cast<const char*>(output.data), output.size);
  gnutls_free(output.data);
  return bytes;
}

}  // namespace clusterd::probes
