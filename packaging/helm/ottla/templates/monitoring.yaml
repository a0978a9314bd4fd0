{{- $name := include "ottla.name" . }}
{{- $labels := merge (include "ottla.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
{{- /* The alerts need a job for the nodes, and one for each service. */}}
{{- range $port := prepend (omit (include "ottla.servicePorts" . | fromYaml) "ui" | keys | sortAlpha) "metrics" }}
{{- $isNode := eq $port "metrics" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $isNode | ternary $name (print $name "-" $port) | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "ottla.nodeLabels" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: {{ $port }}
      # A pod's IP address changes at each restart, and its name does not.
      relabelings: [{sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance, action: replace}]
      {{- if $.Values.secure }}
      {{- $secret := print $name ($isNode | ternary "-cluster" "-user-ottla-metrics") }}
      {{- $prefix := $isNode | ternary "metrics-" "" }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ottla.commonHost" $ }}
        ca: {secret: {name: {{ include "ottla.tlsSecret" $ | quote }}, key: ca.crt}}
      basicAuth:
        username: {name: {{ $secret }}, key: {{ $prefix }}username}
        password: {name: {{ $secret }}, key: {{ $prefix }}password}
      {{- end }}
{{- end }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
