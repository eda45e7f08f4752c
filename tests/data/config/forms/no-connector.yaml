global:
  scrape_interval: 15s
scrape_configs:
  - job_name: outboxd
    static_configs:
      - targets: [localhost:8080]
