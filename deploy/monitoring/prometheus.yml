# For the profile `monitoring` of compose.yaml.
global:
  scrape_interval: 5s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: eraft
    static_configs:
      - targets: ["m1:8379", "m2:8379", "m3:8379"]
