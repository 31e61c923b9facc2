# A cluster of three nodes in three zones. It needs the two secrets that kubernetes.md creates.
apiVersion: v1
kind: Service
metadata:
  name: rqlite-svc-internal # the nodes find each other by this name
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a node must find the others before it can become ready
  selector: {app: rqlite}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
    - {name: raft, port: 4002, targetPort: 4002}
---
apiVersion: v1
kind: Service
metadata:
  name: rqlite-svc # for clients: ready pods only
spec:
  selector: {app: rqlite}
  ports:
    - {name: http, port: 4001, targetPort: 4001}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rqlite
spec:
  podSelector:
    matchLabels: {app: rqlite}
  ingress:
    - ports: [{port: http}]
    - ports: [{port: raft}] # only from the other nodes
      from:
        - podSelector:
            matchLabels: {app: rqlite}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rqlite
spec:
  maxUnavailable: 1 # the other two are a quorum
  selector:
    matchLabels: {app: rqlite}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rqlite
spec:
  serviceName: rqlite-svc-internal
  replicas: 3
  podManagementPolicy: Parallel # the pods bootstrap the cluster together
  selector:
    matchLabels: {app: rqlite}
  template:
    metadata:
      labels: {app: rqlite}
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
            matchLabels: {app: rqlite}
      affinity:
        podAntiAffinity: # and so must the loss of a machine
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: rqlite}
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # otherwise each start would change the modes of the node's files
      containers:
        - name: rqlite
          image: rqlited:1.2.0 # built by tools/package
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 512Mi} # no limit of CPU time: throttling would delay heartbeats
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
            - -auto-backup=/rqlite/backup/backup.json
            - -auto-restore=/rqlite/backup/backup.json
          env:
            - {name: TMPDIR, value: /tmp}
          ports:
            - {name: http, containerPort: 4001}
            - {name: raft, containerPort: 4002}
          lifecycle:
            preStop: # keep serving until the pod has been removed from the Service on all machines
              exec: {command: [sleep, "5"]}
          startupProbe: # allow ten minutes before the liveness probe begins
            httpGet: {path: "/readyz?noleader", port: 4001}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: 4001}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: "/readyz?noleader", port: 4001}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - {name: data, mountPath: /rqlite/file}
            - {name: auth, mountPath: /rqlite/auth, readOnly: true}
            - {name: backup, mountPath: /rqlite/backup, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: auth
          secret: {secretName: rqlite-auth, defaultMode: 0440}
        - name: backup
          secret: {secretName: rqlite-backup, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
