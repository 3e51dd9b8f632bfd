# The documentation site: `mkdocs serve` shows it, and `mkdocs build` writes it to build/site.
# The navigation comes from docs/README.md.
site_name: clusterd
site_dir: build/site
strict: true
use_directory_urls: false
hooks: [packaging/docs_site.py]
theme:
  name: material
  font: false  # the fonts would come from the network
