{{- define "ottla.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{- define "ottla.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "ottla.labels" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ include "ottla.name" . | quote }}
{{- end }}

{{- define "ottla.nodeLabels" -}}
{{ include "ottla.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- /* Takes the root and a suffix of the name. */}}
{{- define "ottla.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "ottla.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "ottla.labels" $root | nindent 2 }}
{{- end }}

{{- define "ottla.voters" -}}
{{ min 3 .Values.replicas }}
{{- end }}

{{- /* Takes the root and a pod's index. The name is that of the pod's own Service. */}}
{{- define "ottla.host" -}}
{{ include "ottla.name" (first .) }}-{{ last . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{- define "ottla.commonHost" -}}
{{ include "ottla.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* Takes the root and a port. */}}
{{- define "ottla.voterAddresses" -}}
{{- $root := first . }}
{{- range $id := until (include "ottla.voters" $root | int) }}
{{- if $id }},{{ end }}{{ include "ottla.host" (list $root $id) }}:{{ last $ }}
{{- end }}
{{- end }}

{{- /* Takes the root and a pod's index. */}}
{{- define "ottla.externalAddress" -}}
{{- with (first .).Values.external }}
{{- replace "{id}" (last $ | toString) .host }}:
{{- eq .type "NodePort" | ternary (add .firstNodePort (last $)) 9094 }}
{{- end }}
{{- end }}

{{- /* The ports of the enabled services by their names, as YAML. */}}
{{- define "ottla.servicePorts" -}}
{{- with .Values.services }}
{{ if .schemaRegistry }}schema-registry: 8081{{ end }}
{{ if .connect }}connect: 8083{{ end }}
{{ if .sql }}sql: 8088{{ end }}
{{ if .ui }}ui: 8080{{ end }}
{{- end }}
{{- end }}

{{- define "ottla.tlsSecret" -}}
{{- $suffix := empty .Values.tls.issuerRef | ternary "-tls" "-cert-manager" }}
{{- .Values.tls.existingSecret | default (print (include "ottla.name" .) $suffix) }}
{{- end }}

{{- /* The names and addresses of the nodes' certificate, as JSON. */}}
{{- define "ottla.certificateHosts" -}}
{{- $name := include "ottla.name" . }}
{{- $common := include "ottla.commonHost" . }}
{{- $hosts := list $name (print $name "." .Release.Namespace) $common (print $common "." .Values.tls.clusterDomain) }}
{{- range $id := until (int .Values.replicas) }}
{{- $hosts = append $hosts (include "ottla.host" (list $ $id)) }}
{{- if $.Values.external.type }}
{{- $hosts = append $hosts (replace "{id}" (toString $id) $.Values.external.host) }}
{{- end }}
{{- end }}
{{- concat $hosts .Values.tls.extraHosts | uniq | toJson }}
{{- end }}

{{- /* Whether Prometheus reads the metrics of a service, for which it needs a user. */}}
{{- define "ottla.scrapesServices" -}}
{{- with .Values.services }}
{{- if and $.Values.monitoring.podMonitor (or .schemaRegistry .connect .sql) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* The settings that all pods of the chart share. */}}
{{- define "ottla.podSettings" -}}
{{- /* A Service would set KAFKA_PORT and others, which the image takes for properties. */ -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ottla.containerSettings" -}}
image: {{ include "ottla.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "ottla.toolResources" -}}
resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 512Mi}}
{{- end }}

{{- /* With these variables and mounts, the tools in a pod act as the nodes' user. */}}
{{- define "ottla.toolVariables" -}}
- {name: KAFKA_CONFIG_DIR, value: /etc/ottla/config}
- {name: KAFKA_PROFILE, value: node}
- {name: KAFKA_BOOTSTRAP_SERVERS, value: {{ include "ottla.voterAddresses" (list . 9092) | quote }}}
{{- end }}

{{- define "ottla.mounts" -}}
- {name: config, mountPath: /etc/ottla/config, readOnly: true}
- {name: cluster, mountPath: /etc/ottla/cluster, readOnly: true}
{{- if .Values.secure }}
- {name: tls, mountPath: /etc/ottla/tls, readOnly: true}
{{- end }}
{{- end }}

{{- /* Takes the root, and whether the sources may be missing. The mode 288 is 0440. */}}
{{- define "ottla.volumes" -}}
{{- $root := first . }}
{{- $name := include "ottla.name" $root -}}
- {name: config, configMap: {name: {{ quote $name }}, optional: {{ last . }}}}
- {name: cluster, secret: {secretName: {{ $name }}-cluster, defaultMode: 288, optional: {{ last . }}}}
{{- if $root.Values.secure }}
- {name: tls, secret: {secretName: {{ include "ottla.tlsSecret" $root | quote }}, defaultMode: 288, optional: {{ last . }}}}
{{- end }}
{{- end }}
