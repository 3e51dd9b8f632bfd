#include "clusterd/site/delta/data_protocol.h"

#include <algorithm>
#include <set>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/model/limits.h"

namespace clusterd::site {
namespace {

constexpr Duration kMaxCaptureAge = std::chrono::hours(24 * 365);

bool is_valid_layout(const DeltaManifest& manifest) {
  DiskSizes stored;
  std::set<DiskId> ids{DiskId()};
  for (const PointDisk& disk : manifest.layout) {
    if (!ids.insert(disk.id).second || !is_point_name(disk.target)) return false;
    if (disk.state == PointDiskState::stored) stored[to_string(disk.id)] = disk.size;
  }
  return manifest.layout.size() <= 2 * kMaxDeltaDisks && stored == manifest.disks &&
         targets_of(manifest.layout, PointDiskState::stored).size() == stored.size();
}

Status check_put(const PutPart& put) {
  if (Status valid = check_manifest(put.manifest); !valid) return valid;
  if (const auto size = check_extents(put.part, put.manifest.disks); !size) return size.error();
  if (!is_valid_layout(put.manifest)) return Error{"the description of the disks is invalid"};
  if (put.domain.size() > limits::kDomainXml) return Error{"the domain XML is too large"};
  if (put.age < Duration(0) || put.age > kMaxCaptureAge) return Error{"the age is invalid"};
  if (put.instant && put.instant->ms <= 0) return Error{"the instant is invalid"};
  if (put.resume.size() > kMaxResumeNote) return Error{"the sender's note is too long"};
  for (const auto& file : put.firmware) {
    if (file.second.size() > kMaxPackedFirmware) return Error{"a firmware file is too large"};
  }
  return ok_status();
}

Status check_packed_data(std::string_view bytes) {
  const auto request = decode_data_request(bytes);
  if (!request) return request.error();
  const auto* put = std::get_if<PutPart>(&request.value().action);
  if (put == nullptr) return ok_status();
  if (const auto data = unpack_part(put->part, put->manifest.disks); !data) return data.error();
  for (const auto& file : put->firmware) {
    if (const auto content = unpack_firmware(file.second); !content) return content.error();
  }
  return ok_status();
}

}  // namespace

EncodedRequest encode_without_copy(const DataRequest& request) {
  const auto* put = std::get_if<PutPart>(&request.action);
  return {to_bytes(request), put != nullptr ? put->part.packed : PartData()};
}

std::string encode_data_request(const DataRequest& request) {
  const auto [head, data] = encode_without_copy(request);
  return head + std::string(data.view());
}

Result<DataRequest> decode_data_request(std::string_view bytes) {
  auto decoded =
      bytes.size() <= kMaxDataMessage ? decode_with_data<DataRequest>(bytes) : std::nullopt;
  auto* put = decoded ? std::get_if<PutPart>(&decoded->first.action) : nullptr;
  if (!decoded || (put == nullptr && decoded->second.size() != 0)) {
    return Error{"the request is malformed"};
  }
  auto& [request, data] = *decoded;
  if (put != nullptr) {
    put->part.packed = data;
    if (const Status valid = check_put(*put); !valid) return valid.error();
  }
  if (const auto* query = std::get_if<QueryHashes>(&request.action)) {
    const HashRange& range = query->range;
    if (!is_point_name(query->disk) || query->id.size() > kMaxResumeNote ||
        range.first >= range.end || range.end > block_count(kMaxDeltaDiskSize) ||
        range.time < Duration(0) || range.time > limits::kDuration) {
      return Error{"the request names an invalid disk or range"};
    }
  }
  return std::move(request);
}

std::string encode_data_reply(const DataReply& reply) {
  return to_bytes(reply);
}

Result<DataReply> decode_data_reply(std::string_view bytes) {
  auto reply = bytes.size() <= kMaxDataMessage ? from_bytes<DataReply>(bytes) : std::nullopt;
  if (!reply || reply->page.hashes.size() > kHashesPerPage || !reply->status.check.is_valid() ||
      reply->status.disks.size() > kMaxDeltaDisks ||
      reply->status.enlarged.size() > kMaxDeltaDisks ||
      reply->status.resume.size() > kMaxResumeNote) {
    return Error{"the reply is malformed"};
  }
  for (const std::string& name : {reply->status.base, reply->status.upload}) {
    if (!name.empty() && !is_point_name(name)) return Error{"the reply names an invalid point"};
  }
  const auto is_date = [](ClusterTime time) { return time.ms > 0 && time <= limits::kLatest; };
  const auto& instants = reply->status.instants;
  const auto& next = reply->next_instant;
  if ((reply->clock && !is_date(*reply->clock)) || instants.size() > kMaxReportedInstants ||
      !std::ranges::all_of(instants, is_date) ||
      (next &&
       (!is_date(next->name) || next->due_in < Duration(0) || next->due_in > limits::kDuration))) {
    return Error{"the reply has an invalid time"};
  }
  return std::move(*reply);
}

std::optional<std::string> screen_data_request(std::string_view bytes) {
  const Status sound = check_packed_data(bytes);
  if (sound) return std::nullopt;
  return encode_data_reply({DataCode::corrupt, sound.error().message});
}

}  // namespace clusterd::site
