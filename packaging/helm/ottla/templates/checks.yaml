{{- /* The rules that values.schema.json cannot explain well. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" (include "ottla.name" .)) }}
{{- fail "the name must begin with a letter, and have at most 40 letters, digits and dashes; set the value 'name'" }}
{{- end }}
{{- if not (kindIs "string" (.Values.image.tag | default "")) }}
{{- fail "image.tag was read as a number; put it in quotes, or use --set-string" }}
{{- end }}
{{- if and (hasPrefix "registry.invalid/" .Values.image.repository) (not .Values.image.tag) }}
{{- fail "this copy of the chart has no default image; add --set image.repository=REGISTRY/ottla,image.tag=TAG" }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas must be 1, or 3 and more, because two controllers survive no failure" }}
{{- end }}
{{- $fixed := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "log.dir" "log.dirs" "metadata.log.dir" "controller.quorum.voters" "format.cluster.id" "format.initial.controllers" }}
{{- range $key, $value := .Values.config }}
{{- if has $key $fixed }}
{{- fail (printf "the chart decides %s; remove it from config" $key) }}
{{- end }}
{{- if kindIs "map" $value }}
{{- fail (printf `config.%s is nested; write each property as one key, or escape its dots, as in --set 'config.log\.retention\.hours=72'` $key) }}
{{- end }}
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
{{- if has .name (list "admin" "ottla-node" "ottla-metrics") }}
{{- fail (printf "the chart creates the user %s itself; remove it from users" .name) }}
{{- end }}
{{- if has .name $names }}
{{- fail (printf "users has %s twice" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
