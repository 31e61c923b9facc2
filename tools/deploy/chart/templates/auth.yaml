{{- /* The credentials file and the secrets of the nodes, and one secret for the clients of each user. */}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "rqlited.authSecret" . }}
{{- $stored := include "rqlited.stored" (dict "root" . "name" $name "part" "auth") | fromJson }}

{{- $passwords := dict }}
{{- range get $stored "users.json" | default "[]" | mustFromJson }}
  {{- $_ := set $passwords .username .password }}
{{- end }}
{{- $users := list (dict "username" "*" "perms" .Values.auth.anonymous) }}
{{- range append .Values.auth.users (dict "username" "node" "perms" (list "join" "join-read-only" "remove")) }}
  {{- $password := get $passwords (toString .username) | default (randAlphaNum 32) }}
  {{- $_ := set $passwords (toString .username) $password }}
  {{- $users = append $users (set (deepCopy .) "password" $password) }}
{{- end }}

{{- $names := .Values.auth.nodeSecrets }}
{{- include "rqlited.checkRotation" (dict "value" "auth.nodeSecrets" "old" (get $stored "names") "new" $names) }}
{{- $storedSecrets := dict }}
{{- range $line, $secret := get $stored "node-secret" | splitList "\n" | compact }}
  {{- $_ := set $storedSecrets (index (splitList "," $stored.names) $line) $secret }}
{{- end }}
{{- $secrets := "" }}
{{- range $names }}
  {{- $secrets = print $secrets (get $storedSecrets . | default (randAlphaNum 48)) "\n" }}
{{- end }}
{{ include "rqlited.keptSecret" (dict "root" . "name" $name) }}
data:
  users.json: {{ toPrettyJson $users | b64enc }}
  node-secret: {{ b64enc $secrets }}
  names: {{ join "," $names | b64enc | quote }} # of the lines of node-secret
{{- range .Values.auth.users }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-user-{{ .username }}
  labels:
    {{- include "rqlited.labels" $ | nindent 4 }}
data:
  password: {{ get $passwords (toString .username) | b64enc }}
  user: {{ print .username ":" (get $passwords (toString .username)) | b64enc }} # for RQLITE_USER
{{- end }}
{{- end }}
