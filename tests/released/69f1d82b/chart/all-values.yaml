# Most features of the chart at once, for tests/kubernetes/render.
replicas: 5
moveThrottle: 50m
image: {tag: "1.0.0", pullSecrets: [registry]}
config: {log.retention.ms: 604800000, min.insync.replicas: 3, auto.create.topics.enable: false}
storage: {size: 1Ti, className: fast}
zones: true
tls: {issuerRef: {kind: ClusterIssuer, name: internal}, extraHosts: [192.0.2.1]}
admin: {existingSecret: admin}
users:
  - {name: alice, acls: ["produce,consume topic shop- group shop- --prefixed"]}
  - {name: bob, existingSecret: bob}
topics:
  - {name: shop-orders, partitions: 6, configs: {retention.ms: 30d}}
services: {schemaRegistry: true, connect: true, sql: true, ui: true}
bucket: {url: "s3://backups/prod", existingSecret: bucket}
external:
  type: LoadBalancer
  host: kafka-{id}.example.com
  annotations: {external-dns.alpha.kubernetes.io/hostname: "kafka-{id}.example.com"}
monitoring: {podMonitor: true, alerts: true, labels: {release: prometheus}}
networkPolicy: {enabled: true}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
serviceAccountAnnotations: {example.com/role: kafka}
podAnnotations: {example.com/team: shop}
podLabels: {team: shop}
priorityClassName: high
nodeSelector: {pool: kafka}
tolerations: [{key: kafka, operator: Exists}]
extraEnv: [{name: KAFKA_LOG, value: warn}]
extraVolumes: [{name: plugins, emptyDir: {}}]
extraVolumeMounts: [{name: plugins, mountPath: /plugins}]
