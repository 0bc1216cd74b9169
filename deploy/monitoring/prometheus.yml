# prometheus --config.file deploy/monitoring/prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  external_labels:
    # The address at which your browser reaches the portal, without a slash at the end. The alerts link to its manual.
    callboard_portal: http://127.0.0.1:7680
rule_files: [rules.yml]
scrape_configs:
  - job_name: callboard
    # With auth.enabled, use an account that may describe the cluster:
    # basic_auth: { username: prometheus, password_file: /etc/prometheus/callboard-password }
    # With tls.cert, as in compose.yaml and the Helm chart:
    # scheme: https
    # tls_config: { ca_file: /etc/prometheus/callboard-ca.crt }
    static_configs:
      - targets: ["127.0.0.1:7680"] # the admin port of every node
