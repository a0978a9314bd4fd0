apiVersion: v1
kind: Pod
metadata: {{- include "ottla.metadata" (list . "-health") | nindent 2 }}
  annotations: {helm.sh/hook: test}
spec:
  {{- include "ottla.podSettings" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: health
      {{- include "ottla.containerSettings" . | nindent 6 }}
      {{- include "ottla.toolResources" . | nindent 6 }}
      command: [ottla, health, --wait, 2m]
      env: {{- include "ottla.toolVariables" . | nindent 8 }}
      volumeMounts: {{- include "ottla.mounts" . | nindent 8 }}
  volumes: {{- include "ottla.volumes" (list . false) | nindent 4 }}
