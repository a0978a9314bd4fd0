{{- $name := include "ottla.name" . }}
{{- $labels := include "ottla.nodeLabels" . | fromYaml }}
{{- $isVoter := dict "key" "apps.kubernetes.io/pod-index" "operator" "In" "values" (list "0" "1" "2") }}
{{- $voters := dict "matchLabels" $labels "matchExpressions" (list $isVoter) }}
{{- $isCluster := gt (int .Values.replicas) 1 -}}
# One StatefulSet has all nodes, because Kubernetes would roll several at the same time.
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ .Values.replicas }}
  # The first pod cannot become ready alone. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {matchLabels: {{ toJson $labels }}}
  template:
    metadata:
      labels: {{ merge (dict) $labels .Values.podLabels | toJson }}
      annotations:
        # A change of the properties restarts the pods. A change of their number does not.
        checksum/properties: {{ include "ottla.serverFile" (list . 0) | sha256sum | quote }}
        kubectl.kubernetes.io/default-container: ottla
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "ottla.podSettings" . | nindent 6 }}
      serviceAccountName: {{ quote $name }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      affinity: {{ toJson .Values.affinity }}
      topologySpreadConstraints:
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {{ toJson $labels }}}}
        {{- if and $isCluster .Values.separateMachines }}
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, minDomains: 3, whenUnsatisfiable: DoNotSchedule, labelSelector: {{ toJson $voters }}}
        {{- end }}
        {{- if .Values.zones }}
        - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {{ toJson $labels }}}}
        - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: {{ toJson $voters }}}
        {{- end }}
      {{- if .Values.zones }}
      initContainers:
        - name: zone
          {{- include "ottla.containerSettings" . | nindent 10 }}
          {{- include "ottla.toolResources" . | nindent 10 }}
          command: [ottla, kubernetes, zone, $(MACHINE), /etc/ottla/zone/zone]
          env:
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          volumeMounts:
            - {name: zone, mountPath: /etc/ottla/zone}
            - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      {{- end }}
      containers:
        - name: ottla
          {{- include "ottla.containerSettings" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- range $service, $port := include "ottla.servicePorts" . | fromYaml }}
            - {name: {{ $service }}, containerPort: {{ $port }}}
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "ottla.toolVariables" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.bucket.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          # /health answers while the node loads its logs or waits for the others.
          livenessProbe: {httpGet: {path: /health, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          # /ready fails for a moment on all nodes while the controllers elect a leader.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, timeoutSeconds: 5, periodSeconds: 5}
          {{- if $isCluster }}
          # A rollout ignores the disruption budget, and would stop this pod while another is down.
          lifecycle: {preStop: {httpGet: {path: /can-stop, port: metrics}}}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /mnt/shared/config/server.properties, subPathExpr: $(POD).properties, readOnly: true}
            {{- include "ottla.mounts" . | nindent 12 }}
            {{- if .Values.zones }}
            - {name: zone, mountPath: /etc/ottla/zone, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- include "ottla.volumes" (list . false) | nindent 8 }}
        {{- if .Values.zones }}
        - {name: zone, emptyDir: {}}
        # Only the first container gets the token.
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- if $isCluster }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ toJson $labels }}}
{{- end }}
{{- if .Values.zones }}
{{- $role := printf "ottla-zone:%s:%s" .Release.Namespace $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $role }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $role }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects: [{kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
