{{- include "rqlited.check" . }}
{{- $name := .Release.Name }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rqlited.labels" . | nindent 4 }}
spec:
  podSelector:
    matchExpressions: [{key: app, operator: In, values: [{{ quote $name }}, "{{ $name }}-read"]}]
  ingress:
    - ports: [{port: http}]
    - ports: [{port: raft}] # only from the other nodes
      from:
        - podSelector:
            matchExpressions: [{key: app, operator: In, values: [{{ quote $name }}, "{{ $name }}-read"]}]
{{- end }}
{{- if .Values.disruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "rqlited.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ quote $name }}}
{{- end }}
{{- include "rqlited.nodes" (dict "root" . "name" $name "count" .Values.replicas "voters" true) }}
{{- if .Values.readReplicas }}
{{- include "rqlited.nodes" (dict "root" . "name" (print $name "-read") "count" .Values.readReplicas "voters" false) }}
{{- end }}
