{{- /* Takes the root and a pod's index. The result does not depend on the number of further brokers. */}}
{{- define "ottla.serverProperties" -}}
{{- $root := first . }}
{{- $id := last . }}
{{- $values := $root.Values }}
{{- $voters := include "ottla.voters" $root | int }}
{{- $host := include "ottla.host" . }}
{{- $secret := "${directory:/etc/ottla/cluster:%s}" }}
{{- $protocol := $values.secure | ternary "SASL_SSL" "PLAINTEXT" }}

{{- $listeners := list "INTERNAL://:9092" }}
{{- $advertised := list (printf "INTERNAL://%s:9092" $host) }}
{{- if $values.external.type }}
{{- $listeners = append $listeners "EXTERNAL://:9094" }}
{{- $advertised = append $advertised (print "EXTERNAL://" (include "ottla.externalAddress" .)) }}
{{- end }}
{{- if lt $id $voters }}
{{- $listeners = append $listeners "CONTROLLER://:9093" }}
{{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) }}
{{- $initial := list }}
{{- range $voter := until $voters }}
{{- $directory := printf $secret (print "directory-id-" $voter) }}
{{- $initial = append $initial (printf "%d@%s:9093:%s" $voter (include "ottla.host" (list $root $voter)) $directory) }}
{{- end }}
process.roles=broker,controller
format.initial.controllers={{ join "," $initial }}
controller.quorum.auto.join.enable=true
{{- else }}
process.roles=broker
{{- end }}
node.id={{ $id }}
listeners={{ join "," $listeners }}
advertised.listeners={{ join "," $advertised }}
listener.security.protocol.map=INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
inter.broker.listener.name=INTERNAL
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers={{ include "ottla.voterAddresses" (list $root 9093) }}
config.providers=directory
config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider

# The metadata directory keeps its id on a new volume. The partitions' directory gets a new one,
# from which the controller knows that its records are gone.
format.cluster.id={{ printf $secret "cluster-id" }}
metadata.log.dir=/var/lib/kafka/data/metadata
log.dirs=/var/lib/kafka/data/log
default.replication.factor={{ $voters }}
min.insync.replicas={{ min 2 $voters }}
group.streams.min.session.timeout.ms=6000
group.streams.min.heartbeat.interval.ms=1000
{{- if eq $voters 1 }}
offsets.topic.replication.factor=1
{{- end }}
{{- if $values.zones }}
broker.rack=${directory:/etc/ottla/zone:zone}
{{- end }}
{{- if not $values.secure }}
metrics.listener=0.0.0.0:9404
{{- else }}
metrics.listener=https://0.0.0.0:9404
metrics.username={{ printf $secret "metrics-username" }}
metrics.password={{ printf $secret "metrics-password" }}

ssl.key.location=/etc/ottla/tls/tls.key
ssl.certificate.location=/etc/ottla/tls/tls.crt
ssl.truststore.location=/etc/ottla/tls/ca.crt
ssl.truststore.type=PEM
# Each new pod adds a name to the certificate.
ssl.allow.san.changes=true

# The nodes log in with a password, so the certificate needs no particular subject.
{{- $password := printf $secret "node-password" }}
{{- $plain := "org.apache.kafka.common.security.plain.PlainLoginModule required" }}
{{- $login := printf "%s username=\"ottla-node\" password=\"%s\" user_ottla-node=\"%s\";" $plain $password $password }}
sasl.metadata.users.enable=true
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config={{ $login }}
listener.name.internal.plain.sasl.jaas.config={{ $login }}
{{- if $values.external.type }}
listener.name.external.plain.sasl.jaas.config={{ $plain }};
{{- end }}
{{- range $listener := empty $values.external.type | ternary (list "internal") (list "internal" "external") }}
{{- range list 256 512 }}
listener.name.{{ $listener }}.scram-sha-{{ . }}.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
{{- end }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ include "ottla.superUsers" . }}
{{- end }}

{{- with include "ottla.servicePorts" $root | fromYaml }}
{{- $services := list }}
{{- range $service, $port := . }}
{{- $services = append $services (printf "%s=:%v" $service $port) }}
{{- end }}

ottla.services={{ join "," $services }}
{{- if .sql }}
sql.ksql.streams.state.dir=/var/lib/kafka/data/sql
{{- end }}
{{- if and .ui (not $values.secure) }}
ui.login=none
{{- end }}
{{- end }}

{{- with $values.bucket.url }}

remote.log.storage.system.enable=true
log.remote.storage.enable=true
log.remote.upload.interval.ms=600000
remote.backup.enable=true
rsm.config.storage.url={{ . }}
rsm.config.encryption.enabled=true
rsm.config.encryption.key.pair.id=k1
rsm.config.encryption.key.pairs=k1
rsm.config.encryption.key.pairs.k1.private.key.file=/etc/ottla/cluster/bucket.pem
{{- end }}
{{- end }}

{{- define "ottla.superUsers" -}}
User:ottla-node;User:admin
{{- end }}

{{- /* A node's properties, with those of the value "config" in the place of the chart's. */}}
{{- define "ottla.serverFile" -}}
{{- $config := (first .).Values.config | default dict | deepCopy }}
{{- if and (first .).Values.secure (hasKey $config "super.users") }}
{{- $_ := set $config "super.users" (list (include "ottla.superUsers" .) (get $config "super.users") | compact | join ";") }}
{{- end }}
{{- range include "ottla.serverProperties" . | trim | splitList "\n" }}
{{- if not (hasKey $config (splitList "=" . | first)) }}
{{ . }}
{{- end }}
{{- end }}
{{- range $key, $value := $config }}
{{- /* Helm would print a large number with an exponent. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{ $key }}={{ $text | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{- /* The lines of every client file. Takes the root and the bootstrap servers. */}}
{{- define "ottla.clientProperties" -}}
{{- $root := first . -}}
bootstrap.servers={{ last . }}
security.protocol={{ $root.Values.secure | ternary "SASL_SSL" "PLAINTEXT" }}
{{- $scheme := $root.Values.secure | ternary "https" "http" }}
{{- range $service, $port := omit (include "ottla.servicePorts" $root | fromYaml) "ui" }}
ottla.{{ replace "-" "." $service }}.url={{ $scheme }}://{{ include "ottla.commonHost" $root }}:{{ $port }}
{{- end }}
{{- end }}
