#include "clusterd/daemon/host_queries.h"

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/validate.h"
#include "clusterd/engine/queries.h"

namespace clusterd {

void HostQueries::start(ClientId client, const ControlRequest& request) {
  if (const std::string problem = validate(request); !problem.empty()) {
    return control_.reply(client, {ReplyCode::refused, "invalid request: " + problem});
  }
  if (in_progress_ >= kMaxInProgress) {
    return control_.reply(client, {ReplyCode::unavailable,
                                   "clusterd has too many queries of libvirt and of its disk in "
                                   "progress: try again later"});
  }
  ++in_progress_;
  if (const auto* domain = std::get_if<DescribeDomain>(&request)) {
    return hypervisor_.describe(domain->name, [this, client](Result<std::string> xml) {
      finish_with(client, std::move(xml));
    });
  }
  show_evidence(client, std::get<GetEvidence>(request));
}

// Only this node's files are read. The history names the other nodes that have some.
void HostQueries::show_evidence(ClientId client, const GetEvidence& wanted) {
  const auto vm = vm_by_name(controller_.state(), wanted.vm);
  if (!vm) {
    return finish(client,
                  {ReplyCode::refused, "there is no VM " + wanted.vm + ": `clusterctl get vms`"});
  }
  if (!wanted.file.empty()) {
    return hypervisor_.read_evidence(
        *vm, wanted.evidence, wanted.file,
        [this, client](Result<std::string> file) { finish_with(client, std::move(file)); });
  }
  hypervisor_.list_evidence(*vm, [this, client, id = *vm](std::vector<KeptEvidence> kept) {
    loop_.post([this, client, id, kept = std::move(kept)] {
      const NodeId here = controller_.self().node;
      finish(client, {ReplyCode::done, {}, evidence_json(controller_.state(), id, here, kept)});
    });
  });
}

void HostQueries::finish_with(ClientId client, Result<std::string> text) {
  ControlReply reply;
  reply.code = text ? ReplyCode::done : ReplyCode::refused;
  reply.message = text ? std::move(text).value() : text.error().message;
  loop_.post([this, client, reply = std::move(reply)] { finish(client, reply); });
}

void HostQueries::finish(ClientId client, const ControlReply& reply) {
  --in_progress_;
  control_.reply(client, reply);
}

}  // namespace clusterd
