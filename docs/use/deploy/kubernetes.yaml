# A cluster of three nodes in three zones. It needs the three secrets that kubernetes.md describes. This file is the output of:
#   helm template rqlite tools/deploy/chart --set auth.existingSecret=rqlite-auth,tls.existingSecret=rqlite-tls,backup.existingSecret=rqlite-backup
---
# Source: rqlited/templates/cluster.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rqlite
  labels:
    app.kubernetes.io/name: rqlited
    app.kubernetes.io/instance: "rqlite"
spec:
  podSelector:
    matchExpressions: [{key: app, operator: In, values: ["rqlite", "rqlite-read"]}]
  ingress:
    - ports: [{port: http}]
    - ports: [{port: raft}] # only from the other nodes
      from:
        - podSelector:
            matchExpressions: [{key: app, operator: In, values: ["rqlite", "rqlite-read"]}]
---
# Source: rqlited/templates/cluster.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rqlite
  labels:
    app.kubernetes.io/name: rqlited
    app.kubernetes.io/instance: "rqlite"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "rqlite"}
---
# Source: rqlited/templates/cluster.yaml
apiVersion: v1
kind: Service
metadata:
  name: rqlite-svc-internal # gives each pod its DNS name
  labels:
    app.kubernetes.io/name: rqlited
    app.kubernetes.io/instance: "rqlite"
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a node must find the others before it can become ready
  selector: {app: "rqlite"}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
    - {name: raft, port: 4002, targetPort: 4002}
---
# Source: rqlited/templates/cluster.yaml
apiVersion: v1
kind: Service
metadata:
  name: rqlite-svc # for clients: ready pods only
  labels:
    app.kubernetes.io/name: rqlited
    app.kubernetes.io/instance: "rqlite"
spec:
  selector: {app: "rqlite"}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
---
# Source: rqlited/templates/cluster.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rqlite
  labels:
    app.kubernetes.io/name: rqlited
    app.kubernetes.io/instance: "rqlite"
spec:
  serviceName: rqlite-svc-internal
  replicas: 3
  podManagementPolicy: Parallel # the pods bootstrap the cluster together
  selector:
    matchLabels: {app: "rqlite"}
  template:
    metadata:
      labels:
        app: "rqlite"
        app.kubernetes.io/name: rqlited
        app.kubernetes.io/instance: "rqlite"
    spec:
      terminationGracePeriodSeconds: 90 # more than preStop and all waits of a planned stop together
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints: # the loss of a zone must leave a quorum
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: "rqlite"}
      affinity:
        podAntiAffinity: # the loss of a machine must leave a quorum
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: "rqlite"}
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # otherwise each start would change the modes of the node's files
      containers:
        - name: rqlite
          image: rqlited:1.4.0
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          args:
            - -on-disk
            - -disco-mode=dns
            - -disco-config={"name":"rqlite-svc-internal"}
            - -bootstrap-expect=3
            - -auth=/rqlite/auth/users.json
            - -join-as=node
            - -node-secret-file=/rqlite/auth/node-secret
            - -http-cert=/rqlite/tls/tls.crt
            - -http-key=/rqlite/tls/tls.key
            - -node-cert=/rqlite/tls/tls.crt
            - -node-key=/rqlite/tls/tls.key
            - -node-ca-cert=/rqlite/tls/ca.crt
            - -node-verify-client
            - -node-verify-server-name=rqlite-svc # discovery finds IP addresses, which no certificate has
            - -auto-backup=/rqlite/backup/backup.json
            - -auto-restore=/rqlite/backup/backup.json
            - -shutdown-timeout=10s
          env:
            - {name: TMPDIR, value: /tmp}
            - {name: RQLITE_HOST, value: "https://localhost:4001"} # for the shell in the pod
            - {name: RQLITE_CA_CERT, value: /rqlite/tls/ca.crt}
          ports:
            - {name: http, containerPort: 4001}
            - {name: raft, containerPort: 4002}
          lifecycle:
            preStop: # keep serving until the pod has been removed from the Service on all machines
              exec: {command: [sleep, "5"]}
          startupProbe: # allow ten minutes before the liveness probe begins
            httpGet: {path: "/readyz?noleader", port: 4001, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: 4001, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2 # a node that is being removed serves for three failed checks, so the Service has time to follow
          livenessProbe:
            httpGet: {path: "/readyz?noleader", port: 4001, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - {name: data, mountPath: /rqlite/file}
            - {name: tmp, mountPath: /tmp}
            - {name: auth, mountPath: /rqlite/auth, readOnly: true}
            - {name: backup, mountPath: /rqlite/backup, readOnly: true}
            - {name: tls, mountPath: /rqlite/tls, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: auth
          secret: {secretName: "rqlite-auth", defaultMode: 0440}
        - name: backup
          secret: {secretName: "rqlite-backup", defaultMode: 0440}
        - name: tls
          secret: {secretName: "rqlite-tls", defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
