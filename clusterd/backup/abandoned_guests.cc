#include "clusterd/backup/abandoned_guests.h"

#include <future>
#include <map>
#include <set>
#include <thread>
#include <utility>

#include "clusterd/backup/freeze.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"
#include "resource-agents/block/job/job_directory.h"

namespace clusterd::backup {
namespace {

constexpr const char* kPlacesFile = "/places-of-jobs";
constexpr Duration kRetryInterval{1000};

struct JobPlaces {
  std::string uri;
  std::string scratch_dir;

  CLUSTERD_FIELDS(s.uri, s.scratch_dir);
};

using Step = std::function<Status(libvirt::Session&)>;

// Returns a step for each mark and each job, by what its failure would mean.
Result<std::map<std::string, Step>> list_steps(const std::string& run_dir,
                                               const JobPlaces& places) {
  const auto frozen = marked_guests(run_dir);
  if (!frozen) return frozen.error();
  std::map<std::string, Step> steps;
  for (const VmId vm : frozen.value()) {
    steps["cannot thaw " + vm.str()] = [run_dir, vm](libvirt::Session& session) {
      return thaw_abandoned_guest(session, run_dir, vm);
    };
  }
  const auto directories = block::list_job_directories(places.scratch_dir);
  if (!directories) {
    steps["cannot find the captures"] = [error = directories.error()](auto&) { return error; };
    return steps;
  }
  for (const std::string& directory : directories.value()) {
    steps["cannot end the capture of " + directory] = [directory](libvirt::Session& session) {
      return block::release_abandoned_capture(session, directory);
    };
  }
  return steps;
}

// Each step has a thread, because one QEMU or agent that hangs must not keep the others frozen.
std::future<Status> begin_step(Step step, std::string uri) {
  return std::async(std::launch::async, [step = std::move(step), uri = std::move(uri)] {
    libvirt::CallCounter calls;
    libvirt::Session session(uri, calls);
    return step(session);
  });
}

}  // namespace

Status record_job_places(const block::JobOptions& options) {
  const std::string path = options.run_dir + kPlacesFile;
  return publish_file(path, path + ".new", to_bytes(JobPlaces{options.uri, options.scratch_dir}));
}

// Every round lists the steps again, because systemd starts no second process if another daemon
// exits while this one still runs.
Status release_abandoned_guests(const std::string& run_dir,
                                const std::function<void(const std::string&)>& log) {
  const auto bytes = read_file(run_dir + kPlacesFile);
  if (!bytes) return bytes.error();
  if (!bytes.value()) return ok_status();  // no job has run since the boot
  const auto places = from_bytes<JobPlaces>(*bytes.value());
  if (!places) return Error{run_dir + kPlacesFile + " is damaged"};
  std::map<std::string, std::future<Status>> running;
  std::set<std::string> logged;
  for (;;) {
    const auto round_end = libvirt::Clock::now() + kRetryInterval;
    const auto steps = list_steps(run_dir, *places);
    if (!steps) return steps.error();
    for (const auto& [failure, step] : steps.value()) {
      if (!running.contains(failure)) running[failure] = begin_step(step, places->uri);
    }
    bool has_failed = false;
    for (auto& [failure, attempt] : running) {
      if (attempt.wait_until(round_end) != std::future_status::ready) continue;
      const Status done = attempt.get();
      if (done) continue;
      has_failed = true;
      const std::string line = done.error().in(failure).message;
      if (logged.insert(line).second) log(line);
    }
    std::erase_if(running, [](const auto& step) { return !step.second.valid(); });
    if (!has_failed && running.empty()) return ok_status();
    std::this_thread::sleep_until(round_end);
  }
}

}  // namespace clusterd::backup
