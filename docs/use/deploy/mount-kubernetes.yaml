# Two pods of an application, with their databases on the cluster of kubernetes.yaml (../mount.md).
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app
  replicas: 2
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: app
          image: app-with-mount # see mount-compose.yaml
          # The mount runs as root, and the program as the user 1000.
          command: ["rqlite", "mount", "--allow-other", "--url", "http://rqlite-svc:4001", "/data", "--",
                    "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "--no-new-privs"]
          args: ["sleep", "infinity"] # your program
          securityContext:
            privileged: true # for /dev/fuse
          volumeMounts:
            - {name: data, mountPath: /data}
      securityContext:
        fsGroup: 1000
  volumeClaimTemplates: # for the replicas and the local files
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
