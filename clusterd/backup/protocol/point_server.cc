#include "clusterd/backup/protocol/point_server.h"

namespace clusterd::mover {

Outcome<PointServer> PointServer::start(const Repository& repository, const Serve& serve,
                                        MoverOptions options,
                                        const std::function<bool()>& cancelled) {
  PointServer server;
  server.directory_ = serve.directory;
  server.process_ = std::make_unique<MoverProcess>(Request{repository, serve}, std::move(options));
  std::optional<Reply> reply;
  while (!reply) {
    if (cancelled && cancelled()) return Failure{FailureCode::cancelled, "the job was cancelled"};
    reply = server.process_->wait(Duration(10));
    if (!reply) reply = server.process_->reply();
  }
  auto content = expect<PointContent>(std::move(*reply));
  if (auto* failure = std::get_if<Failure>(&content)) return std::move(*failure);
  server.content_ = std::move(std::get<PointContent>(content));
  return server;
}

}  // namespace clusterd::mover
