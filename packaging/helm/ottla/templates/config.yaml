apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
data:
  {{- range $id := until (int .Values.replicas) }}
  {{ include "ottla.name" $ }}-{{ $id }}.properties: |
    {{- include "ottla.serverFile" (list $ $id) | trim | nindent 4 }}
  {{- end }}
  client.properties: |
    {{- include "ottla.clientProperties" (list . (include "ottla.voterAddresses" (list . 9092))) | nindent 4 }}
    {{- if .Values.secure }}
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    sasl.mechanism=PLAIN
    sasl.username=ottla-node
    sasl.password=${directory:/etc/ottla/cluster:node-password}
    ssl.truststore.type=PEM
    ssl.truststore.location=/etc/ottla/tls/ca.crt
    {{- end }}
  {{- $profile := dict "file" "/etc/ottla/config/client.properties" }}
  {{- if .Values.services.schemaRegistry }}
  {{- $url := printf "%s://%s:8081" (.Values.secure | ternary "https" "http") (include "ottla.commonHost" .) }}
  {{- $_ := set $profile "properties" (dict "schema.registry.url" $url) }}
  {{- end }}
  profiles.json: {{ dict "profiles" (dict "node" $profile) | toJson | quote }}
  {{- with .Values.topics }}
  topics.json: {{ dict "topics" . | toJson | quote }}
  {{- end }}
