// `clusterctl backup files`: lists and extracts files of a restore point.
#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "clusterd/backup/files/extract.h"
#include "clusterd/backup/files/point_files.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_files.h"

namespace clusterd::ctl {
namespace {

using files::GuestFile;

struct FilesArguments {
  std::string vm;
  std::string point;
  std::string path;
  std::string to;
  std::string filesystem;
  bool replay_journal = false;
  RepositoryArguments repository;
};

const char* file_kind_name(GuestFile::Kind kind) {
  switch (kind) {
    case GuestFile::Kind::file:
      return "file";
    case GuestFile::Kind::directory:
      return "directory";
    case GuestFile::Kind::link:
      return "link";
    case GuestFile::Kind::other:
      break;
  }
  return "other";
}

class FilesCommand {
 public:
  FilesCommand(const Options& options, const FilesArguments& arguments, const mover::Point& point)
      : options_(options), arguments_(arguments), point_(point) {}

  int run(const files::PointFiles& opened) {
    const bool has_guestfish = files::is_installed("guestfish");
    for (const auto& [volume, type] : opened.unreadable()) {
      notes_.push_back(has_guestfish ? notice::ctl_files_volume_unsupported(volume, type)
                                     : notice::ctl_files_needs_guestfish(volume, type));
    }
    if (point_.consistency == mover::kCrashConsistent && !arguments_.replay_journal) {
      notes_.push_back(notice::ctl_files_crash_consistent(point_.id));
    }
    if (const auto missing = missing_targets(point_.disks); !missing.empty()) {
      notes_.push_back(notice::backup_point_incomplete(point_.id, missing));
    }
    std::vector<std::string> names;
    for (const auto& filesystem : opened.filesystems()) names.push_back(filesystem->name);
    if (!arguments_.filesystem.empty() && names != std::vector{arguments_.filesystem}) {
      return fail(notice::ctl_files_unknown_filesystem(arguments_.filesystem, names));
    }
    for (const auto& filesystem : opened.filesystems()) {
      const auto found = files::find_file(*filesystem, arguments_.path);
      if (!found) {
        notes_.push_back(notice::ctl_files_volume_failed(filesystem->name, found.error().message));
      } else if (found.value()) {
        matches_.push_back({filesystem.get(), *found.value()});
      }
    }
    if (matches_.empty()) return fail(notice::ctl_files_not_found(arguments_.path, names));
    return arguments_.to.empty() ? list() : extract();
  }

 private:
  struct Match {
    files::GuestFilesystem* filesystem;
    GuestFile file;
  };

  int fail(const Notice& cause) {
    notes_.insert(notes_.begin(), cause);
    return finish(options_, {ReplyCode::rejected, notes_});
  }
  int fail(const Error& error) { return fail(notice::ctl_files_failed(error.message)); }

  int list() {
    Table table({"FILESYSTEM", "TYPE", "MODE", "SIZE", "MODIFIED", "NAME"});
    Json listed = Json::array();
    for (const Match& match : matches_) {
      auto found = match.file.kind == GuestFile::Kind::directory
                       ? match.filesystem->list(match.file)
                       : std::vector{match.file};
      if (!found) return fail(found.error().in(match.filesystem->name));
      std::vector<GuestFile> entries = std::move(found).value();
      std::sort(entries.begin(), entries.end(),
                [](const auto& a, const auto& b) { return a.name < b.name; });
      for (const GuestFile& file : entries) {
        const std::string name = sanitize_line(file.name);
        const std::string target = sanitize_line(file.link_target);
        const std::string mode = fmt::format("{:04o}", file.mode);
        // The guest controls the time, so it is limited to the years that can be formatted.
        const std::int64_t modified = std::clamp<std::int64_t>(file.modified, 0, 1LL << 33) * 1000;
        table.add({match.filesystem->name, file_kind_name(file.kind), mode, format_size(file.size),
                   format_time(ClusterTime{modified}),
                   target.empty() ? name : name + " -> " + target});
        listed.push_back({{"filesystem", match.filesystem->name},
                          {"name", name},
                          {"type", file_kind_name(file.kind)},
                          {"mode", mode},
                          {"size", file.size},
                          {"modified_ms", modified},
                          {"target", target.empty() ? Json() : Json(target)}});
      }
    }
    if (!options_.json) print_text(table.str());
    return finish(options_, {ReplyCode::done, notes_}, {{"point", point_.id}, {"files", listed}});
  }

  int extract() {
    if (matches_.size() > 1) {
      std::vector<std::string> names;
      for (const Match& match : matches_) names.push_back(match.filesystem->name);
      return fail(notice::ctl_files_ambiguous(arguments_.path, names));
    }
    files::GuestFilesystem& filesystem = *matches_.front().filesystem;
    GuestFile& file = matches_.front().file;
    if (file.name.empty()) file.name = std::filesystem::path(filesystem.name).filename();
    if (const Status made = create_private_directory(arguments_.to); !made)
      return fail(made.error());
    ProgressBar bar(options_);
    const bool single = file.kind == GuestFile::Kind::file;
    const auto done = files::extract(filesystem, file, arguments_.to, [&](const auto& so_far) {
      bar.show("Extracted " + format_size(so_far.bytes), so_far.bytes, single ? file.size : 0);
    });
    bar.clear();
    if (!done) return fail(done.error());
    const std::uint64_t skipped = done.value().skipped;
    for (const Error& failure : done.value().failures) {
      notes_.push_back(notice::ctl_files_failed(failure.message));
    }
    notes_.push_back(
        notice::ctl_files_extracted(done.value().files, Bytes{done.value().bytes},
                                    arguments_.to + "/" + sanitize_line(file.name),
                                    skipped > 0 ? std::optional(skipped) : std::nullopt));
    if (done.value().failed != 0) notes_.push_back(notice::ctl_files_missing(done.value().failed));
    const ReplyCode code = done.value().failed == 0 ? ReplyCode::done : ReplyCode::rejected;
    return finish(options_, {code, notes_}, {{"point", point_.id}});
  }

  const Options& options_;
  const FilesArguments& arguments_;
  const mover::Point& point_;
  std::vector<Notice> notes_;
  std::vector<Match> matches_;
};

int run_backup_files(const Options& options, const FilesArguments& arguments) {
  const auto selected = find_repository(options, arguments.repository, arguments.vm);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const auto& repository = std::get<SelectedRepository>(selected);
  const auto directory = files::enter_private_directory();
  if (!directory) return reject(options, notice::ctl_files_failed(directory.error().message));
  const auto started = mover::PointServer::start(
      repository.access, {repository.vm, arguments.point, directory.value(), files::kParserId});
  if (const auto* failure = std::get_if<mover::Failure>(&started)) {
    return finish(options,
                  report_failure(options, repository, repository.name, arguments.point, *failure));
  }
  const auto& server = std::get<mover::PointServer>(started);
  files::PointFiles opened(server, directory.value(), options.timeout);
  if (const Status done = opened.open(arguments.filesystem, arguments.replay_journal); !done) {
    return reject(options, notice::ctl_files_failed(done.error().message));
  }
  return FilesCommand(options, arguments, server.point()).run(opened);
}

}  // namespace

Command backup_files_command() {
  static FilesArguments arguments;
  Command command{
      "files",
      "List or extract files of a restore point",
      {{"vm", &arguments.vm, "The name of the VM", true},
       {"point", &arguments.point, "The id or name of the restore point", true},
       {"path", &arguments.path, "A file or directory, from the root of its file system", true},
       {"--to", &arguments.to, "Extract it into this directory instead of listing it"},
       {"--filesystem", &arguments.filesystem,
        "Search only this one, such as vda1 or GROUP/VOLUME"},
       {"--replay-journal", &arguments.replay_journal,
        "Read through guestfish, which is slower but replays the journals"}},
      [](const Options& options) { return run_backup_files(options, arguments); }};
  add_repository_arguments(command, arguments.repository);
  return command;
}

}  // namespace clusterd::ctl
