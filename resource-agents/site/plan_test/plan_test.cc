#include "resource-agents/site/plan_test/plan_test.h"

#include <algorithm>
#include <deque>
#include <future>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "resource-agents/block/copy/copy_domain.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/site/plan_test/copy_checks.h"

namespace clusterd::site {
namespace {

constexpr Duration kPlanTestTick{100};
constexpr Duration kPlanCopyPoll{1000};
constexpr Duration kPlanTestConnectTimeout{10000};

struct PlanCopy {
  enum class Phase { waiting, checking, done };

  PlanCopy(block::JobContext& context, const VmToTest& tested)
      : vm(tested), point(context), domain(context, "site-test", tested.name) {
    result.name = tested.name;
    result.copy = domain.identity().name;
  }

  const VmToTest& vm;
  TestedPoint point;
  block::CopyDomain domain;
  TestedVm result;
  Phase phase = Phase::waiting;
  std::atomic<bool> abandoned{false};  // ends the checks
  std::future<CopyOutcome> checks;     // has a thread
};

// Only the job's thread calls libvirt.
class PlanTest {
 public:
  using Report = std::function<void(SiteTestProgress)>;

  PlanTest(block::JobContext& context, const RunSiteTest& request, Report report)
      : context_(context), request_(request), report_(std::move(report)) {
    for (const VmToTest& vm : request.vms) copies_.emplace_back(context, vm);
  }

  SiteTestResult run(const PinPoint& journal) {
    Status going = ok_status();
    try {
      going = prepare(journal);
      while (going && done_ < copies_.size()) going = step();
    } catch (const std::exception& error) {
      going = Error{error.what()};
    }
    std::vector<TestedVm> vms;
    for (const PlanCopy& copy : copies_) vms.push_back(copy.result);
    SiteTestResult result = summarize(std::move(vms));
    if (!going && result.outcome == SiteTestOutcome::aborted) result.detail = going.error().message;
    if (going && request_.keep) keep(result);
    remove_copies();
    return result;
  }

 private:
  [[nodiscard]] Duration elapsed() const {
    return std::chrono::duration_cast<Duration>(libvirt::Clock::now() - begun_);
  }

  // All points are pinned first, so that they are as close to each other as in a failover.
  Status prepare(const PinPoint& journal) {
    Status ready = context_.session.ensure(libvirt::Clock::now() + kPlanTestConnectTimeout);
    if (!ready) return ready;
    // A copy has no security label of its own, so it runs as libvirt's default user.
    const auto user = block::qemu_uid(context_.session, "<domain/>");
    if (!user) return user.error();
    qemu_user_ = user.value();
    std::uint64_t memory = 0;
    std::vector<std::string> addresses;
    for (const VmToTest& vm : request_.vms) {
      memory += libvirt::read_undeclared_domain(vm.xml).size.memory;
      addresses.push_back(vm.health.address);
    }
    ready = block::check_memory_for_copies(memory);
    if (ready) ready = network_.create(std::nullopt);
    if (ready) ready = network_.reserve(addresses);
    if (!ready) return ready;
    for (PlanCopy& copy : copies_) {
      const Status pinned = copy.point.pin(request_, copy.vm, journal);
      if (pinned) copy.result.point = copy.point.time();
      if (!pinned) fail(copy, pinned.error().message);
    }
    return ok_status();
  }

  // Fails if the test must end without a result.
  Status supervise() {
    if (context_.cancelled()) return Error{""};
    if (virConnectIsAlive(context_.session.connection()) != 1) {
      return Error{"the connection to libvirt was lost"};
    }
    return block::check_room_for_copies(context_);
  }

  Status step() {
    const bool polls = libvirt::Clock::now() >= next_poll_;
    if (polls) next_poll_ = libvirt::Clock::now() + kPlanCopyPoll;
    for (PlanCopy& copy : copies_) {
      if (Status going = supervise(); !going) return going;
      if (copy.phase == PlanCopy::Phase::waiting) {
        try_to_start(copy);
      } else if (copy.phase != PlanCopy::Phase::checking) {
        continue;
      } else if (copy.checks.wait_for(Duration(0)) == std::future_status::ready) {
        finish(copy, copy.checks.get());
      } else if (polls && !copy.domain.exists()) {
        fail(copy, "the copy has stopped before it passed its checks");
      }
    }
    std::this_thread::sleep_for(kPlanTestTick);
    return ok_status();
  }

  void try_to_start(PlanCopy& copy) {
    if (elapsed() >= request_.timeout) {
      return finish(copy, {SiteTestOutcome::failed, "it was not started within test_timeout"});
    }
    const auto& first = copy.vm.start_after;
    const auto delays = [&](const PlanCopy& other) {
      return other.phase != PlanCopy::Phase::done &&
             std::find(first.begin(), first.end(), other.vm.name) != first.end();
    };
    if (std::any_of(copies_.begin(), copies_.end(), delays)) return;
    if (const Status started = start(copy); !started) fail(copy, started.error().message);
  }

  Status start(PlanCopy& copy) {
    const auto disks = copy.point.serve(qemu_user_);
    if (!disks) return disks.error();
    const auto files = copy.point.firmware();
    if (!files) return files.error();
    Status created =
        copy.domain.create(copy.vm.xml, files.value(), disks.value(), copy.vm.xml, network_);
    if (!created) return created;
    if (!copy.domain.resume()) return libvirt::last_error("cannot start the copy");
    copy.result.started_after = elapsed();
    const block::TestCopy& devices = copy.domain.devices();
    const block::CopyUnderTest tested{copy.domain.identity().uuid,
                                      devices.has_agent,
                                      !devices.taps.empty(),
                                      copy.vm.health,
                                      request_.timeout - elapsed(),
                                      context_.with_agent,
                                      [&copy] { return !copy.abandoned; }};
    copy.checks = std::async(std::launch::async, [this, &copy, tested] {
      return check_plan_copy(tested, copy.vm.after_start, network_);
    });
    copy.phase = PlanCopy::Phase::checking;
    return ok_status();
  }

  // A failure counts against the plan only if the test itself was undisturbed.
  void fail(PlanCopy& copy, const std::string& detail) {
    if (const Status going = supervise(); !going) {
      return finish(copy, {SiteTestOutcome::aborted, going.error().message});
    }
    finish(copy, {SiteTestOutcome::failed, detail});
  }

  void finish(PlanCopy& copy, CopyOutcome checked) {
    const std::vector<std::string>& omitted = copy.domain.devices().omitted;
    if (checked.outcome == SiteTestOutcome::failed && !omitted.empty()) {
      checked.detail += "; the copy lacks or has changed: " + joined(omitted);
    }
    copy.abandoned = true;
    copy.phase = PlanCopy::Phase::done;
    copy.result.outcome = checked.outcome;
    copy.result.detail = checked.detail;
    if (checked.outcome == SiteTestOutcome::passed) copy.result.healthy_after = elapsed();
    report_({++done_});
  }

  void keep(SiteTestResult& result) {
    result.network = network_.path();
    report_({done_, result});
    Status going = supervise();
    for (; going; going = supervise()) std::this_thread::sleep_for(kPlanTestTick);
    if (!context_.cancelled()) warn(going);
  }

  // The replica disks are released first, because a failover may be waiting for them.
  void remove_copies() {
    for (PlanCopy& copy : copies_) copy.abandoned = true;
    for (PlanCopy& copy : copies_) warn(copy.point.release());
    for (PlanCopy& copy : copies_) warn(copy.domain.remove());
  }

  void warn(const Status& status) {
    if (status) return;
    context_.log("At the end of the test of the plan " + request_.plan + ": " +
                 status.error().message);
  }

  block::JobContext& context_;
  const RunSiteTest& request_;
  const Report report_;
  const libvirt::Clock::time_point begun_ = libvirt::Clock::now();
  libvirt::Clock::time_point next_poll_;
  uid_t qemu_user_ = 0;
  std::uint32_t done_ = 0;
  block::TestNetwork network_{block::TestNetwork::Ports::connected};
  std::deque<PlanCopy> copies_;  // their threads use the network
};

}  // namespace

PlanTests::PlanTests(std::shared_ptr<block::JobRunner> runner,
                     std::function<void(ReplicationEvent)> post, PinPoint pin)
    : runner_(std::move(runner)), post_(std::move(post)), pin_(std::move(pin)) {}

void PlanTests::run(const RunSiteTest& request) {
  std::erase_if(cancelled_, [](const auto& test) { return test.second.expired(); });
  const auto cancelled = std::make_shared<std::atomic<bool>>(false);
  cancelled_[request.test] = cancelled;
  const auto report = [post = post_, test = request.test](SiteTestProgress progress) {
    post(SiteTestProgressed{test, std::move(progress)});
  };
  const Status started = runner_->start([runner = runner_.get(), pin = pin_, request, cancelled,
                                         report](libvirt::Session& session) {
    SiteTestResult result;
    const Status ran = runner->run_job(
        session, [&] { return cancelled->load(); },
        [&](block::JobContext& context) { result = PlanTest(context, request, report).run(pin); });
    if (!ran) result.detail = ran.error().message;
    report({static_cast<std::uint32_t>(request.vms.size()), result, true});
  });
  if (!started)
    report({0, SiteTestResult{SiteTestOutcome::aborted, started.error().message}, true});
}

void PlanTests::end(const EndSiteTest& request) {
  if (const auto cancelled = cancelled_[request.test].lock()) *cancelled = true;
}

}  // namespace clusterd::site
