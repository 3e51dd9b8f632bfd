#include "clusterd/adapters/satellites/network_links.h"

#include <utility>

namespace clusterd::satellites {

NetworkLinks::~NetworkLinks() {
  if (listener_ != nullptr) loop_.remove_fd(thread_.fd());
}

Status NetworkLinks::start(LinkListener& listener) {
  Status watched = loop_.add_fd(thread_.fd(), [this](FdEvent) { deliver(); });
  if (watched) listener_ = &listener;
  return watched;
}

void NetworkLinks::deliver() {
  if (listener_ == nullptr) return;
  const std::vector<LinkThread::Report> reports = thread_.take();
  for (const LinkThread::Report& report : reports) {
    std::visit([this](const auto& what) { handle(what); }, report);
  }
  if (!reports.empty()) hooks_.wake();
}

void NetworkLinks::handle(const LinkThread::Received& received) {
  if (!open_.contains(received.link)) return;
  listener_->on_frame(received.link, received.peer, received.frame);
}

void NetworkLinks::handle(const LinkThread::Closed& closed) {
  if (open_.erase(closed.link) != 0) listener_->on_closed(closed.link);
}

LinkId NetworkLinks::connect() {
  const LinkId link(++last_link_);
  open_.insert(link);
  thread_.post(LinkThread::Connect{link});
  return link;
}

void NetworkLinks::send(LinkId link, LinkFrame frame) {
  if (open_.contains(link)) thread_.post(LinkThread::Send{link, std::move(frame)});
}

void NetworkLinks::close(LinkId link) {
  if (open_.erase(link) != 0) thread_.post(LinkThread::Close{link});
}

}  // namespace clusterd::satellites
