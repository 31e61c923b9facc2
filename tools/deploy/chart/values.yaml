# The values of the chart. docs/use/deploy/kubernetes.md has the procedures that change them.
# In the comments, NAME is the name of the release.

image:
  repository: rqlited # tools/package builds the image; name it as your registry does
  tag: "" # default: the version of the chart
  pullSecrets: [] # names of secrets

# The number of voters: 1, 3, 5 or 7. To lower it, follow the guide, because the nodes must also be removed from the cluster.
replicas: 3

# Nodes that have all data, but never vote. Their Service is NAME-read-svc.
readReplicas: 0

# Where the voters run:
#   zones     on separate machines in at least three zones; the cluster survives the loss of a zone
#   machines  on separate machines; for a Kubernetes with one or two zones
#   none      anywhere; to try the chart on one machine
spread: zones

backup:
  # With false, the loss of the volumes is the loss of the data.
  enabled: true
  # Required: a secret with the key backup.json. All its keys are files in /rqlite/backup, so it can also have the keys of age.
  existingSecret: ""
  # For a drill: a new cluster restores the backup, but uploads nothing.
  restoreOnly: false

# TLS for clients and between the nodes. All pods share one certificate. By default, the chart generates it and its CA.
tls:
  enabled: true
  # Further DNS names of the certificate, for clients outside of Kubernetes.
  extraNames: []
  # How long the certificate is valid.
  days: 825
  # Change this text to renew the generated certificate. The pods keep running.
  renewal: ""
  # One name of your choice for each generated CA. The first CA signs, and all are trusted.
  authorities: [first]
  # Let cert-manager issue and renew the certificate. The issuer must supply ca.crt, as those of the types CA and Vault do.
  certManager:
    issuer: ""
    kind: Issuer # or ClusterIssuer
  # Or name your own secret with tls.crt, tls.key and ca.crt. The certificate must be valid for servers and for clients, and have
  # the names NAME-svc and localhost.
  existingSecret: ""

auth:
  # Entries of the credentials file, without passwords. The chart generates those, and puts each into the secret NAME-user-USERNAME.
  # It adds the user `node`, as which the nodes join.
  users:
    - {username: admin, perms: [all]}
    - {username: app, perms: [query, execute]}
    - {username: prometheus, perms: [status]}
  # What a client may do without a password. The probes need `ready`.
  anonymous: [ready]
  # One name of your choice for each generated secret of the nodes. A node proves that it knows the first, and accepts all.
  nodeSecrets: [first]
  # Or name your own secret with users.json and node-secret. It needs the users `node` and `*` of the guide.
  existingSecret: ""

# The volume of each node. Kubernetes does not let an upgrade change these values.
storage:
  size: 10Gi
  className: "" # default: the default storage class

# A node derives the limits of requests from its memory limit. A limit of CPU time would delay heartbeats.
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 512Mi}

# -shutdown-timeout: how long each step of a planned stop may wait, such as that for open transactions.
shutdownSeconds: 10

# Lets Kubernetes evict only one voter at a time.
disruptionBudget: true
# Lets only the nodes of this release reach the Raft port.
networkPolicy: true

# Further flags of rqlited, such as -fk, and further environment variables, as in a pod.
extraArgs: []
extraEnv: []

serviceAccountName: "" # for a store that identifies the pods by their account
nodeSelector: {}
tolerations: []
podAnnotations: {}
clusterDomain: cluster.local
