{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "eraft.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The headless service, which also has the pods that are not ready.
  selector:
    matchLabels:
      {{- include "eraft.selector" . | nindent 6 }}
  endpoints:
    {{- range until (int .Values.nodes) }}
    - port: http-{{ . }}
      interval: {{ quote $.Values.serviceMonitor.interval }}
      {{- with $.Values.tls.secretName }}
      scheme: https
      tlsConfig:
        # Prometheus connects to addresses. All certificates have this name too.
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with $.Values.password.secretName }}
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ quote . }}, key: {{ quote $.Values.password.key }}}
      {{- end }}
    {{- end }}
{{- if .Values.password.secretName }}
---
# The operator takes a user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-monitor
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
stringData:
  username: default
{{- end }}
{{- end }}
