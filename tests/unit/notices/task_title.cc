// Users read the title of a task, and programs its stable name.
#include "clusterd/notices/task_title.h"

#include <set>
#include <string>

#include "clusterd/model/api/names.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/data/backup_state.h"
#include "clusterd/model/task.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/tasks.h"
#include "tests/support/catch.h"

namespace task_title_test {

using namespace clusterd;

TEST_CASE("task title: each kind of task has its own, in words") {
  std::set<std::string> titles;
  for (const TaskKind kind : all_values<TaskKind>()) {
    const std::string title = task_title(yaml_value(kind));
    CAPTURE(title);
    CHECK(title.find('_') == std::string::npos);
    CHECK(titles.insert(title).second);
  }
}

TEST_CASE("task title: a job has the title of its task") {
  for (const BackupJobKind kind : all_values<BackupJobKind>()) {
    BackupTask job;
    job.kind = kind;
    job.repository = "vault";
    CHECK(task_title(yaml_value(kind)) == task_title(yaml_value(task_kind(job))));
  }
}

TEST_CASE("task title: a notice prints the title, and keeps the stable name as its argument") {
  const Notice requested =
      notice::task_requested("1.2", yaml_value(TaskKind::delete_point), "web1");
  CHECK_THAT(render(requested), Catch::Contains("restore point of web1"));
  CHECK(render(tree_of(requested).children.at(1)) == "delete");
}

}  // namespace task_title_test
