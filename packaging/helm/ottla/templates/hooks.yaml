{{- /*
"ottla kubernetes prepare" checks the properties, creates the secrets that are missing, and drains
the brokers that are about to go. "finish" applies users, ACLs and topics. The secrets are no part
of the release, so every rendering is the same, and an uninstallation keeps them.
*/}}
{{- $name := include "ottla.name" . }}
{{- $release := dict "statefulSet" $name "replicas" (int .Values.replicas) "voters" (include "ottla.voters" . | int) }}
{{- $_ := set $release "clusterSecret" (print $name "-cluster") }}
{{- $_ := set $release "hasBucket" (not (empty .Values.bucket.url)) }}
{{- $_ := set $release "moveArguments" (empty .Values.moveThrottle | ternary (list) (list "--throttle" .Values.moveThrottle)) }}
{{- $_ := set $release "clientProperties" (include "ottla.clientProperties" (list . (print (include "ottla.commonHost" .) ":9092"))) }}
{{- $_ := set $release "isSecure" .Values.secure }}

{{- /* Only a node can resolve references, and each service checks its own settings. */}}
{{- $file := include "ottla.serverFile" (list . 0) }}
{{- $properties := list }}
{{- range regexReplaceAll `\$\{directory:/etc/ottla/cluster:\w+-(username|password)\}` $file "hidden" | splitList "\n" }}
{{- if not (regexMatch `^(#|$|(schema-registry|connect|sql|ui)\.)|\$\{` .) }}
{{- $properties = append $properties . }}
{{- end }}
{{- end }}
{{- $_ := set $release "properties" (join "\n" $properties) }}
{{- $_ := set $release "hasUnknownSettings" (regexMatch `\$\{|"name":"KAFKA_` (list .Values.config .Values.extraEnv | toJson)) }}

{{- $writes := dict "prepare" (list $release.clusterSecret) "finish" (list $release.clusterSecret) }}
{{- $reads := list }}
{{- $users := list }}
{{- $commands := list }}

{{- if .Values.secure }}
{{- $_ := set $release "caFile" "/etc/ottla/tls/ca.crt" }}
{{- if not (or .Values.tls.existingSecret .Values.tls.issuerRef) }}
{{- /* With localhost, the certificate also fits "kubectl port-forward". */}}
{{- $hosts := append (include "ottla.certificateHosts" . | fromJsonArray) "localhost" }}
{{- $tls := dict "caSecret" (print $name "-ca") "secret" (include "ottla.tlsSecret" .) "hosts" $hosts "days" (int .Values.tls.days) }}
{{- $_ := set $release "tls" $tls }}
{{- $_ := set $writes "prepare" (list $release.clusterSecret $tls.caSecret $tls.secret) }}
{{- end }}

{{- $all := prepend .Values.users (dict "name" "admin" "existingSecret" .Values.admin.existingSecret) }}
{{- if include "ottla.scrapesServices" . }}
{{- $all = append $all (dict "name" "ottla-metrics" "acls" (list "describe cluster")) }}
{{- end }}
{{- range $all }}
{{- $user := dict "name" .name "secret" (print $name "-user-" .name) }}
{{- $_ := set $writes "finish" (append $writes.finish $user.secret) }}
{{- with .existingSecret }}
{{- $_ := set $user "passwordSecret" . }}
{{- $reads = append $reads . }}
{{- end }}
{{- $users = append $users $user }}
{{- range .acls }}
{{- /* Quotes work as in a shell. */}}
{{- $words := list "acls" "allow" $user.name }}
{{- range regexFindAll `('[^']*'|"[^"]*"|\S)+` . -1 }}
{{- $words = append $words (regexReplaceAll `'([^']*)'|"([^"]*)"` . "${1}${2}") }}
{{- end }}
{{- $commands = append $commands $words }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.topics }}
{{- $commands = append $commands (list "topics" "apply" "/etc/ottla/config/topics.json" "--execute") }}
{{- end }}
{{- $_ := set $release "users" $users }}
{{- $_ := set $release "commands" $commands }}

{{- range $step, $when := dict "prepare" "pre" "finish" "post" }}
{{- $metadata := include "ottla.metadata" (list $ (print "-" $step)) }}
{{- $hook := dict "helm.sh/hook" (printf "%s-install,%s-upgrade,%s-rollback" $when $when $when) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $first := merge (dict "helm.sh/hook-weight" "-1") $hook }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata | nindent 2 }}
  annotations: {{ toJson $first }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata | nindent 2 }}
  annotations: {{ toJson $first }}
rules:
  {{- with get $writes $step }}
  # Kubernetes cannot limit the creation to names.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: {{ toJson . }}}
  {{- end }}
  {{- if eq $step "prepare" }}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $name }}]}
  {{- else if $reads }}
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: {{ toJson $reads }}}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata | nindent 2 }}
  annotations: {{ toJson $first }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-{{ $step }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}-{{ $step }}, namespace: {{ quote $.Release.Namespace }}}]

{{- $jobs := list (dict "name" $step "events" (get $hook "helm.sh/hook") "release" $release) }}
{{- if eq $step "finish" }}
{{- /* Earlier topics may no longer apply, and a failed rollback would block all upgrades. */}}
{{- $rollback := dict "name" "rollback" "events" "post-rollback" "release" (omit $release "users" "commands") }}
{{- $_ := set $rollback.release "users" list }}
{{- $_ := set $rollback.release "commands" list }}
{{- $jobs = list (dict "name" $step "events" "post-install,post-upgrade" "release" $release) $rollback }}
{{- end }}
{{- range $jobs }}
{{- /* "finish" may warn of the user's own CA. */}}
{{- $hasOwnCa := and (eq .name "finish") (or $.Values.tls.existingSecret $.Values.tls.issuerRef) }}
{{- $logPolicy := empty $hasOwnCa | ternary "hook-failed" "hook-failed,hook-succeeded" }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "ottla.metadata" (list $ (print "-" .name)) | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook" .events "helm.sh/hook-output-log-policy" $logPolicy) $hook | toJson }}
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "ottla.labels" $ | nindent 8 }}
    spec:
      {{- include "ottla.podSettings" $ | nindent 6 }}
      serviceAccountName: {{ $name }}-{{ $step }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 5
      containers:
        - name: {{ $step }}
          {{- include "ottla.containerSettings" $ | nindent 10 }}
          {{- include "ottla.toolResources" $ | nindent 10 }}
          command: [ottla, kubernetes, {{ $step }}]
          env:
            {{- include "ottla.toolVariables" $ | nindent 12 }}
            - name: OTTLA_RELEASE
              value: {{ toJson .release | quote }}
          volumeMounts: {{- include "ottla.mounts" $ | nindent 12 }}
      {{- /* Before the first installation, there is nothing to mount. */}}
      volumes: {{- include "ottla.volumes" (list $ (eq $step "prepare")) | nindent 8 }}
{{- end }}
{{- end }}
