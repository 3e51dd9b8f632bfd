// The files of a host with an NFS client, in a temporary directory.
#pragma once

#include <sys/utsname.h>

#include <fstream>
#include <string>

#include "resource-agents/nfs/host_client.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::test {

struct FakeNfsHost {
  static constexpr const char* kBoot = "0b5e2f6c-3c1d-4f0e-9a57-1d2c3b4a5f60";

  FakeNfsHost() {
    write(files.boot_id, std::string(kBoot) + "\n");
    write(files.unique_id, std::string(kBoot) + "\n");
    write(files.identifier, "(null)\n");
    write(files.mounts, "/dev/sda1 / ext4 rw,relatime 0 0\n");
  }

  static void write(const std::string& path, const std::string& text) {
    std::ofstream(path) << text;
  }

  // Adds a line as the kernel shows it.
  void mount(const std::string& point, const std::string& address,
             const std::string& options = "vers=4.2,hard,proto=tcp,sec=sys") const {
    std::ofstream(files.mounts, std::ios::app)
        << "filer:/vms " << point << " nfs4 rw,relatime," << options
        << ",clientaddr=192.0.2.11,local_lock=none,addr=" << address << " 0 0\n";
  }

  static std::string name() {
    utsname host{};
    ::uname(&host);
    return static_cast<const char*>(host.nodename);
  }

  static std::string owner(const std::string& host = name(), const std::string& version = "4.2") {
    return "Linux NFSv" + version + " " + kBoot + "/" + host;
  }

  TemporaryFolder folder;
  nfs::HostFiles files{folder.path + "/mounts",     folder.path + "/boot_id",
                       folder.path + "/unique_id",  folder.path + "/identifier",
                       folder.path + "/hostname",   folder.path + "/keytab",
                       folder.path + "/host_names", folder.path + "/usual_owner"};
};

}  // namespace clusterd::test
