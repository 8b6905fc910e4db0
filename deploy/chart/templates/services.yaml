{{- $name := include "eraft.name" . }}
# Gives each pod its host name. Pods have to find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels:
    {{- include "eraft.selector" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "eraft.selector" . | nindent 4 }}
  ports:
    {{- range until (int .Values.nodes) }}
    - {name: http-{{ . }}, port: {{ add 8379 . }}}
    {{- end }}
---
# Where clients begin: any ready pod tells them the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
spec:
  # A node returns a job if it has refused the worker's next command, so it must see all
  # connections of that worker. A day is the longest time that Kubernetes allows.
  sessionAffinity: ClientIP
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
  selector:
    {{- include "eraft.selector" . | nindent 4 }}
  ports:
    - {name: client, port: {{ include "eraft.clientPort" . }}}
