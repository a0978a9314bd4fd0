# Three nodes without TLS or passwords, each a broker and a controller, for Kubernetes 1.32 or later.
# docs/broker/kubernetes.md says what to change before you apply it, and has the secured Helm chart.

# Names each pod by its current IP address: kafka-0.kafka-nodes and so on.
apiVersion: v1
kind: Service
metadata:
  name: kafka-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kafka
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9404}
---
# The nodes advertise these Services. Their IP addresses outlive the pods, so a cached DNS answer is
# never stale. Nodes must reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: kafka-0
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-0}
  ports: [{name: clients, port: 9092}, {name: controller, port: 9093}]
---
apiVersion: v1
kind: Service
metadata:
  name: kafka-1
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-1}
  ports: [{name: clients, port: 9092}, {name: controller, port: 9093}]
---
apiVersion: v1
kind: Service
metadata:
  name: kafka-2
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: kafka-2}
  ports: [{name: clients, port: 9092}, {name: controller, port: 9093}]
---
# The address with which clients begin: kafka:9092.
apiVersion: v1
kind: Service
metadata:
  name: kafka
spec:
  selector:
    app.kubernetes.io/name: kafka
  ports:
    - {name: clients, port: 9092}
---
# The quorum and min.insync.replicas can do without one node.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kafka
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kafka
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kafka
spec:
  serviceName: kafka-nodes
  replicas: 3
  # The first pod cannot become ready alone. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: kafka
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kafka
    spec:
      # The service "kafka" would set KAFKA_PORT and others, which the image takes for settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A pod waits up to an hour for /can-stop. Then it hands its partitions over and syncs its logs.
      terminationGracePeriodSeconds: 3780
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kafka
      containers:
        - name: kafka
          # Put the name of the image in your registry here. This one cannot be pulled, so nobody
          # else's image runs by mistake.
          image: registry.invalid/ottla
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          env:
            # Give each cluster its own: kafka-storage random-uuid.
            - name: CLUSTER_ID
              value: 4L6g3nShT-eMCtK--X86sw
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: $(NAMESPACE).svc
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@kafka-0.$(DOMAIN):9093,1@kafka-1.$(DOMAIN):9093,2@kafka-2.$(DOMAIN):9093
            # The root of a volume may hold lost+found, which is not a partition.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/log
            - name: KAFKA_METRICS_LISTENER
              value: 0.0.0.0:9404
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
          # /health answers while the node loads its logs or waits for the others, so a long start
          # needs no probe of its own.
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /ready waits until the node has caught up, so the next one may be stopped.
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            # It fails for a moment on all nodes while the controllers elect a leader.
            failureThreshold: 3
          # A rollout ignores the disruption budget, and would stop this pod while another is down.
          lifecycle:
            preStop:
              httpGet: {path: /can-stop, port: metrics}
          # A limit on memory would also limit the page cache, from which consumers read.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
