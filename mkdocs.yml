# The manual as a site: `make site` builds it, and `mkdocs serve` shows it. The navigation comes from docs/README.md.
site_name: Trefoil
site_dir: build/site
strict: true
use_directory_urls: false
hooks: [deploy/site/hooks.py]
extra_css: [site.css]
extra_javascript: [search.js, copy.js]
extra:
  generator: false

theme:
  name: material
  custom_dir: deploy/site
  logo: logo.svg
  favicon: logo.svg
  features: [content.code.copy]
  font: false # the theme's fonts come from the internet
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: black
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: black
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

plugins:
  - search:
      separator: '\W+' # as in deploy/site/search.js

markdown_extensions:
  - sane_lists
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc:
      permalink: true
