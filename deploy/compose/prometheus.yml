global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [alerts.yml]
scrape_configs:
  - job_name: kanjo
    scheme: https
    authorization: { credentials_file: /data/auth/service.key }
    tls_config: { ca_file: /data/auth/ca.crt }
    static_configs:
      - targets: ["a:8480", "b:8480", "c:8480", "gateway:8470"]
