#include "clusterd/ctl/core/patient_request.h"

#include <algorithm>
#include <chrono>
#include <random>
#include <thread>

#include "clusterd/notices/audit.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {
namespace {

// None of these requests has had an effect.
bool is_refused_as_busy(const ControlReply& reply) {
  if (reply.code == ReplyCode::done || reply.notices.empty()) return false;
  const Notice& cause = reply.notices.front();
  return cause == notice::volume_too_many_jobs || cause == notice::request_contended ||
         cause == notice::control_too_many_connections || cause == notice::control_outbox_full ||
         cause == notice::control_buffers_full || cause == notice::audit_busy ||
         cause == notice::inquiry_too_many;
}

}  // namespace

void back_off(unsigned attempt) {
  constexpr unsigned kStep = 20;  // milliseconds
  constexpr unsigned kLongest = 500;
  std::random_device random;
  std::uniform_int_distribution<unsigned> pause(0, std::min(attempt, kLongest / kStep) * kStep);
  std::this_thread::sleep_for(Duration(pause(random)));
}

ControlReply repeat_while_busy(Duration limit, const std::function<ControlReply()>& send) {
  const auto deadline = std::chrono::steady_clock::now() + limit;
  for (unsigned attempt = 1;; ++attempt) {
    ControlReply reply = send();
    if (!is_refused_as_busy(reply) || std::chrono::steady_clock::now() >= deadline) return reply;
    back_off(attempt * attempt);
  }
}

}  // namespace clusterd::ctl
