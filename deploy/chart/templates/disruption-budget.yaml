# While all other pods are ready, any one may stop.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "eraft.name" . }}
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "eraft.selector" . | nindent 6 }}
