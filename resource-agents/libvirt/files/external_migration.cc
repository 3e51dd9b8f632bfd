#include "resource-agents/libvirt/files/external_migration.h"

#include <unistd.h>

#include <cerrno>
#include <pugixml.hpp>
#include <string_view>

namespace clusterd::libvirt {
namespace {

// Leaves `document` empty if the domain is not active.
Status load_status(const std::string& name, const std::string& directory,
                   pugi::xml_document& document) {
  const std::string path = directory + "/" + name + ".xml";
  const auto loaded = document.load_file(path.c_str());
  if (loaded) return ok_status();
  // EACCES: the caller is not root, and its domains belong to another libvirt daemon.
  const bool missing = ::access(path.c_str(), F_OK) != 0 && (errno == ENOENT || errno == EACCES);
  if (missing) return ok_status();
  return Error{"cannot read libvirt's status file " + path + ": " + loaded.description()};
}

}  // namespace

Result<bool> is_being_saved(const std::string& name, const std::string& directory) {
  pugi::xml_document document;
  if (const Status loaded = load_status(name, directory, document); !loaded) return loaded.error();
  const auto job = document.child("domstatus").child("job");
  return std::string_view(job.attribute("async").value()) == "save";
}

Result<bool> migrates_externally(const std::string& name, const std::string& directory) {
  pugi::xml_document document;
  if (const Status loaded = load_status(name, directory, document); !loaded) return loaded.error();
  const auto status = document.child("domstatus");
  const auto job = status.child("job");
  const std::string_view kind = job.attribute("async").as_string("none");
  if (kind == "none") {
    return std::string_view(status.attribute("state").value()) == "paused" &&
           std::string_view(status.attribute("reason").value()) == "migration";
  }
  for (const char* local : {"migration in", "save", "dump", "snapshot", "start", "backup"}) {
    if (kind == local) return false;
  }
  if (kind != "migration out") return true;  // a job of a later libvirt may move the guest too
  return !are_own_migration_flags(job.attribute("flags").as_uint());
}

}  // namespace clusterd::libvirt
