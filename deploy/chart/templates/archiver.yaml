{{- /* With --reuse-values, a release from before this option has none of its values. */}}
{{- with (.Values.archive | default dict).url }}
{{- $command := list "eraft" "archive" "run" . (print "--keep=" ($.Values.archive.keep | default "7d")) "--spool=/spool" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "eraft.name" $ }}-archiver
  labels:
    {{- include "eraft.labels" $ | nindent 4 }}
spec:
  replicas: 1
  # A cluster has one archiver.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "eraft.labels" $ | nindent 6 }}
      app.kubernetes.io/component: archiver
  template:
    {{- include "eraft.operatorPod" (dict "root" $ "command" $command "archiver" true) | nindent 4 }}
{{- end }}
