#include "resource-agents/ocf/action_files.h"

#include <fstream>
#include <iterator>

#include "clusterd/base/fields.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::ocf {
namespace {

struct OcfResult {
  std::string id;
  ResourceAgentEnded ended;

  CLUSTERD_FIELDS(s.id, s.ended);
};

template <class T>
Status write_action_file(const std::string& path, const T& value) {
  return publish_file(path, path + "." + value.id, to_bytes(value));
}

template <class T>
std::optional<T> read_action_file(const std::string& path, const std::string& id) {
  std::ifstream file(path, std::ios::binary);
  const std::string bytes{std::istreambuf_iterator<char>(file), {}};
  auto value = from_bytes<T>(bytes);
  if (!value || value->id != id) return std::nullopt;
  return value;
}

}  // namespace

Status ActionFiles::write_request(const OcfRequest& request) const {
  return write_action_file(stem_ + ".request", request);
}

Status ActionFiles::write_result(const std::string& id, const ResourceAgentEnded& result) const {
  return write_action_file(stem_ + ".result", OcfResult{id, result});
}

std::optional<OcfRequest> ActionFiles::read_request(const std::string& id) const {
  return read_action_file<OcfRequest>(stem_ + ".request", id);
}

std::optional<ResourceAgentEnded> ActionFiles::read_result(const std::string& id) const {
  const auto result = read_action_file<OcfResult>(stem_ + ".result", id);
  return result ? std::optional(result->ended) : std::nullopt;
}

}  // namespace clusterd::ocf
