{{- /* The certificate that all pods share: generated here, or requested from cert-manager. */}}
{{- $name := include "rqlited.tlsSecret" . }}
{{- $dnsNames := include "rqlited.dnsNames" . | fromJsonArray }}
{{- $tls := .Values.tls }}

{{- if include "rqlited.generatesTls" . }}
{{- $caName := print .Release.Name "-ca" }}
{{- $stored := include "rqlited.stored" (dict "root" . "name" $caName "part" "tls") | fromJson }}
{{- include "rqlited.checkRotation" (dict "value" "tls.authorities" "old" (get $stored "names") "new" $tls.authorities) }}
{{- $authorities := list }}
{{- $trusted := "" }}
{{- range $tls.authorities }}
  {{- if hasKey $stored (print . ".key") }}
    {{- $authorities = append $authorities (buildCustomCert (get $stored (print . ".crt") | b64enc) (get $stored (print . ".key") | b64enc)) }}
  {{- else }}
    {{- $authorities = append $authorities (genCA (printf "%s CA %s" $.Release.Name .) 3650) }}
  {{- end }}
  {{- $trusted = print $trusted (last $authorities).Cert }}
{{- end }}

{{- /* The certificate is kept for as long as everything that it was made from is unchanged. */}}
{{- $inputs := list $dnsNames (int $tls.days) (toString $tls.renewal) (first $authorities).Cert | toJson | sha256sum }}
{{- $pair := include "rqlited.stored" (dict "root" . "name" $name "part" "tls") | fromJson }}
{{- if ne (get $pair "inputs") $inputs }}
  {{- $signed := genSignedCert .Release.Name (list "127.0.0.1") $dnsNames (int $tls.days) (first $authorities) }}
  {{- $pair = dict "tls.crt" $signed.Cert "tls.key" $signed.Key }}
{{- end }}
{{ include "rqlited.keptSecret" (dict "root" . "name" $caName) }}
data: # no pod mounts this secret
  names: {{ join "," $tls.authorities | b64enc | quote }}
  {{- range $number, $authority := $authorities }}
  {{ index $tls.authorities $number }}.crt: {{ b64enc $authority.Cert }}
  {{ index $tls.authorities $number }}.key: {{ b64enc $authority.Key }}
  {{- end }}
---
{{ include "rqlited.keptSecret" (dict "root" . "name" $name) }}
type: kubernetes.io/tls
data:
  tls.crt: {{ get $pair "tls.crt" | b64enc }}
  tls.key: {{ get $pair "tls.key" | b64enc }}
  ca.crt: {{ b64enc $trusted }}
  inputs: {{ b64enc $inputs }}

{{- else if $tls.certManager.issuer }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "rqlited.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}
  issuerRef: {name: {{ $tls.certManager.issuer | quote }}, kind: {{ $tls.certManager.kind }}}
  commonName: {{ first $dnsNames }}
  dnsNames:
    {{- toYaml $dnsNames | nindent 4 }}
  usages: [digital signature, server auth, client auth] # a node is also a client of the others
  duration: {{ mul $tls.days 24 }}h
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
{{- end }}
