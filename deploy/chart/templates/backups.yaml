{{- if .Values.backup.claimName }}
{{- $command := list "eraft" "backup" "create" "/backups" (print "--keep=" (int .Values.backup.keep)) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "eraft.name" . }}-backup
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        {{- include "eraft.operatorPod" (dict "root" . "command" $command "backups" true) | nindent 8 }}
{{- end }}
{{- with .Values.backup.restore }}
{{- /* Not by the exit status, which stays 1 after an interrupted restore. */}}
{{- $script := `until eraft status --no-keys --json | grep -q '"opened":true'; do sleep 2; done; exec eraft backup restore "/backups/$1"` }}
{{- $command := list "sh" "-ec" $script "restore" . }}
---
{{ include "eraft.hook" (dict "root" $ "name" "restore" "hook" "post-install" "command" $command "backups" true) }}
{{- end }}
