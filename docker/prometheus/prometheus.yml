# Scrapes outboxd and evaluates the rules in alerts.yml.
global:
  scrape_interval: 10s
  evaluation_interval: 10s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: outboxd
    static_configs:
      - targets: [outboxd:8080]
