# docs/broker/kubernetes.md explains the procedures.

# The name of the StatefulSet, and the prefix of all other names. By default, that of the release.
name: ""

image:
  repository: registry.invalid/ottla
  # By default, the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1 for development, or 3 and more. The first three pods are also the controllers. An upgrade to
# fewer pods first moves their replicas. A cluster cannot change between 1 and more.
replicas: 3
# Limits those moves, in bytes per second and broker, such as 50m.
moveThrottle: ""

# Further properties of all nodes, such as log.retention.hours: 72. They replace the chart's, but
# super.users adds to its list.
config: {}

# Kubernetes does not let an upgrade change these. The manual shows how to grow the volumes.
storage:
  size: 100Gi
  # By default, the cluster's default class.
  className: ""

# A limit on memory also limits the page cache, from which consumers read.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# Whether each controller needs a machine of its own. Further brokers are spread where possible.
# With fewer than three machines, set this to false.
separateMachines: true
# Spreads the pods over topology.kubernetes.io/zone, and sets broker.rack to the zone. The pods get
# a ClusterRole to read their machine's label.
zones: false

# With false, there are no TLS, passwords or ACLs. A cluster cannot change this later.
secure: true

# By default, the chart creates a CA in the secret NAME-ca, unless you have put your own there, and
# each upgrade renews the nodes' certificate.
tls:
  days: 730
  # Further names and IP addresses for the certificate.
  extraHosts: []
  clusterDomain: cluster.local
  # Your own secret with tls.key, tls.crt and ca.crt, for NAME.NAMESPACE.svc, each pod's
  # NAME-N.NAMESPACE.svc, and external.host.
  existingSecret: ""
  # An issuer of cert-manager that fills ca.crt, such as {kind: ClusterIssuer, name: internal}.
  # Clients need each new CA, so give it a duration of years. cert-manager's default is 90 days.
  issuerRef: {}
  # For an issuer that requires a common name, as Vault does. Use NAME.NAMESPACE.svc.
  commonName: ""

admin:
  # Your own secret with the key "password". By default, the password is generated.
  existingSecret: ""

# Each user gets a secret NAME-user-USER with username, password, ca.crt and client.properties.
# An upgrade adds users and ACLs, but never removes any.
users: []
#  - name: alice
#    existingSecret: ""
#    # The arguments of 'ottla acls allow alice', with quotes as in a shell.
#    acls: ["produce,consume topic shop- group shop- --prefixed"]

# The topics of 'ottla topics apply'. Each upgrade removes their settings that are not listed here.
# A change that may lose data, such as a shorter retention or more partitions for records with keys,
# fails the upgrade. To confirm it, run this, and upgrade again:
#   kubectl exec NAME-0 -- ottla topics apply /etc/ottla/config/topics.json --execute --yes
topics: []
#  - {name: shop-orders, partitions: 6, configs: {retention.ms: 30d}}

# Each of these runs in every pod.
services:
  schemaRegistry: false
  connect: false
  sql: false
  ui: false

# Tiered storage and backups, encrypted with the key bucket.pem in the secret NAME-cluster.
bucket:
  # Such as s3://backups/prod, or s3://backups/prod?credentials=role with serviceAccountAnnotations.
  url: ""
  # A secret whose keys are variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# A further listener for clients outside Kubernetes, with a Service for each pod.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The name or IP address that clients use. {id} stands for the pod's index, and a LoadBalancer
  # needs it, as in kafka-{id}.example.com.
  host: ""
  # Pod N gets this node port plus N. A LoadBalancer has the port 9094.
  firstNodePort: 30090
  # For each Service, again with {id}.
  annotations: {}

# These need the Prometheus Operator.
monitoring:
  podMonitor: false
  # A PrometheusRule with ottla's alerts. One is enough for all releases that a Prometheus scrapes.
  alerts: false
  labels: {}

# Only the nodes may reach the controllers' port, and anyone the external listener.
networkPolicy:
  enabled: false
  # The peers that may reach the brokers and services. By default, the pods of the namespace.
  clients: [{podSelector: {}}]
  # The peers that may read the metrics of the nodes and services.
  monitoring: [{podSelector: {}}]

# A pod waits up to an hour until it can stop safely, and then needs time to stop. When this period
# ends, Kubernetes kills it.
terminationGracePeriodSeconds: 3780

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

serviceAccountAnnotations: {}
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
