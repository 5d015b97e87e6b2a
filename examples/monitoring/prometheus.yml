# Prometheus for a cluster with `monitoring: true`. It is explained in docs/guide/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert PgorbitScrapeFailed expects this name.
  - job_name: pgorbit
    file_sd_configs:
      - files: [targets.json]
