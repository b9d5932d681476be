# `make site` builds the manual into build/site/. A broken link, or a page that `nav` lacks, fails the build.
site_name: quorumquake
site_description: A Jepsen-style chaos and consistency test harness for TiKV
site_dir: build/site
use_directory_urls: false # so that the pages also open without a server
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: /findings/*.md # the table in findings.md lists these pages

theme:
  name: material
  font: false # the site loads nothing from other hosts
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [site.css]

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

hooks: [tests/project/site_pages.py]
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            allow_inspection: false
            docstring_section_style: list
            filters: ["!^_"]
            inherited_members: true
            line_length: 76
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true

nav:
  - README.md
  - Overview: repository/README.md
  - tutorial.md
  - Test a release: [docker.md, topology.md, gate.md, compare.md, search.md]
  - Cause your own failures: [drills.md, scenarios.md, lab.md]
  - Test your cluster: [own-cluster.md, kubernetes.md]
  - After a failure: [invalid-run.md, known.md]
  - Test your code: [write-a-workload.md, clients.md, other-systems.md]
  - Trust a result: [verdicts.md, checks.md, results.md, findings.md]
  - Look up: [commands.md, workloads.md, faults.md, anomalies.md, planted-bugs.md, formats.md, glossary.md]
  - Python: [python.md] # the hook adds a page for each row of "All names"
  - Upgrade: [compatibility.md, repository/CHANGELOG.md]
  - Development: [repository/ARCHITECTURE.md, repository/CONTRIBUTING.md]
