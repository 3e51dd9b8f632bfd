#include "clusterd/ctl/core/outdated_note.h"

#include <unistd.h>

#include <mutex>
#include <utility>

#include "clusterd/codec/outdated_mark.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

struct AddressedNode {
  std::mutex mutex;  // guards all below
  std::optional<std::string> host;
  std::optional<Notice> mark;
  bool is_printed = false;
};

AddressedNode& addressed_node() {
  static AddressedNode node;
  return node;
}

}  // namespace

void watch_for_outdated(const std::string& host) {
  AddressedNode& node = addressed_node();
  const std::scoped_lock lock(node.mutex);
  node.host = host;
}

void take_outdated_mark(const std::string& host, ControlReply& reply) {
  AddressedNode& node = addressed_node();
  const std::scoped_lock lock(node.mutex);
  if (node.host != host) return;
  node.mark = outdated_mark_of(reply);
  if (node.mark) {
    reply.notices.pop_back();
  } else {
    node.is_printed = false;
  }
}

std::optional<Notice> latest_outdated_mark() {
  AddressedNode& node = addressed_node();
  const std::scoped_lock lock(node.mutex);
  return node.mark;
}

void print_outdated_note() {
  AddressedNode& node = addressed_node();
  const std::scoped_lock lock(node.mutex);
  if (!node.mark || std::exchange(node.is_printed, true)) return;
  print_error(colourize(render(*node.mark), Colour::yellow, ::isatty(STDERR_FILENO) == 1));
}

}  // namespace clusterd::ctl
