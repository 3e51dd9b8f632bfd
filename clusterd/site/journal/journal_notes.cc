#include "clusterd/site/journal/journal_notes.h"

#include <filesystem>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/site/journal/files/delta_log.h"

namespace clusterd::site {
namespace {

std::filesystem::path journal_notes_in(const std::string& state_dir) {
  return std::filesystem::path(state_dir) / "journals";
}

}  // namespace

Status note_journal(const std::string& state_dir, const VmId& vm, const std::string& journal_dir) {
  const Status made = make_directories(journal_notes_in(state_dir), 0700);
  return made ? replace_file(journal_notes_in(state_dir) / vm.str(), journal_dir) : made;
}

Result<std::map<VmId, std::string>> noted_journals(const std::string& state_dir) {
  const std::filesystem::path notes = journal_notes_in(state_dir);
  std::map<VmId, std::string> journals;
  const auto names = list_directory(notes, IfMissing::empty);
  if (!names) return names.error();
  for (const std::string& name : names.value()) {
    const auto uuid = Uuid::parse(name);
    if (!uuid) continue;  // the temporary file of an interrupted replace_file()
    const auto directory = read_file(notes / name);
    if (!directory) return directory.error();
    if (directory.value()) journals[VmId{*uuid}] = journal_path(*directory.value(), VmId{*uuid});
  }
  return journals;
}

Status remove_noted_journal(const std::string& state_dir, const VmId& vm, const std::string& path) {
  std::error_code error;
  std::filesystem::remove_all(path, error);
  if (error) return system_error("cannot remove " + path, error.value());
  return remove_file(journal_notes_in(state_dir) / vm.str());
}

}  // namespace clusterd::site
