storage:
  shared: { directory: "/srv/a\tb" }
