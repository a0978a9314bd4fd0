{{- with .Values.tls.issuerRef }}
{{- $names := list }}
{{- $addresses := list }}
{{- range include "ottla.certificateHosts" $ | fromJsonArray }}
{{- if regexMatch "^[0-9.]+$|:" . }}
{{- $addresses = append $addresses . }}
{{- else }}
{{- $names = append $names . }}
{{- end }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "ottla.metadata" (list $ "") | nindent 2 }}
spec:
  secretName: {{ include "ottla.tlsSecret" $ }}
  issuerRef: {{ toJson . }}
  {{- with $.Values.tls.commonName }}
  commonName: {{ quote . }}
  {{- end }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- end }}
