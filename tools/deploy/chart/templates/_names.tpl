{{/* Names that several templates share. Each begins with that of the release, so that two releases can share a namespace. */}}

{{- define "rqlited.labels" -}}
app.kubernetes.io/name: rqlited
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "rqlited.authSecret" -}}
{{ .Values.auth.existingSecret | default (print .Release.Name "-auth") }}
{{- end }}

{{/* Empty without TLS. */}}
{{- define "rqlited.tlsSecret" -}}
{{- if not .Values.tls.enabled }}
{{- else if .Values.tls.existingSecret }}{{ .Values.tls.existingSecret }}
{{- else if .Values.tls.certManager.issuer }}{{ .Release.Name }}-certificate
{{- else }}{{ .Release.Name }}-tls
{{- end }}
{{- end }}

{{/* Not empty if the chart itself signs the certificate. */}}
{{- define "rqlited.generatesTls" -}}
{{ if and .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.certManager.issuer) }}true{{ end }}
{{- end }}

{{/* The DNS names of the certificate, as a JSON array. They do not depend on the number of pods. */}}
{{- define "rqlited.dnsNames" -}}
{{- $names := list }}
{{- $namespace := .Release.Namespace }}
{{- $domain := printf "%s.svc.%s" $namespace .Values.clusterDomain }}
{{- range list (print .Release.Name "-svc") (print .Release.Name "-read-svc") }}
  {{- $names = concat $names (list . (printf "%s.%s" . $namespace) (printf "%s.%s.svc" . $namespace) (printf "%s.%s" . $domain)) }}
  {{- $names = append $names (printf "*.%s-internal.%s" . $domain) }}
{{- end }}
{{- concat $names (list "localhost") .Values.tls.extraNames | toJson }}
{{- end }}

{{/* Not empty if lookup reaches Kubernetes, which it does not in `helm template`. */}}
{{- define "rqlited.connected" -}}
{{ if lookup "v1" "Secret" .Release.Namespace "" }}true{{ end }}
{{- end }}
