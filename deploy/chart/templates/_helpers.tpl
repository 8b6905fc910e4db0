{{/* Short enough for the suffixes of pods, revisions and jobs. */}}
{{- define "eraft.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-eraft") (contains "eraft" .Release.Name) -}}
{{- if gt (len $name) 40 -}}
{{- fail (print "the name " $name " has more than 40 characters: choose a shorter one for the release") -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "eraft.labels" -}}
app.kubernetes.io/name: eraft
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Of the pods that serve; those of jobs have another component. */}}
{{- define "eraft.selector" -}}
{{ include "eraft.labels" . }}
app.kubernetes.io/component: machine
{{- end -}}

{{/* What follows the name of a pod in its host name. */}}
{{- define "eraft.domain" -}}
{{ include "eraft.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/*
The mode that the values name, or else the one that the release has named before. If it is empty,
`eraft up` decides: only the volumes tell for certain whether the cluster is new.
*/}}
{{- define "eraft.mode" -}}
{{ .Values.mode | default (include "eraft.earlierMode" .) }}
{{- end -}}

{{/* A release from before the annotation is in cluster mode. */}}
{{- define "eraft.earlierMode" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "eraft.name" .) -}}
{{ dig "eraft/mode" "cluster" .metadata.annotations }}
{{- end -}}
{{- end -}}

{{- define "eraft.clientPort" -}}
{{ if .Values.tls.secretName }}7379{{ else }}6379{{ end }}
{{- end -}}

{{/* A value as text: printed directly, a large number would get an exponent. */}}
{{- define "eraft.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end -}}

{{- define "eraft.container" -}}
image: "{{ .Values.image.repository }}:{{ include "eraft.text" (.Values.image.tag | default .Chart.AppVersion) }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{- define "eraft.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end -}}

{{/* Lets the commands of eraft in, by the certificate of ERAFT_MACHINE or by password. */}}
{{- define "eraft.credentials" -}}
{{- if .Values.tls.secretName }}
- {name: ERAFT_TLS_CA, value: /etc/eraft/tls/ca.crt}
- {name: ERAFT_TLS_CERT, value: "/etc/eraft/tls/$(ERAFT_MACHINE).crt"}
- {name: ERAFT_TLS_KEY, value: "/etc/eraft/tls/$(ERAFT_MACHINE).key"}
{{- else if .Values.password.secretName }}
- {name: ERAFT_PASSWORD_FILE, value: /etc/eraft/password/password}
{{- end }}
{{- end -}}

{{- define "eraft.secretMounts" -}}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/eraft/tls, readOnly: true}
{{- end }}
{{- if .Values.password.secretName }}
- {name: password, mountPath: /etc/eraft/password, readOnly: true}
{{- end }}
{{- end -}}

{{/*
A container that copies the pod's own TLS files into the volume `tls`, as `how` says: once, or watch.
All pods of a StatefulSet mount the same items of a Secret, and a subPath would miss renewals.
*/}}
{{- define "eraft.ownKey" -}}
{{ include "eraft.container" .root }}
command: {{ list "sh" "-c" (.root.Files.Get "own-key.sh") "own-key" "/etc/eraft/all-tls" "/etc/eraft/tls" "$(POD)" .how | toJson }}
env:
  - name: POD
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
resources:
  requests: {cpu: 20m, memory: 32Mi}
  limits: {cpu: 20m, memory: 32Mi}
volumeMounts:
  - {name: all-tls, mountPath: /etc/eraft/all-tls, readOnly: true}
  - {name: tls, mountPath: /etc/eraft/tls}
{{- end -}}

{{- define "eraft.passwordVolume" -}}
{{- with .Values.password.secretName }}
- name: password
  secret:
    secretName: {{ quote . }}
    items: [{key: {{ quote $.Values.password.key }}, path: password}]
{{- end }}
{{- end -}}

{{/* Empty for the default one. With --reuse-values, an older release lacks these values. */}}
{{- define "eraft.archiverAccount" -}}
{{- $account := .Values.archive.serviceAccount | default dict -}}
{{- if $account.name -}}
{{ $account.name }}
{{- else if $account.create -}}
{{ include "eraft.name" . }}-archiver
{{- end -}}
{{- end -}}

{{/* The pod of a job or the `archiver` that runs `command` as an operator; with `backups` it has their volume. */}}
{{- define "eraft.operatorPod" -}}
{{- $name := include "eraft.name" .root }}
{{- $nodes := list }}
{{- range until (int .root.Values.replicas) }}
{{- $nodes = append $nodes (printf "%s-%d.%s:26379" $name . (include "eraft.domain" $.root)) }}
{{- end -}}
metadata:
  labels:
    {{- include "eraft.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ if .archiver }}archiver{{ else }}job{{ end }}
spec:
  {{- include "eraft.pod" .root | nindent 2 }}
  {{- if .archiver }}
  {{- with include "eraft.archiverAccount" .root }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- end }}
  restartPolicy: {{ if .archiver }}Always{{ else }}Never{{ end }}
  containers:
    - name: eraft
      {{- include "eraft.container" .root | nindent 6 }}
      command: {{ toJson .command }}
      resources:
        requests: {cpu: 100m, memory: 256Mi}
        limits: {memory: 1Gi}
      env:
        - {name: ERAFT_MACHINE, value: {{ $name }}-jobs}
        - {name: ERAFT_NODE, value: {{ join "," $nodes | quote }}}
        {{- include "eraft.credentials" .root | indent 8 }}
      {{- if and .archiver .root.Values.archive.secretName }}
      envFrom:
        - secretRef: {name: {{ quote .root.Values.archive.secretName }}}
      {{- end }}
      volumeMounts:
        {{- include "eraft.secretMounts" .root | indent 8 }}
        {{- if .archiver }}
        - {name: spool, mountPath: /spool}
        {{- range .root.Values.archive.volumeMounts }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
        {{- if .backups }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- with .root.Values.tls.secretName }}
    {{- $secret := lookup "v1" "Secret" $.root.Release.Namespace . }}
    - name: tls
      secret:
        secretName: {{ quote . }}
        items:
          {{- range list "ca.crt" (print $name "-jobs.crt") (print $name "-jobs.key") }}
          {{- if and $secret (not (hasKey ($secret.data | default dict) .)) }}
          {{- fail (print "the Secret " $secret.metadata.name " lacks " . ", which the jobs need: run `eraft certs --cluster-id " ($.root.Values.clusterId | default $name | squote) " --dir certs " $name "-jobs=localhost`, and add the files to the Secret") }}
          {{- end }}
          - {key: {{ . }}, path: {{ . }}}
          {{- end }}
    {{- end }}
    {{- include "eraft.passwordVolume" .root | indent 4 }}
    {{- if .archiver }}
    {{- $hasSpool := false }}
    {{- range .root.Values.archive.volumes }}
    {{- $hasSpool = or $hasSpool (eq .name "spool") }}
    - {{ toJson . }}
    {{- end }}
    {{- if not $hasSpool }}
    - {name: spool, emptyDir: {}}
    {{- end }}
    {{- end }}
    {{- if .backups }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ required "backup.restore needs backup.claimName" .root.Values.backup.claimName | quote }}
    {{- end }}
{{- end -}}

{{/* A job for which Helm waits at `hook`. It is kept for its log until it runs again. */}}
{{- define "eraft.hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "eraft.name" .root }}-{{ .name }}
  labels:
    {{- include "eraft.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "eraft.operatorPod" . | nindent 4 }}
{{- end -}}
