# An application that runs in one of two pods, with its databases on the cluster of kubernetes.md (../single.md).
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: {app: app} # only the active pod is ready
  ports:
    - {name: http, port: 80, targetPort: 8080} # the port of your program
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app
  replicas: 2
  # The defaults would wait for the standby to become ready. To update, delete the standby, and then the active pod.
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: app}}}
      containers:
        - name: app
          image: app-with-mount # see mount-compose.yaml
          # The mount runs as root, and the program as the user 1000.
          command: ["rqlite", "mount", "--allow-other", "--url", "https://rqlite-svc:4001",
                    "--single", "app", "--health-addr", "0.0.0.0:4010", "/data", "--",
                    "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "--no-new-privs"]
          args: ["sleep", "infinity"] # your program
          env:
            - name: RQLITE_USER
              valueFrom:
                secretKeyRef: {name: rqlite-user-app, key: user} # give that user the permissions of ../single.md
            - {name: RQLITE_CA_CERT, value: /etc/rqlite/ca.crt}
          readinessProbe:
            httpGet: {path: /health, port: 4010}
            periodSeconds: 1
            failureThreshold: 2
          securityContext:
            privileged: true # for /dev/fuse
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: ca, mountPath: /etc/rqlite, readOnly: true}
      volumes:
        - name: ca # without the key of the nodes
          secret: {secretName: rqlite-tls, items: [{key: ca.crt, path: ca.crt}]}
      securityContext:
        fsGroup: 1000
  volumeClaimTemplates: # for the replicas and the local files
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
