{{- $name := include "ottla.name" . }}
{{- $ports := include "ottla.servicePorts" . | fromYaml -}}
# The address with which clients begin. It lacks the console, whose sessions belong to one pod.
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  selector: {{- include "ottla.nodeLabels" . | nindent 4 }}
  ports:
    - {name: clients, port: 9092}
    {{- range $service, $port := omit $ports "ui" }}
    - {name: {{ $service }}, port: {{ $port }}}
    {{- end }}
{{- range $id := until (int .Values.replicas) }}
---
# An IP address that outlives the pod, so that a cached DNS answer is never stale.
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $ (print "-" $id)) | nindent 2 }}
spec:
  # Nodes must reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    {{- range $service, $port := $ports }}
    - {name: {{ $service }}, port: {{ $port }}}
    {{- end }}
{{- with $.Values.external }}
{{- if .type }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $ (print "-" $id "-external")) | nindent 2 }}
  {{- with .annotations }}
  annotations: {{ toJson . | replace "{id}" (toString $id) }}
  {{- end }}
spec:
  type: {{ .type }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - name: external
      port: 9094
      {{- if eq .type "NodePort" }}
      nodePort: {{ add .firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
