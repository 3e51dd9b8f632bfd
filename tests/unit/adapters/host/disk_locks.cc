#include "clusterd/adapters/host/disk_locks.h"

#include <fstream>

#include "clusterd/notices/host.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace disk_locks_test {

using namespace clusterd;
using namespace clusterd::host;

namespace {

struct Etc : test::TemporaryFolder {
  void write(const std::string& name, const std::string& text) const {
    const std::filesystem::path file = path + "/" + name;
    std::filesystem::create_directories(file.parent_path());
    std::ofstream(file) << text;
  }
};

Configuration with_disk(const std::string& disk) {
  Configuration config;
  config.vms["web1"].domain.devices["disk/vda"] = {disk};
  return config;
}

using Notices = std::vector<Notice>;

Notices gaps(const DiskLocks& locks, const Configuration& config) {
  Notices found;
  for (const LockFinding& finding : evaluate_disk_locks(locks, config)) {
    if (finding.gap) found.push_back(finding.notice);
  }
  return found;
}

Notice only(const std::string& vm) {
  return notice::locks_vm_list(std::vector{vm}, std::nullopt);
}

}  // namespace

TEST_CASE("disk locks: libvirt as Debian ships it has no lock manager") {
  const Etc etc;
  CHECK(read_disk_locks(etc.path).manager.empty());
  etc.write("libvirt/qemu.conf", "# Accepted values\n#lock_manager = \"lockd\"\n");
  CHECK(read_disk_locks(etc.path).manager.empty());
}

TEST_CASE("disk locks: virtlockd protects block devices only with a lockspace directory") {
  const Etc etc;
  etc.write("libvirt/qemu.conf", "lock_manager = \"lockd\"\n");
  const DiskLocks direct = read_disk_locks(etc.path);
  CHECK(gaps(direct, with_disk("/srv/web1.qcow2")).empty());
  CHECK(evaluate_disk_locks(direct, with_disk("/srv/web1.qcow2")).at(0).notice ==
        notice::locks_files(only("web1"), "lockd"));
  CHECK(gaps(direct, with_disk("/dev/san/web1")) ==
        Notices{notice::locks_devices_local(only("web1"))});

  etc.write("libvirt/qemu-lockd.conf", "file_lockspace_dir = \"/srv/locks\"\n");
  const DiskLocks indirect = read_disk_locks(etc.path);
  CHECK(gaps(indirect, with_disk("/dev/san/web1")).empty());
  CHECK(evaluate_disk_locks(indirect, with_disk("/dev/san/web1")).at(0).notice ==
        notice::locks_devices_in_lockspace(only("web1"), "lockd", "/srv/locks"));
}

TEST_CASE("disk locks: sanlock without its watchdog is a gap") {
  const Etc etc;
  etc.write("libvirt/qemu.conf", "lock_manager = \"sanlock\"\n");
  etc.write("libvirt/qemu-sanlock.conf", "auto_disk_leases = 1\nhost_id = 1\n");
  CHECK(gaps(read_disk_locks(etc.path), with_disk("/dev/san/web1")).empty());
  for (const auto& [file, text] : {std::pair{"default/sanlock", "sanlock_opts=\"-w 0\"\n"},
                                   std::pair{"sysconfig/sanlock", "SANLOCKOPTS=\"-w 0\"\n"},
                                   std::pair{"sanlock/sanlock.conf", "use_watchdog = 0\n"}}) {
    etc.write(file, text);
    CHECK(gaps(read_disk_locks(etc.path), {}) == Notices{notice::locks_sanlock_watchdog_off()});
    etc.write(file, "");
  }
}

TEST_CASE("disk locks: without automatic leases, only a lease in the domain XML protects a disk") {
  const Etc etc;
  Configuration config = with_disk("/dev/san/web1");
  const auto missing = [&] { return gaps(read_disk_locks(etc.path), config); };
  etc.write("libvirt/qemu.conf", "lock_manager = \"sanlock\"\n");  // not automatic by default
  CHECK(missing() == Notices{notice::locks_sanlock_not_automatic(only("web1"))});
  etc.write("libvirt/qemu.conf", "lock_manager = \"lockd\"\n");
  etc.write("libvirt/qemu-lockd.conf", "file_lockspace_dir = \"/srv/locks\"\n");
  CHECK(missing().empty());
  etc.write("libvirt/qemu-lockd.conf",
            "file_lockspace_dir = \"/srv/locks\"\nauto_disk_leases = 0\n");
  CHECK(missing() == Notices{notice::locks_lockd_not_automatic(only("web1"))});
  config.domain_xml[config.vms["web1"].domain.xml] = "<lease><lockspace>a</lockspace></lease>";
  CHECK(missing().empty());
}

TEST_CASE("disk locks: a shareable disk is a gap") {
  Configuration config;
  config.vms["db1"].domain.xml = Digest(1);
  config.domain_xml[Digest(1)] = "<disk><shareable/></disk>";
  CHECK(gaps({}, config) == Notices{notice::locks_shareable_disks(only("db1"))});
}

TEST_CASE("disk locks: a finding names at most five VMs") {
  Configuration config;
  for (char last = 'a'; last <= 'h'; ++last) {
    config.vms[std::string("vm") + last].domain.devices["disk/vda"] = {std::string("/dev/san/") +
                                                                       last};
  }
  const std::vector<std::string> named{"vma", "vmb", "vmc", "vmd", "vme"};
  CHECK(gaps({}, config) == Notices{notice::locks_devices_local(notice::locks_vm_list(named, 3))});
}

}  // namespace disk_locks_test
