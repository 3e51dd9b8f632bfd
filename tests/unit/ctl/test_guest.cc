#include "clusterd/ctl/cluster/test_guest.h"

#include "tests/support/catch.h"

namespace clusterd::ctl::test_guest_test {
namespace {

using Types = std::set<std::string>;

struct DeclaredVms {
  Configuration config;
  StatusReport status;

  void add(const std::string& type, VmStatus state) {
    VmReport& vm = status.vms.emplace_back();
    vm.name = "vm" + std::to_string(status.vms.size());
    vm.state = state;
    config.vms[vm.name].domain.virt_type = type;
  }
  [[nodiscard]] Types tested(const std::string& own_type, bool has_kvm) const {
    return accelerators_to_test(config, status, own_type, has_kvm);
  }
};

TEST_CASE_METHOD(DeclaredVms, "test guest: a host that has lost KVM is still tested with it") {
  CHECK(tested("kvm", false) == Types{"kvm"});
  add("kvm", VmStatus::running);
  CHECK(tested("kvm", false) == Types{"kvm"});
  CHECK(tested("qemu", true) == Types{"kvm"});
  CHECK(tested("qemu", false) == Types{"qemu"});
  add("qemu", VmStatus::running);
  CHECK(tested("kvm", true) == Types{"kvm", "qemu"});
}

TEST_CASE_METHOD(DeclaredVms, "test guest: a VM that does not run cannot require KVM") {
  add("qemu", VmStatus::stopped);
  CHECK(tested("kvm", false) == Types{"qemu"});
  add("kvm", VmStatus::failed);
  CHECK(tested("qemu", true) == Types{"qemu"});
  add("qemu", VmStatus::running);
  CHECK(tested("kvm", true) == Types{"qemu"});
}

}  // namespace
}  // namespace clusterd::ctl::test_guest_test
