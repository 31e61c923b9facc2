# Three nodes that find each other by the names of a headless service. kubectl apply -f docs/use/deploy/kubernetes.yaml
apiVersion: v1
kind: Service
metadata:
  name: rqlite-svc-internal # for the nodes: also those that are not ready, or none could ever join
spec:
  clusterIP: None
  publishNotReadyAddresses: true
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
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rqlite
spec:
  maxUnavailable: 1 # of three; two are a quorum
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
      terminationGracePeriodSeconds: 90 # more than all waits of a planned stop together
      affinity:
        podAntiAffinity: # two pods on one machine would lose the quorum together
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: rqlite}
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      containers:
        - name: rqlite
          image: rqlited:1.2.0 # built by tools/package
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 512Mi} # no limit of CPU time: throttling would delay heartbeats
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          args:
            - -on-disk
            - -disco-mode=dns
            - -disco-config={"name":"rqlite-svc-internal"}
            - -bootstrap-expect=3
          ports:
            - {name: http, containerPort: 4001}
            - {name: raft, containerPort: 4002}
          readinessProbe:
            httpGet: {path: /readyz, port: 4001}
            periodSeconds: 2
            timeoutSeconds: 2
            initialDelaySeconds: 2
          livenessProbe:
            httpGet: {path: "/readyz?noleader", port: 4001}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
            initialDelaySeconds: 15
          volumeMounts:
            - {name: data, mountPath: /rqlite/file}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
