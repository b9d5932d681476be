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
  - Tutorial: tutorial.md
  - Begin:
      - how-to/install.md
      - how-to/closed-network.md
      - how-to/invalid-run.md
      - how-to/kept-data.md
      - how-to/report-a-bug.md
      - how-to/write-a-workload.md
      - how-to/client-rust.md
      - how-to/write-a-driver.md
  - Test a release:
      - how-to/ci.md
      - how-to/docker.md
      - how-to/topology.md
      - how-to/own-build.md
      - how-to/docker-desktop.md
      - how-to/releases.md
      - how-to/rolling-upgrade.md
      - how-to/known.md
      - how-to/broken-rules.md
  - Test your cluster:
      - how-to/drill.md
      - how-to/own-cluster.md
      - how-to/kubernetes.md
      - how-to/connecting.md
      - how-to/guarantees.md
  - Search harder:
      - how-to/deep.md
      - how-to/explore-docker.md
      - how-to/past-bugs.md
      - how-to/change-feed.md
      - how-to/backups.md
      - how-to/fuzz.md
      - how-to/lockstep.md
      - how-to/long-runs.md
      - how-to/zones.md
      - how-to/explore.md
      - how-to/more-machines.md
  - Reference:
      - reference/glossary.md
      - reference/options.md
      - reference/lab.md
      - reference/workloads.md
      - reference/payments.md
      - reference/table.md
      - reference/anomalies.md
      - reference/faults.md
      - reference/schedule.md
      - reference/disks.md
      - reference/slow-servers.md
      - reference/requests.md
      - reference/driver-protocol.md
      - reference/raft.md
      - reference/stalls.md
      - reference/stalls-after-faults.md
      - reference/drill.md
      - reference/rows.md
      - reference/comparing-drills.md
      - reference/disasters.md
      - reference/storms.md
      - reference/backups.md
      - reference/change-feed.md
      - reference/leaks.md
      - reference/excuses.md
      - reference/failpoints.md
      - reference/inside-stores.md
      - reference/planted-bugs.md
      - reference/gate-file.md
      - reference/hosts-file.md
      - reference/scenarios.md
      - reference/targets.md
      - reference/order.md
      - reference/incidents.md
      - reference/docker.md
      - reference/jobs.md
      - reference/release-bugs.md
      - reference/topology.md
      - reference/server-settings.md
      - reference/limits.md
      - reference/report.md
      - reference/summary.md
      - reference/series.md
      - reference/run-folder.md
      - reference/searches.md
      - reference/pull-requests.md
      - reference/changed-lines.md
      - reference/programs.md
      - reference/request-programs.md
      - reference/excuses-of-programs.md
      - reference/request-trace.md
      - reference/message-record.md
      - reference/rules.md
      - reference/evidence.md
      - reference/reach.md
      - reference/performance.md
      - compatibility.md
  - Python: # the hook adds a page for each row of "All names"
      - reference/python.md
  - Explanation:
      - explanation/verdicts.md
      - explanation/checkers.md
      - explanation/clients.md
      - explanation/simulation.md
      - explanation/deep-runs.md
      - explanation/scores.md
      - explanation/search-coverage.md
      - explanation/what-was-tried.md
  - Findings: findings.md
  - Other systems:
      - how-to/databases.md
      - how-to/services.md
      - how-to/own-tests.md
      - reference/sql.md
      - reference/mapping.md
      - reference/history-formats.md
  - Development:
      - repository/ARCHITECTURE.md
      - repository/CONTRIBUTING.md
