# Alert rules for Prometheus (rule_files). The nodes decide what is wrong: docs/reference/monitoring.md lists their conditions.
# To route or silence one of them, match the label `name`. The label `id` is the node at fault.
groups:
  - name: rqlited
    rules:
      # The range bridges a change of the leader, after which another node measures the condition.
      # It is part of `for`, so a condition alerts only if it lasts 30 s or 4 minutes. Scrape at least once a minute.
      - alert: RqlitedCritical
        expr: max without (instance, pod) (max_over_time(rqlited_condition{severity="critical"}[1m])) == 1
        for: 90s
        annotations:
          summary: "{{ $labels.name }}{{ with $labels.id }} of node {{ . }}{{ end }} in {{ $labels.job }}. `rqlite doctor` shows the cause and the remedy."
      - alert: RqlitedWarning
        expr: max without (instance, pod) (max_over_time(rqlited_condition{severity="warning"}[1m])) == 1
        for: 5m
        annotations:
          summary: "{{ $labels.name }}{{ with $labels.id }} of node {{ . }}{{ end }} in {{ $labels.job }}. `rqlite doctor` shows the cause and the remedy."
      - alert: RqlitedNodeDown
        expr: up{job=~"rqlite.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
      # Load alone is no condition, because the cluster works as configured when it refuses requests at a limit.
      - alert: RqlitedRequestsRefused
        expr: sum without (status) (rate(rqlited_http_responses_total{status=~"5.."}[5m])) > 0.05 * sum without (status) (rate(rqlited_http_responses_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the responses of {{ $labels.instance }} have a status of 500 or above."
