#include "resource-agents/volumes/volume_adapter.h"

#include <tuple>
#include <utility>

#include "resource-agents/volumes/inspection.h"
#include "resource-agents/volumes/survey.h"
#include "resource-agents/volumes/volume_job.h"
#include "resource-agents/volumes/volume_store.h"

namespace clusterd::volumes {
namespace {

// The runner lives as long as its threads. The adapter may not.
auto poster_for(block::JobRunner& runner, Sink<VolumeEvent>& sink) {
  return [&runner, &sink](VolumeEvent event) {
    if (!runner.stopping()) runner.unless_closed([&] { sink.post(std::move(event)); });
  };
}

}  // namespace

void VolumeAdapter::run(const RunVolumeJob& request) {
  std::erase_if(cancellations_, [](const auto& job) { return job.second.expired(); });
  const auto cancelled = std::make_shared<std::atomic<bool>>(false);
  cancellations_[request.op] = cancelled;
  const auto post = poster_for(*runner_, sink_);
  const auto unstarted = [op = request.op](const Error& error) {
    return VolumeJobEnded{op, VolumeOutcome::unable, 0, error.message};
  };
  const Status started = runner_->start([=, &runner = *runner_,
                                         guard = guard_](libvirt::Session& session) {
    // V18: udev examines a device when its writer closes it. The engine receives the findings
    // with its own request.
    if (!request.pool.luns.empty()) std::ignore = guard->enforce(session);
    VolumeJobEnded result;
    const auto work = [&](block::JobContext& context) {
      context.progress = [&, shown = 0U](std::uint64_t done, std::uint64_t total) mutable {
        const auto percent = static_cast<std::uint32_t>(done * 100 / total);
        if (std::exchange(shown, percent) != percent)
          post(VolumeJobProgressed{request.op, percent});
      };
      result = run_volume_job(context, request);
    };
    const Status ran = runner.run_job(
        session, [&] { return cancelled->load(); }, work);
    // A result would release the volume while a program of an earlier daemon may still write it.
    if (!ran && !runner.await_cleanup([] { return false; })) return;
    post(ran ? result : unstarted(ran.error()));
  });
  if (!started) post(unstarted(started.error()));
}

void VolumeAdapter::cancel(const CancelVolumeJob& request) {
  if (const auto cancelled = cancellations_[request.op].lock()) *cancelled = true;
}

void VolumeAdapter::inspect(const Inspect& request) {
  const auto post = poster_for(*runner_, sink_);
  const Status started = runner_->start([=, &runner = *runner_](libvirt::Session& session) {
    post(Inspected{request.id, inspect_host(runner, session, request.questions)});
  });
  if (!started) post(Inspected{request.id});  // the questions then count as not checked
}

void VolumeAdapter::guard(const GuardDevices& request) {
  guard_->set_devices(request.devices);
  const auto post = poster_for(*runner_, sink_);
  const Status started = runner_->start([=, guard = guard_](libvirt::Session& session) {
    post(guard->enforce(session));
    guard->refresh_initramfs();
  });
  if (!started) post(DevicesGuarded{DeviceGuard{started.error().message}});
}

void VolumeAdapter::survey(const SurveyVolumes& request) {
  const auto post = poster_for(*runner_, sink_);
  const Status started =
      runner_->start([=](libvirt::Session& session) { post(survey_volumes(session, request)); });
  if (!started) post(VolumesSurveyed{{request.revision, started.error().message}});
}

void VolumeAdapter::check(const CheckPool& request) {
  const auto post = poster_for(*runner_, sink_);
  const Status started = runner_->start([=](libvirt::Session& session) {
    const Result<FreeSpace> space = measure_pool(session, request);
    post(PoolChecked{request.storage, space ? PoolAccess{"", space.value().size, space.value().free}
                                            : PoolAccess{space.error().message}});
  });
  if (!started) post(PoolChecked{request.storage, {started.error().message}});
}

}  // namespace clusterd::volumes
