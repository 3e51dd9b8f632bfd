#include "resource-agents/libvirt/files/tpm_state.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

#include "clusterd/os/descriptor.h"

namespace clusterd::libvirt {
namespace {

namespace fs = std::filesystem;

enum class Existing { keep, replace };

void sync_tpm_entry(const fs::path& path) {
  const Descriptor entry(::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  if (!entry || ::fsync(entry.get()) != 0) {
    throw fs::filesystem_error("fsync", path, {errno, std::generic_category()});
  }
}

// swtpm's user can replace `from` at any time, and the hook runs as root. The file is therefore
// opened once, without following a symbolic link, and skipped unless it is a regular file. It
// appears under its new name only when it is complete.
void link_file(const fs::path& from, const fs::path& to) {
  const Descriptor file(::open(from.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  if (!file) throw fs::filesystem_error("open", from, {errno, std::generic_category()});
  struct stat status {};
  if (::fstat(file.get(), &status) != 0) {
    throw fs::filesystem_error("fstat", from, {errno, std::generic_category()});
  }
  if (!S_ISREG(status.st_mode)) return;
  const fs::path opened = "/proc/self/fd/" + std::to_string(file.get());
  const fs::path temporary = fs::path(to) += ".clusterd-new";
  fs::remove(temporary);
  if (::linkat(AT_FDCWD, opened.c_str(), AT_FDCWD, temporary.c_str(), AT_SYMLINK_FOLLOW) != 0) {
    // An operator may have put the state of one domain on another file system.
    fs::copy_file(opened, temporary);
    sync_tpm_entry(temporary);
  }
  fs::rename(temporary, to);
  fs::remove(temporary);  // rename() does nothing if both names are links to one file
}

// libvirt's layout is UUID/tpm2/FILE or UUID/tpm1.2/FILE. Only root can write to the directory
// UUID, so its entries cannot be replaced. The walk never goes deeper than that layout. The new
// tree is durable on return, because the old one is deleted next.
void link_tree(const fs::path& from, const fs::path& to, Existing existing) {
  fs::create_directory(to, from);  // with the mode of `from`
  for (const fs::directory_entry& version : fs::directory_iterator(from)) {
    if (!fs::is_directory(version.symlink_status())) continue;
    const fs::path directory = to / version.path().filename();
    fs::create_directory(directory, version.path());
    for (const fs::directory_entry& file : fs::directory_iterator(version.path())) {
      const fs::path target = directory / file.path().filename();
      if (existing == Existing::replace || !fs::exists(fs::symlink_status(target))) {
        link_file(file.path(), target);
      }
    }
    sync_tpm_entry(directory / ".");
  }
  sync_tpm_entry(to / ".");  // the dot follows an operator's symbolic link
  sync_tpm_entry(to.parent_path() / ".");
}

}  // namespace

fs::path saved_tpm_directory(const fs::path& directory, const Uuid& domain) {
  return directory / (domain.str() + ".clusterd");
}

Status save_tpm_state(const fs::path& directory, const Uuid& domain) {
  try {
    const fs::path state = directory / domain.str();
    const fs::path saved = saved_tpm_directory(directory, domain);
    if (fs::exists(state)) link_tree(state, saved, Existing::replace);
  } catch (const fs::filesystem_error& error) {
    return Error{error.what()}.in("cannot save the TPM state of domain " + domain.str());
  }
  return ok_status();
}

Status restore_tpm_state(const fs::path& directory, const Uuid& domain) {
  try {
    const fs::path saved = saved_tpm_directory(directory, domain);
    if (!fs::exists(saved)) return ok_status();
    link_tree(saved, directory / domain.str(), Existing::keep);
    fs::remove_all(saved);
  } catch (const fs::filesystem_error& error) {
    return Error{error.what()}.in("cannot restore the TPM state of domain " + domain.str());
  }
  return ok_status();
}

}  // namespace clusterd::libvirt
