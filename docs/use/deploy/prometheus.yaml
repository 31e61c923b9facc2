# Scrapes the pods of kubernetes.md. Add this to the configuration of a Prometheus that runs in the same Kubernetes cluster.
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: rqlite # the alert rules expect a name that begins with rqlite
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: ca.crt
      server_name: rqlite-svc # the certificate does not have the addresses of the pods
    basic_auth:
      username: prometheus
      password_file: prometheus.password
    kubernetes_sd_configs: # pods rather than the Service, which would hide a node that is not ready
      - role: pod
        namespaces: {names: [default]}
        selectors: [{role: pod, label: "app in (rqlite, rqlite-read)"}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance} # unlike the address, it outlasts a restart
