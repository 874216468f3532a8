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
      - choosing.md
      - correctness.md
      - concepts.md
      - install.md
      - glossary.md
  - Tutorial:
      - Set up: tutorial.md
      - tutorial-serve.md
      - tutorial-failures.md
      - tutorial-state.md
      - tutorial-jobs.md
      - tutorial-tests.md
      - tutorial-machines.md
      - tutorial-load.md
  - Python:
      - Calls:
          - python.md
          - python-server.md
          - serve-a-model.md
          - retries.md
          - typed.md
          - python-security.md
          - testing.md
      - State:
          - state.md
          - tables.md
          - stored-data.md
          - class-changes.md
          - replicated-events.md
          - postgres.md
      - Names, events and locks:
          - names.md
          - events.md
          - jobs.md
          - job-recipes.md
          - locks.md
  - Go:
      - objects.md
      - go-clients.md
      - go-replicas.md
      - go-names.md
      - go-events.md
      - go-locks.md
      - go-security.md
      - gen.md
      - embedding.md
      - agents.md
  - Stock Pyro:
      - migrating.md
      - router.md
      - stock-replicas.md
      - stock-events.md
      - compatibility.md
      - pyro4.md
  - Operate:
      - Deploy:
          - production.md
          - kubernetes.md
          - kubernetes-security.md
          - security.md
          - rights.md
          - gateway.md
          - proxies.md
      - Run:
          - operating.md
          - kubernetes-operations.md
          - replicated-operations.md
          - upgrading.md
          - backup.md
          - clocks.md
      - Watch:
          - status.md
          - console.md
          - metrics.md
          - tracing.md
      - Measure:
          - loadtest.md
          - loadtest-rollouts.md
          - loadtest-capacity.md
          - performance.md
  - Reference:
      - Python API:
          - api.md
          - api-asyncio.md
          - api-testing.md
      - Exact rules:
          - guarantees.md
          - failover.md
          - python-reference.md
          - typed-reference.md
          - go-reference.md
          - state-reference.md
          - names-reference.md
          - events-reference.md
          - security-reference.md
          - limits.md
          - values.md
      - Commands and formats:
          - commands.md
          - cli.md
          - input.md
          - formats.md
          - loadtest-reference.md
          - loadtest-report.md
          - node-api.md
      - development.md
