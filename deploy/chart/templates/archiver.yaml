{{- /* With --reuse-values, a release from before this option has none of its values. */}}
{{- with (.Values.archive | default dict).url }}
{{- $command := list "eraft" "archive" "run" . (print "--keep=" ($.Values.archive.keep | default "7d")) "--spool=/spool" }}
{{- $url := . }}
{{- $hasStore := hasPrefix "s3://" $url }}
{{- range $.Values.archive.volumeMounts }}
{{- $hasStore = or $hasStore (hasPrefix (print (clean .mountPath) "/") (print (clean $url) "/")) }}
{{- end }}
{{- if not $hasStore }}
{{- fail (print "archive.url " $url " is on none of archive.volumeMounts") }}
{{- end }}
{{- $account := $.Values.archive.serviceAccount | default dict }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "eraft.archiverAccount" $ | quote }}
  labels:
    {{- include "eraft.labels" $ | nindent 4 }}
  annotations: {{ toJson ($account.annotations | default dict) }}
---
{{- else if $account.annotations }}
{{- fail "archive.serviceAccount.annotations needs archive.serviceAccount.create" }}
{{- end }}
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
