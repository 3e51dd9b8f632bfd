#include "clusterd/config/image_choice.h"

#include "clusterd/notices/images.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::config::image_choice_test {
namespace {

using Answered = std::map<std::string, ImageAnswer>;

ImageFingerprint file(std::uint64_t inode, std::uint64_t content = 0) {
  return {100, Digest{inode}, Digest{content}};
}
ImageAnswer has(const ImageFingerprint& found, CheckCause cause = CheckCause::none) {
  return {.cause = cause, .size = 4096, .fingerprint = found};
}
ImageAnswer lacks() {
  return {.cause = CheckCause::missing};
}

ImageFingerprint chosen(const Answered& answers,
                        const std::optional<ImageFingerprint>& local = {}) {
  return std::get<ImageAnswer>(choose_image("/a", answers, true, "n2", local)).fingerprint;
}
Notice refusal(const Answered& answers, const std::optional<ImageFingerprint>& local = {}) {
  return std::get<Notice>(choose_image("/a", answers, true, "n2", local));
}

TEST_CASE("The image is the file that clusterctl sees") {
  const Answered answers{{"n1", has(file(1, 7))}, {"n2", has(file(2, 8))}, {"n3", has(file(3))}};
  CHECK(chosen(answers, file(2, 8)) == file(2, 8));
  CHECK(chosen(answers, file(3, 9)) == file(3, 9));
  CHECK(chosen(answers, file(9, 7)) == file(1, 7));
}

TEST_CASE("Another file under the path of the local one is refused") {
  CHECK(refusal({{"n2", has(file(2, 8))}}, file(9, 7)) == notice::image_differs_from_local);
  CHECK(refusal({{"n2", has(file(2))}}, file(9)) == notice::image_differs_from_local);
  CHECK(refusal({{"n2", has({99, Digest{2}})}}, file(9, 7)) == notice::image_differs_from_local);
  CHECK(refusal({{"n2", lacks()}}, file(9, 7)) == notice::image_only_here);
}

TEST_CASE("The job compares a large file that no node has read") {
  CHECK(chosen({{"n2", has(file(2))}}, file(9, 7)) == file(9, 7));
}

TEST_CASE("Without a local file, the addressed node decides, or else all others must agree") {
  CHECK(chosen({{"n1", has(file(1))}, {"n2", has(file(2))}}) == file(2));
  CHECK(chosen({{"n1", has(file(1))}, {"n2", lacks()}, {"n3", has(file(1))}}) == file(1));
  CHECK(chosen({{"n1", has(file(1, 7))}, {"n3", has(file(3, 7))}}) == file(1, 7));
  CHECK(refusal({{"n1", has(file(1))}, {"n3", has(file(3))}}) == notice::image_ambiguous);
  CHECK(refusal({{"n1", lacks()}, {"n2", lacks()}}) == notice::image_missing);
}

TEST_CASE("A sound namesake does not replace a broken image") {
  const Answered answers{{"n1", has(file(1))}, {"n2", has(file(2), CheckCause::rejected)}};
  CHECK(refusal(answers) == notice::image_rejected);
  CHECK(refusal(answers, file(2)) == notice::image_rejected);
}

TEST_CASE("An image that no node has examined still binds the job to the local file") {
  const bool has_timed_out = GENERATE(false, true);
  Answered answers{{"n1", has(file(1, 8))}};
  if (!has_timed_out) answers["n2"].cause = CheckCause::undetermined;
  const auto answer =
      std::get<ImageAnswer>(choose_image("/a", answers, !has_timed_out, "n2", file(2, 7)));
  CHECK(answer.cause == CheckCause::undetermined);
  CHECK(answer.fingerprint == file(2, 7));
}

TEST_CASE("The path of an image leads where the kernel would go") {
  const test::TemporaryFolder folder;
  const std::filesystem::path top = std::filesystem::canonical(folder.path);
  std::filesystem::create_directories(top / "git/vms");
  std::filesystem::create_directory_symlink("git/vms", top / "vms");
  CHECK(absolute_image_path(top / "vms/../a.img") == top / "git/a.img");
  CHECK(absolute_image_path(top / "git/vms/.././a.img") == top / "git/a.img");
  CHECK(absolute_image_path(top / "vms/a.img") == top / "vms/a.img");
  CHECK(absolute_image_path("./a.img") == std::filesystem::current_path() / "a.img");
}

TEST_CASE("A declared format must be that of the image, or agree with the name of the volume") {
  const auto problem = [](DeclaredDisk disk) {
    disk.format = ImageFormat::raw;
    return check_disk_format(disk, {.directory = "/srv"});
  };
  CHECK_FALSE(problem({.image = "/a", .volume = "a.qcow2"}));
  CHECK_FALSE(problem({.volume = "a.img"}));
  CHECK(problem({.volume = "a.qcow2"}).value() == notice::image_format_contradicts_volume);
  CHECK(problem({.volume = "a.img", .from = "vm@v1"}).value() == notice::image_format_unused);
}

}  // namespace
}  // namespace clusterd::config::image_choice_test
