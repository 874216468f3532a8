# "make docs" builds the manual as a site.  The pages are plain Markdown, and read as well in the repository.
site_name: pyro-cluster
site_description: High availability for Pyro (Python Remote Objects)
repo_url: https://github.com/pyro-cluster/pyro-cluster
site_dir: bin/site
use_directory_urls: false
strict: true
exclude_docs: requirements.txt

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # the system's fonts, so that a page loads no font from elsewhere
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

extra_css:
  - site.css

hooks:
  - scripts/mkdocs_links.py

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub, so that one link works in both places.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [python]
          options:
            docstring_style: google
            docstring_section_style: list
            extensions: [scripts/griffe_links.py]
            filters: ["!^_", "!^after_fork$"]
            heading_level: 2
            inherited_members: true
            line_length: 90
            members_order: source
            separate_signature: true
            show_bases: false
            show_root_heading: true
            show_root_full_path: false
            show_signature_annotations: true
            show_source: false

nav:
  - Start:
      - Overview: README.md
      - concepts.md
      - install.md
      - tutorial.md
      - guarantees.md
  - Python:
      - guide/calling.md
      - guide/serving.md
      - guide/failures.md
      - guide/load-balancing.md
      - guide/types.md
      - guide/state.md
      - guide/class-changes.md
      - guide/events.md
      - guide/jobs.md
      - guide/names-and-locks.md
      - guide/testing.md
      - guide/recipes.md
  - Go:
      - go/calls.md
      - go/replicas.md
      - go/services.md
      - go/agents.md
  - Stock Pyro:
      - pyro/migrating.md
      - pyro/services.md
      - pyro/compatibility.md
  - Operate:
      - operate/deploy.md
      - operate/kubernetes.md
      - operate/security.md
      - operate/access.md
      - operate/maintenance.md
      - operate/monitoring.md
      - operate/backup.md
      - operate/upgrading.md
      - operate/gateway.md
      - operate/loadtest.md
  - Reference:
      - reference/commands.md
      - reference/cli.md
      - reference/loadtest.md
      - reference/alerts.md
      - reference/limits.md
      - reference/values.md
      - reference/performance.md
      - Python API:
          - reference/api.md
          - reference/api-asyncio.md
          - reference/api-testing.md
