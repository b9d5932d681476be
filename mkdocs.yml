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
  - install.md
  - tutorial.md
  - Test a release:
      - qualify.md
      - docker.md
      - deep-runs.md
      - tidb.md
      - schema-changes.md
      - schema-repeats.md
      - topology.md
      - zones.md
      - guarantees.md
      - upgrade.md
      - backups.md
      - long-runs.md
      - gate.md
      - ci.md
      - compare.md
  - Measure what a failure costs: [drills.md, lab.md, scenarios.md, own-failures.md, compare-settings.md, disasters.md]
  - Search for bugs: [search.md, fuzz.md, past-bugs.md, own-build.md]
  - Test your cluster: [own-cluster.md, kubernetes.md]
  - Test your code:
      - own-program.md
      - write-a-workload.md
      - clients.md
      - write-a-driver.md
      - sql-databases.md
      - http-services.md
      - own-tests.md
      - other-histories.md
  - After a run: [invalid-run.md, report-a-bug.md, known.md, exit-code-4.md, clean-up.md]
  - Trust a result: [verdicts.md, checks.md, measures.md, results.md, findings.md]
  - Look up: [commands.md, faults.md, workloads.md, anomalies.md, planted-bugs.md, glossary.md]
  - Files: [scenario-reference.md, gate-files.md, settings.md, hosts-files.md, formats.md]
  - Details: [machines.md, drill-reference.md, fuzz-reference.md, other-systems.md, driver-protocol.md]
  - Python: [python.md] # the hook adds a page for each row of "All names"
  - A new quorumquake: [compatibility.md, repository/CHANGELOG.md]
  - Development: [repository/ARCHITECTURE.md, repository/CONTRIBUTING.md]
