{{- if .Values.networkPolicy.enabled }}
{{- $ports := include "ottla.servicePorts" . | fromYaml -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "ottla.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The nodes, the hooks and the test.
    - from: [{podSelector: {matchLabels: {{ include "ottla.labels" . | fromYaml | toJson }}}}]
    {{- /* A rule without peers would admit everyone. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        - port: 9092
        {{- range $ports }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - from: {{ toJson . }}
      ports:
        - port: 9404
        {{- range omit $ports "ui" }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- if .Values.external.type }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
