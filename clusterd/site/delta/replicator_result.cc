#include "clusterd/site/delta/replicator_result.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/text.h"
#include "clusterd/os/helper/helper_process.h"

namespace clusterd::site {
namespace {

// The other site may have taken the program over, so this accepts any input.
ReplicatorResult decode_replicator_result(const std::string& line) {
  try {
    const auto json = nlohmann::json::parse(line);
    if (json.at("kind") == "done") return {};
    ReplicatorResult result{Error{sanitize_line(json.at("message").get<std::string>())}.in(
        "clusterd-replicator has failed")};
    if (json.contains("damaged")) result.damaged = json.at("damaged").get<std::uint64_t>();
    result.exceeds_limit = json.contains("exceeds_limit");
    return result;
  } catch (const nlohmann::json::exception&) {
    return {Error{"clusterd-replicator has sent an invalid result"}};
  }
}

}  // namespace

std::string encode_replicator_result(const ReplicatorResult& result) {
  nlohmann::json json = {{"kind", result.status ? "done" : "failure"}};
  if (!result.status) json["message"] = result.status.error().message;
  if (result.damaged) json["damaged"] = *result.damaged;
  if (result.exceeds_limit) json["exceeds_limit"] = true;
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

ReplicatorResult run_replicator(const std::string& command, std::string_view request,
                                const std::vector<int>& descriptors, Duration stall_timeout,
                                const std::function<Status()>& check) {
  constexpr std::size_t kMaxResult = 64U << 10;
  helper::HelperProcess process(request,
                                {.command = {sibling_program("clusterd-replicator"), command},
                                 .descriptors = descriptors,
                                 .stall_timeout = stall_timeout,
                                 .max_line = kMaxResult});
  while (!process.wait(Duration(50))) {
    if (Status going = check(); !going) return {going};
  }
  if (!process.result()) return {Error{process.no_result().message}};
  return decode_replicator_result(*process.result());
}

}  // namespace clusterd::site
