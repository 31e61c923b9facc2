{{/* Refuses values that cannot work, and changes that would break the running cluster. Each error names a remedy. */}}

{{- define "rqlited.checkSize" }}
{{- $voters := int .Values.replicas }}
{{- $readers := int .Values.readReplicas }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" .Release.Name) }}
  {{- fail "the name of the release becomes that of Services: begin it with a letter, and use at most 40 letters, digits and hyphens" }}
{{- end }}
{{- if not (has $voters (list 1 3 5 7)) }}
  {{- fail (printf "replicas is %d: set it to 1, 3, 5 or 7. An even number of voters tolerates no more failures than one voter less. For more nodes, set readReplicas" $voters) }}
{{- end }}
{{- if or (lt $readers 0) (gt (add $voters $readers) 16) }}
  {{- fail (printf "a cluster has at most 16 members: set readReplicas to a number from 0 to %d" (sub 16 $voters)) }}
{{- end }}
{{- if not (has .Values.spread (list "zones" "machines" "none")) }}
  {{- fail (printf "spread is %q: set it to zones, to machines if you have fewer than three zones, or to none" .Values.spread) }}
{{- end }}
{{- if not (regexMatch "^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$" .Values.storage.size) }}
  {{- fail (printf "storage.size is %q: write a whole number and a unit, such as 10Gi" .Values.storage.size) }}
{{- end }}
{{- range $kind, $amounts := pick .Values.resources "requests" "limits" }}
  {{- if hasSuffix "m" (toString $amounts.memory) }}
    {{- fail (printf "resources.%s.memory is %s, which means thousandths of a byte: write Mi, as in 512Mi" $kind $amounts.memory) }}
  {{- end }}
{{- end }}
{{- if regexMatch ":[^/]*$" .Values.image.repository }}
  {{- fail "image.repository has a tag: move it to image.tag" }}
{{- end }}
{{- end }}

{{- define "rqlited.checkBackup" }}
{{- $backup := .Values.backup }}
{{- if and $backup.enabled (not $backup.existingSecret) }}
  {{- fail (printf "backups need a store. Describe it in backup.json, run `kubectl create secret generic %s-backup --from-file=backup.json`, and set backup.existingSecret=%s-backup. To run without backups, set backup.enabled=false" .Release.Name .Release.Name) }}
{{- end }}
{{- if and (not $backup.enabled) (or $backup.existingSecret $backup.restoreOnly) }}
  {{- fail "backup.enabled is false, so the other values of backup would have no effect: remove them, or set backup.enabled=true" }}
{{- end }}
{{- end }}

{{/* Takes the name of the value, and its list of names. */}}
{{- define "rqlited.checkKeyNames" }}
{{- $names := index . 1 }}
{{- if not (and (regexMatch "^[-a-z0-9]+( [-a-z0-9]+){0,3}$" (join " " $names)) (eq (len (uniq $names)) (len $names))) }}
  {{- fail (printf "%s must have one to four different names of small letters, digits and hyphens, such as {first,second}" (first .)) }}
{{- end }}
{{- end }}

{{- define "rqlited.checkTls" }}
{{- $tls := .Values.tls }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $tls.certManager.issuer) }}
  {{- fail "tls.enabled is false, so no certificate would be used: remove tls.existingSecret and tls.certManager.issuer, or set tls.enabled=true" }}
{{- end }}
{{- if and $tls.existingSecret $tls.certManager.issuer }}
  {{- fail "the certificate can have only one source: remove tls.existingSecret or tls.certManager.issuer" }}
{{- end }}
{{- if and $tls.existingSecret $tls.extraNames }}
  {{- fail "the chart cannot add tls.extraNames to the certificate of tls.existingSecret: put them into that certificate, and remove the value" }}
{{- end }}
{{- if not (has $tls.certManager.kind (list "Issuer" "ClusterIssuer")) }}
  {{- fail (printf "tls.certManager.kind is %q: set it to Issuer or ClusterIssuer" $tls.certManager.kind) }}
{{- end }}
{{- if or (lt (int $tls.days) 1) (gt (int $tls.days) 3650) }}
  {{- fail "set tls.days to a number from 1 to 3650" }}
{{- end }}
{{- include "rqlited.checkKeyNames" (list "tls.authorities" $tls.authorities) }}
{{- end }}

{{- define "rqlited.checkAuth" }}
{{- $auth := .Values.auth }}
{{- if not (or (has "ready" $auth.anonymous) (has "all" $auth.anonymous)) }}
  {{- fail "the probes have no password: add ready to auth.anonymous" }}
{{- end }}
{{- $taken := list "node" }}
{{- range $auth.users }}
  {{- $name := .username | default "" | toString }}
  {{- if or (has $name $taken) (not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $name)) }}
    {{- fail (printf "auth.users has the username %q: give each user another name of small letters, digits and hyphens. The chart itself adds node, and auth.anonymous stands for *" $name) }}
  {{- end }}
  {{- if or (hasKey . "password") (hasKey . "token") }}
    {{- fail (printf "the chart generates the password of %s: remove its password or token from auth.users, or set auth.existingSecret" $name) }}
  {{- end }}
  {{- $taken = append $taken $name }}
{{- end }}
{{- include "rqlited.checkKeyNames" (list "auth.nodeSecrets" $auth.nodeSecrets) }}
{{- end }}

{{- define "rqlited.checkArgs" }}
{{- if lt (int .Values.shutdownSeconds) 1 }}
  {{- fail "set shutdownSeconds to 1 or more: otherwise each restart of a pod would end its transactions" }}
{{- end }}
{{- $reasons := dict
  "auth|join-as|node-secret-file" "use the values of auth"
  "(http|node)-(cert|key)|node-ca-cert|node-no-verify|node-verify-(client|server-name)" "use the values of tls"
  "raft-insecure" "the nodes of the chart always have a secret, which this flag would make optional"
  "http-verify-client" "the probes have no certificate"
  "auto-backup|auto-restore" "use the values of backup"
  "bootstrap-expect|raft-non-voter|raft-cluster-remove-shutdown" "use replicas and readReplicas"
  "shutdown-timeout" "use shutdownSeconds, from which the chart derives the grace period of the pods"
  "join|disco-(mode|config)|node-id|(http|raft)-(adv-)?addr" "the chart gives each pod its name and addresses" }}
{{- range $argument := .Values.extraArgs }}
  {{- if not (hasPrefix "-" $argument) }}
    {{- fail (printf "%s in extraArgs is no flag: write each as -NAME or -NAME=VALUE" $argument) }}
  {{- end }}
  {{- range $flags, $reason := $reasons }}
    {{- if regexMatch (printf "^--?(%s)(=|$)" $flags) $argument }}
      {{- fail (printf "remove %s from extraArgs: %s" $argument $reason) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A pod with a missing secret would only wait. */}}
{{- define "rqlited.checkExistingSecrets" }}
{{- range $part, $keys := dict "auth" (list "users.json" "node-secret") "tls" (list "tls.crt" "tls.key" "ca.crt") "backup" (list "backup.json") }}
  {{- with $name := (get $.Values $part).existingSecret }}
    {{- $data := (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict }}
    {{- range $keys }}
      {{- if not (hasKey $data .) }}
        {{- fail (printf "%s.existingSecret is %s, but the namespace %s has no such secret with the key %s: create it with %s" $part $name $.Release.Namespace . (join ", " $keys)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* During a rollout, restarted nodes must still connect to the others. Takes root, and pod: the running StatefulSet's template. */}}
{{- define "rqlited.checkConnections" }}
{{- $name := .root.Release.Name }}
{{- $stop := printf "Or stop all nodes first, which keeps their volumes: kubectl delete statefulset %s %s-read --cascade=foreground --ignore-not-found" $name $name }}
{{- $hasTls := regexMatch " --?node-cert[= ]" (print " " (join " " (first .pod.containers).args)) }}
{{- if ne $hasTls .root.Values.tls.enabled }}
  {{- fail (printf "nodes with and without TLS cannot connect to each other: set tls.enabled=%t, like the running nodes. %s" $hasTls $stop) }}
{{- end }}
{{- $mounted := list }}
{{- range .pod.volumes }}
  {{- $mounted = append $mounted (dig "secret" "secretName" "" .) | compact }}
{{- end }}
{{- range $part, $wanted := dict "auth" (include "rqlited.authSecret" .root) "tls" (include "rqlited.tlsSecret" .root) }}
  {{- if and $wanted (not (has $wanted $mounted)) }}
    {{- fail (printf "the running nodes would refuse nodes with the secret %s: set the values of %s so that they name one of %s. %s" $wanted $part (join ", " $mounted) $stop) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
A voter counts towards the quorum until it is removed. A pod that is ready was not removed, and a former pod may not be while its volume exists.
Takes root, and count: the number of pods so far.
*/}}
{{- define "rqlited.checkFewerVoters" }}
{{- $release := .root.Release }}
{{- $staying := int .root.Values.replicas }}
{{- $leaving := list }}
{{- range untilStep $staying (int .count) 1 }}
  {{- $pod := printf "%s-%d" $release.Name . }}
  {{- range dig "status" "conditions" list (lookup "v1" "Pod" $release.Namespace $pod) }}
    {{- if and (eq .type "Ready") (eq .status "True") }}
      {{- $leaving = append $leaving $pod }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if lt $staying (int .count) }}
  {{- range untilStep (int .count) 7 1 }}
    {{- if lookup "v1" "PersistentVolumeClaim" $release.Namespace (printf "data-%s-%d" $release.Name .) }}
      {{- $leaving = append $leaving (printf "%s-%d" $release.Name .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if ge (len $leaving) $staying }}
  {{- fail (printf "the remaining voters would be no majority beside %s. First remove those with `.remove ID` in the shell, and delete the volume claims of those that have no pod" (join ", " $leaving)) }}
{{- end }}
{{- end }}

{{- define "rqlited.check" }}
{{- include "rqlited.checkSize" . }}
{{- include "rqlited.checkBackup" . }}
{{- include "rqlited.checkTls" . }}
{{- include "rqlited.checkAuth" . }}
{{- include "rqlited.checkArgs" . }}
{{- if include "rqlited.connected" . }}
  {{- include "rqlited.checkExistingSecrets" . }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
    {{- include "rqlited.checkConnections" (dict "root" $ "pod" .spec.template.spec) }}
    {{- include "rqlited.checkFewerVoters" (dict "root" $ "count" .spec.replicas) }}
  {{- end }}
{{- else if or (not .Values.auth.existingSecret) (include "rqlited.generatesTls" .) }}
  {{- fail "without a connection to Kubernetes, the chart cannot keep the keys that it has generated, and each rendering would replace them. Use `helm install`, or add --dry-run=server. For `helm template` and Argo CD, set auth.existingSecret, and tls.existingSecret or tls.certManager.issuer" }}
{{- end }}
{{- end }}
