{{- $name := include "eraft.name" . }}
# Not in the pods' template, so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
data:
  ERAFT_MACHINES: |-
    {{- range until (int .Values.replicas) }}
    {{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ include "eraft.domain" $ }}
    {{- end }}
