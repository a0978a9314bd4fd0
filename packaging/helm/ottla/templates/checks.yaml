{{- /* The rules that values.schema.json cannot explain well. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" (include "ottla.name" .)) }}
{{- fail "the name must begin with a letter, and have at most 40 letters, digits and dashes; set the value 'name'" }}
{{- end }}
{{- with .Values.external }}
{{- if ne (empty .type) (empty .host) }}
{{- fail "outside access needs both external.type and external.host" }}
{{- end }}
{{- if and (eq .type "LoadBalancer") (gt (int $.Values.replicas) 1) (not (contains "{id}" .host)) }}
{{- fail "each pod has its own load balancer, so external.host needs {id}, as in kafka-{id}.example.com" }}
{{- end }}
{{- end }}
{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
{{- fail "set either tls.existingSecret or tls.issuerRef" }}
{{- end }}
{{- if and (not .Values.secure) (or .Values.external.type .Values.users .Values.admin.existingSecret .Values.tls.existingSecret .Values.tls.issuerRef) }}
{{- fail "outside access, users and certificates need secure=true" }}
{{- end }}
{{- $names := list }}
{{- range .Values.users }}
{{- if has .name $names }}
{{- fail (printf "users has %s twice" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
