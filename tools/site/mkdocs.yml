# The configuration of the documentation site. tools/docs builds it, and internals/releases.md, "The manual" has the reasons.
INHERIT: ../../docs/navigation.yml

site_name: rqlited
site_description: SQLite that survives the loss of a machine
copyright: MIT licence. This project is not affiliated with rqlite or its authors.
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false

exclude_docs: |
  /navigation.yml
  node_modules/
  __pycache__/

# A file of the repository is reached from the page that links to it.
not_in_nav: |
  /files/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

hooks:
  - repository_pages.py
  - github_markdown.py

plugins:
  - search:
      separator: '[\s\-,:=/?&()\[\]"`]+|\.(?!\d)' # so that a search finds the parts of flags, paths and keys

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the anchors of GitHub

extra_css:
  - site.css

theme:
  name: material
  custom_dir: theme
  font: false # the default fonts would come from another host
  icon:
    logo: material/database
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme)"
      toggle: {icon: material/brightness-auto, name: Switch to light colours}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-sunny, name: Switch to dark colours}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-night, name: Use the colours of the system}
