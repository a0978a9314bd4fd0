---
# Source: ottla/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "kafka"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
data:
  kafka-0.properties: |
    process.roles=broker,controller
    format.initial.controllers=0@kafka-0.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-0},1@kafka-1.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-1},2@kafka-2.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-2}
    controller.quorum.auto.join.enable=true
    # With an empty volume, this voter starts a new cluster only if all others are empty too.
    controller.quorum.bootstrap.timeout.ms=-1
    node.id=0
    listeners=INTERNAL://:9092,CONTROLLER://:9093
    advertised.listeners=INTERNAL://kafka-0.shop.svc:9092,CONTROLLER://kafka-0.shop.svc:9093
    listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL,EXTERNAL:SASL_SSL
    inter.broker.listener.name=INTERNAL
    controller.listener.names=CONTROLLER
    controller.quorum.bootstrap.servers=kafka-0.shop.svc:9093,kafka-1.shop.svc:9093,kafka-2.shop.svc:9093
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    
    # The metadata directory keeps its id on a new volume. The partitions' directory gets a new one,
    # from which the controller knows that its records are gone.
    format.cluster.id=${directory:/etc/ottla/cluster:cluster-id}
    metadata.log.dir=/var/lib/kafka/data/metadata
    log.dirs=/var/lib/kafka/data/log
    default.replication.factor=3
    min.insync.replicas=2
    metrics.listener=https://0.0.0.0:9404
    metrics.username=${directory:/etc/ottla/cluster:metrics-username}
    metrics.password=${directory:/etc/ottla/cluster:metrics-password}
    
    ssl.key.location=/etc/ottla/tls/tls.key
    ssl.certificate.location=/etc/ottla/tls/tls.crt
    ssl.truststore.location=/etc/ottla/tls/ca.crt
    ssl.truststore.type=PEM
    # Each new pod adds a name to the certificate.
    ssl.allow.san.changes=true
    
    # The nodes log in with a password, so the certificate needs no particular subject.
    sasl.metadata.users.enable=true
    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256
    sasl.mechanism.inter.broker.protocol=PLAIN
    sasl.mechanism.controller.protocol=PLAIN
    listener.name.controller.sasl.enabled.mechanisms=PLAIN
    listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.internal.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:ottla-node;User:admin
  kafka-1.properties: |
    process.roles=broker,controller
    format.initial.controllers=0@kafka-0.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-0},1@kafka-1.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-1},2@kafka-2.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-2}
    controller.quorum.auto.join.enable=true
    # With an empty volume, this voter starts a new cluster only if all others are empty too.
    controller.quorum.bootstrap.timeout.ms=-1
    node.id=1
    listeners=INTERNAL://:9092,CONTROLLER://:9093
    advertised.listeners=INTERNAL://kafka-1.shop.svc:9092,CONTROLLER://kafka-1.shop.svc:9093
    listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL,EXTERNAL:SASL_SSL
    inter.broker.listener.name=INTERNAL
    controller.listener.names=CONTROLLER
    controller.quorum.bootstrap.servers=kafka-0.shop.svc:9093,kafka-1.shop.svc:9093,kafka-2.shop.svc:9093
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    
    # The metadata directory keeps its id on a new volume. The partitions' directory gets a new one,
    # from which the controller knows that its records are gone.
    format.cluster.id=${directory:/etc/ottla/cluster:cluster-id}
    metadata.log.dir=/var/lib/kafka/data/metadata
    log.dirs=/var/lib/kafka/data/log
    default.replication.factor=3
    min.insync.replicas=2
    metrics.listener=https://0.0.0.0:9404
    metrics.username=${directory:/etc/ottla/cluster:metrics-username}
    metrics.password=${directory:/etc/ottla/cluster:metrics-password}
    
    ssl.key.location=/etc/ottla/tls/tls.key
    ssl.certificate.location=/etc/ottla/tls/tls.crt
    ssl.truststore.location=/etc/ottla/tls/ca.crt
    ssl.truststore.type=PEM
    # Each new pod adds a name to the certificate.
    ssl.allow.san.changes=true
    
    # The nodes log in with a password, so the certificate needs no particular subject.
    sasl.metadata.users.enable=true
    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256
    sasl.mechanism.inter.broker.protocol=PLAIN
    sasl.mechanism.controller.protocol=PLAIN
    listener.name.controller.sasl.enabled.mechanisms=PLAIN
    listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.internal.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:ottla-node;User:admin
  kafka-2.properties: |
    process.roles=broker,controller
    format.initial.controllers=0@kafka-0.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-0},1@kafka-1.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-1},2@kafka-2.shop.svc:9093:${directory:/etc/ottla/cluster:directory-id-2}
    controller.quorum.auto.join.enable=true
    # With an empty volume, this voter starts a new cluster only if all others are empty too.
    controller.quorum.bootstrap.timeout.ms=-1
    node.id=2
    listeners=INTERNAL://:9092,CONTROLLER://:9093
    advertised.listeners=INTERNAL://kafka-2.shop.svc:9092,CONTROLLER://kafka-2.shop.svc:9093
    listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL,EXTERNAL:SASL_SSL
    inter.broker.listener.name=INTERNAL
    controller.listener.names=CONTROLLER
    controller.quorum.bootstrap.servers=kafka-0.shop.svc:9093,kafka-1.shop.svc:9093,kafka-2.shop.svc:9093
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    
    # The metadata directory keeps its id on a new volume. The partitions' directory gets a new one,
    # from which the controller knows that its records are gone.
    format.cluster.id=${directory:/etc/ottla/cluster:cluster-id}
    metadata.log.dir=/var/lib/kafka/data/metadata
    log.dirs=/var/lib/kafka/data/log
    default.replication.factor=3
    min.insync.replicas=2
    metrics.listener=https://0.0.0.0:9404
    metrics.username=${directory:/etc/ottla/cluster:metrics-username}
    metrics.password=${directory:/etc/ottla/cluster:metrics-password}
    
    ssl.key.location=/etc/ottla/tls/tls.key
    ssl.certificate.location=/etc/ottla/tls/tls.crt
    ssl.truststore.location=/etc/ottla/tls/ca.crt
    ssl.truststore.type=PEM
    # Each new pod adds a name to the certificate.
    ssl.allow.san.changes=true
    
    # The nodes log in with a password, so the certificate needs no particular subject.
    sasl.metadata.users.enable=true
    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256
    sasl.mechanism.inter.broker.protocol=PLAIN
    sasl.mechanism.controller.protocol=PLAIN
    listener.name.controller.sasl.enabled.mechanisms=PLAIN
    listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" password="${directory:/etc/ottla/cluster:node-password}" user_ottla-node="${directory:/etc/ottla/cluster:node-password}";
    listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.internal.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:ottla-node;User:admin
  client.properties: |
    bootstrap.servers=kafka-0.shop.svc:9092,kafka-1.shop.svc:9092,kafka-2.shop.svc:9092
    security.protocol=SASL_SSL
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    sasl.mechanism=PLAIN
    sasl.username=ottla-node
    sasl.password=${directory:/etc/ottla/cluster:node-password}
    ssl.truststore.type=PEM
    ssl.truststore.location=/etc/ottla/tls/ca.crt
  profiles.json: "{\"profiles\":{\"node\":{\"file\":\"/etc/ottla/config/client.properties\"}}}"
---
# Source: ottla/templates/nodes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "kafka"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  maxUnavailable: 1
  selector: {matchLabels: {"app.kubernetes.io/component":"node","app.kubernetes.io/instance":"kafka","app.kubernetes.io/name":"ottla"}}
---
# Source: ottla/templates/nodes.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "kafka"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
---
# Source: ottla/templates/nodes.yaml
# One StatefulSet has all nodes, because Kubernetes would roll several at the same time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "kafka"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  serviceName: "kafka"
  replicas: 3
  # The first pod cannot become ready alone. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {matchLabels: {"app.kubernetes.io/component":"node","app.kubernetes.io/instance":"kafka","app.kubernetes.io/name":"ottla"}}
  template:
    metadata:
      labels: {"app.kubernetes.io/component":"node","app.kubernetes.io/instance":"kafka","app.kubernetes.io/name":"ottla"}
      annotations:
        # A change of the properties restarts the pods. A change of their number does not.
        checksum/properties: "53edd5286b9b8895c1c13b5f930d2c8116b8e86702ce1e048157b29f7951e3ac"
        kubectl.kubernetes.io/default-container: ottla
    spec:
      enableServiceLinks: false
      securityContext: {"fsGroup":1000,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":1000,"runAsNonRoot":true,"runAsUser":1000,"seccompProfile":{"type":"RuntimeDefault"}}
      nodeSelector: {}
      tolerations: []
      serviceAccountName: "kafka"
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 3780
      affinity: {}
      topologySpreadConstraints:
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {"app.kubernetes.io/component":"node","app.kubernetes.io/instance":"kafka","app.kubernetes.io/name":"ottla"}}}
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, minDomains: 3, whenUnsatisfiable: DoNotSchedule, labelSelector: {"matchExpressions":[{"key":"apps.kubernetes.io/pod-index","operator":"In","values":["0","1","2"]}],"matchLabels":{"app.kubernetes.io/component":"node","app.kubernetes.io/instance":"kafka","app.kubernetes.io/name":"ottla"}}}
      containers:
        - name: ottla
          image: "example.com/ottla:0.4.0"
          imagePullPolicy: IfNotPresent
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {"requests":{"cpu":"250m","memory":"512Mi"}}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: KAFKA_CONFIG_DIR, value: /etc/ottla/config}
            - {name: KAFKA_PROFILE, value: node}
            - {name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka-0.shop.svc:9092,kafka-1.shop.svc:9092,kafka-2.shop.svc:9092"}
          # /health answers while the node loads its logs or waits for the others.
          livenessProbe: {httpGet: {path: /health, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          # /ready fails for a moment on all nodes while the controllers elect a leader.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, timeoutSeconds: 5, periodSeconds: 5}
          # A rollout ignores the disruption budget, and would stop this pod while another is down.
          lifecycle: {preStop: {httpGet: {path: /can-stop, port: metrics}}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /mnt/shared/config/server.properties, subPathExpr: $(POD).properties, readOnly: true}
            - {name: config, mountPath: /etc/ottla/config, readOnly: true}
            - {name: cluster, mountPath: /etc/ottla/cluster, readOnly: true}
            - {name: tls, mountPath: /etc/ottla/tls, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: "kafka", optional: false}}
        - {name: cluster, secret: {secretName: kafka-cluster, defaultMode: 288, optional: false}}
        - {name: tls, secret: {secretName: "kafka-tls", defaultMode: 288, optional: false}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
---
# Source: ottla/templates/services.yaml
# The address with which clients begin. It lacks the console, whose sessions belong to one pod.
apiVersion: v1
kind: Service
metadata:
  name: "kafka"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  selector:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
    app.kubernetes.io/component: node
  ports:
    - {name: clients, port: 9092}
---
# Source: ottla/templates/services.yaml
# An IP address that outlives the pod, so that a cached DNS answer is never stale.
apiVersion: v1
kind: Service
metadata:
  name: "kafka-0"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  # Nodes must reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-0}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
---
# Source: ottla/templates/services.yaml
# An IP address that outlives the pod, so that a cached DNS answer is never stale.
apiVersion: v1
kind: Service
metadata:
  name: "kafka-1"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  # Nodes must reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-1}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
---
# Source: ottla/templates/services.yaml
# An IP address that outlives the pod, so that a cached DNS answer is never stale.
apiVersion: v1
kind: Service
metadata:
  name: "kafka-2"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: "kafka"
spec:
  # Nodes must reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-2}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
