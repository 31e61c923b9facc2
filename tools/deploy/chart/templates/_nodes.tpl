{{/* The flags of a node, as items of a list. Takes the same as rqlited.nodes. */}}
{{- define "rqlited.args" }}
{{- $values := .root.Values }}
{{- $release := .root.Release.Name -}}
- -on-disk
- -disco-mode=dns
- -disco-config={"name":"{{ $release }}-svc-internal"}
{{- if .voters }}
{{- /* A majority, so that only one cluster can form. It is equal for 3 and 5 voters, so that this change restarts no pod. */}}
- -bootstrap-expect={{ min .count (max 3 (add1 (div .count 2))) }}
{{- else }}
- -raft-non-voter
- -raft-cluster-remove-shutdown # it joins again at each start
{{- end }}
- -auth=/rqlite/auth/users.json
- -join-as=node
- -node-secret-file=/rqlite/auth/node-secret
{{- if $values.tls.enabled }}
- -http-cert=/rqlite/tls/tls.crt
- -http-key=/rqlite/tls/tls.key
- -node-cert=/rqlite/tls/tls.crt
- -node-key=/rqlite/tls/tls.key
- -node-ca-cert=/rqlite/tls/ca.crt
- -node-verify-client
- -node-verify-server-name={{ $release }}-svc # discovery finds IP addresses, which no certificate has
{{- end }}
{{- if and .voters $values.backup.enabled }}
{{- if not $values.backup.restoreOnly }}
- -auto-backup=/rqlite/backup/backup.json
{{- end }}
- -auto-restore=/rqlite/backup/backup.json
{{- end }}
- -shutdown-timeout={{ int $values.shutdownSeconds }}s
{{- range $values.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/* Where the pods run. Takes the same as rqlited.nodes. */}}
{{- define "rqlited.placement" }}
{{- $values := .root.Values }}
{{- if and .voters (eq $values.spread "zones") }}
topologySpreadConstraints: # the loss of a zone must leave a quorum
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    minDomains: 3
    whenUnsatisfiable: DoNotSchedule
    labelSelector:
      matchLabels: {app: {{ quote .name }}}
{{- end }}
{{- if and .voters (ne $values.spread "none") }}
affinity:
  podAntiAffinity: # the loss of a machine must leave a quorum
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app: {{ quote .name }}}
{{- end }}
{{- with $values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with $values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* A StatefulSet and its two Services. Takes root, name, count, and voters: false for read replicas. */}}
{{- define "rqlited.nodes" }}
{{- $values := .root.Values }}
{{- $scheme := ternary "HTTPS" "HTTP" $values.tls.enabled }}
{{- $secrets := dict "auth" (include "rqlited.authSecret" .root) }}
{{- if $values.tls.enabled }}
  {{- $_ := set $secrets "tls" (include "rqlited.tlsSecret" .root) }}
{{- end }}
{{- if and .voters $values.backup.enabled }}
  {{- $_ := set $secrets "backup" $values.backup.existingSecret }}
{{- end }}
{{- /* A step of a rotation restarts the pods. So when the rollout has ended, all nodes have taken that step. */}}
{{- $annotations := deepCopy $values.podAnnotations }}
{{- if not $values.auth.existingSecret }}
  {{- $_ := set $annotations "rqlited/node-secrets" (join "," $values.auth.nodeSecrets) }}
{{- end }}
{{- if include "rqlited.generatesTls" .root }}
  {{- $_ := set $annotations "rqlited/authorities" (join "," $values.tls.authorities) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-svc-internal # gives each pod its DNS name
  labels:
    {{- include "rqlited.labels" .root | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a node must find the others before it can become ready
  selector: {app: {{ quote .name }}}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
    - {name: raft, port: 4002, targetPort: 4002}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-svc # for clients: ready pods only
  labels:
    {{- include "rqlited.labels" .root | nindent 4 }}
spec:
  selector: {app: {{ quote .name }}}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels:
    {{- include "rqlited.labels" .root | nindent 4 }}
spec:
  serviceName: {{ .name }}-svc-internal
  replicas: {{ int .count }}
  podManagementPolicy: Parallel # the pods bootstrap the cluster together
  selector:
    matchLabels: {app: {{ quote .name }}}
  template:
    metadata:
      labels:
        app: {{ quote .name }}
        {{- include "rqlited.labels" .root | nindent 8 }}
      {{- with $annotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- /* Up to five steps of a planned stop can each take -shutdown-timeout. */}}
      terminationGracePeriodSeconds: {{ add 40 (mul 5 (max 10 $values.shutdownSeconds)) }} # more than preStop and all waits of a planned stop together
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with $values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with include "rqlited.placement" . | trim }}
      {{- nindent 6 . }}
      {{- end }}
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # otherwise each start would change the modes of the node's files
      containers:
        - name: rqlite
          image: {{ $values.image.repository }}:{{ $values.image.tag | default .root.Chart.AppVersion }}
          resources:
            {{- toYaml $values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          args:
            {{- include "rqlited.args" . | nindent 12 }}
          env:
            - {name: TMPDIR, value: /tmp}
            {{- if $values.tls.enabled }}
            - {name: RQLITE_HOST, value: "https://localhost:4001"} # for the shell in the pod
            - {name: RQLITE_CA_CERT, value: /rqlite/tls/ca.crt}
            {{- end }}
            {{- range $values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: http, containerPort: 4001}
            - {name: raft, containerPort: 4002}
          lifecycle:
            preStop: # keep serving until the pod has been removed from the Service on all machines
              exec: {command: [sleep, "5"]}
          startupProbe: # allow ten minutes before the liveness probe begins
            httpGet: {path: "/readyz?noleader", port: 4001, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: 4001, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2 # a node that is being removed serves for three failed checks, so the Service has time to follow
          livenessProbe:
            httpGet: {path: "/readyz?noleader", port: 4001, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - {name: data, mountPath: /rqlite/file}
            - {name: tmp, mountPath: /tmp}
            {{- range $part, $_ := $secrets }}
            - {name: {{ $part }}, mountPath: /rqlite/{{ $part }}, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- range $part, $secret := $secrets }}
        - name: {{ $part }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ $values.storage.size }}}}
{{- end }}
