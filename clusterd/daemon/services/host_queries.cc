#include "clusterd/daemon/services/host_queries.h"

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/validate.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/daemon.h"

namespace clusterd::node_daemon {

void HostQueries::start(ClientId client, const ControlRequest& request) {
  if (const auto problem = validate(request)) {
    return control_.reply(client,
                          {ReplyCode::rejected, {notice::control_request_invalid(*problem)}});
  }
  if (in_progress_ >= kMaxInProgress) {
    return control_.reply(client,
                          {ReplyCode::unavailable, {notice::control_too_many_host_queries()}});
  }
  ++in_progress_;
  if (const auto* domain = std::get_if<DescribeDomain>(&request)) {
    return hypervisor_.describe(domain->name, [this, client](Result<std::string> xml) {
      finish_with(client, std::move(xml));
    });
  }
  get_diagnostics(client, std::get<GetDiagnostics>(request));
}

// Only this node's files are read. The history names the other nodes that have some.
void HostQueries::get_diagnostics(ClientId client, const GetDiagnostics& wanted) {
  const auto vm = vm_by_name(controller_.state(), wanted.vm);
  if (!vm) return finish(client, {ReplyCode::rejected, {notice::unknown_vm(wanted.vm)}});
  if (!wanted.file.empty()) {
    return hypervisor_.read_diagnostics(
        *vm, wanted.record, wanted.file,
        [this, client](Result<std::string> file) { finish_with(client, std::move(file)); });
  }
  hypervisor_.list_diagnostics(*vm, [this, client, id = *vm](std::vector<SavedDiagnostics> kept) {
    loop_.post([this, client, id, kept = std::move(kept)] {
      const NodeId here = controller_.self().node;
      finish(client, {ReplyCode::done, {}, diagnostics_json(controller_.state(), id, here, kept)});
    });
  });
}

void HostQueries::finish_with(ClientId client, Result<std::string> text) {
  ControlReply reply;
  if (text) {
    reply.payload = std::move(text).value();
  } else {
    reply = {ReplyCode::rejected, {notice::external_message(text.error().message)}};
  }
  loop_.post([this, client, reply = std::move(reply)] { finish(client, reply); });
}

void HostQueries::finish(ClientId client, const ControlReply& reply) {
  --in_progress_;
  control_.reply(client, reply);
}

}  // namespace clusterd::node_daemon
