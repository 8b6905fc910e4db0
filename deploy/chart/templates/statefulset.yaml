{{- $name := include "eraft.name" . }}
{{- if not (or .Values.insecure (and .Values.tls.secretName .Values.password.secretName)) }}
{{- fail "set tls.secretName and password.secretName (see docs/deploy/kubernetes.md), or insecure=true in a network that you trust" }}
{{- end }}
{{- /* With --reuse-values, a release from before this option has none of its values. */}}
{{- $clientTls := (.Values.clientTls | default dict).secretName }}
{{- if and $clientTls (not .Values.tls.secretName) }}
{{- fail "clientTls.secretName needs tls.secretName too: pods know each other by the certificates of `eraft certs`" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "eraft.labels" . | nindent 4 }}
  annotations:
    eraft/mode: {{ include "eraft.mode" . | quote }}
    eraft/nodes: {{ .Values.nodes | quote }}
spec:
  serviceName: {{ $name }}-pods
  replicas: {{ .Values.replicas }}
  # No pod is ready before the others run. Upgrades still go one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "eraft.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "eraft.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "eraft.pod" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # A stop transfers leadership and writes the state to disk.
      terminationGracePeriodSeconds: 300
      affinity:
        podAntiAffinity:
          {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "eraft.selector" . | fromYaml)) }}
          {{- if .Values.onePodPerNode }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $apart }}}
          {{- end }}
      {{- if .Values.zones.enabled }}
      topologySpreadConstraints:
        - topologyKey: {{ quote .Values.zones.label }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "eraft.selector" . | nindent 14 }}
      serviceAccountName: {{ $name }}
      {{- end }}
      initContainers:
        {{- if .Values.tls.secretName }}
        - name: copy-key
          {{- include "eraft.ownKey" (dict "root" . "how" "once") | nindent 10 }}
        {{- end }}
        {{- if .Values.zones.enabled }}
        - name: zone
          {{- include "eraft.container" . | nindent 10 }}
          command: [python3, -c, {{ .Files.Get "zone.py" | quote }}]
          resources: {{ toJson .Values.resources }}
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: LABEL, value: {{ quote .Values.zones.label }}}
          volumeMounts:
            - {name: token, mountPath: /etc/eraft/token, readOnly: true}
            - {name: zone, mountPath: /etc/eraft/zone}
        {{- end }}
      containers:
        - name: eraft
          {{- include "eraft.container" . | nindent 10 }}
          args:
            - up
            {{- if .Values.password.secretName }}
            - --password-file=/etc/eraft/password/password
            {{- end }}
          resources: {{ toJson .Values.resources }}
          envFrom:
            - configMapRef: {name: {{ $name }}}
          env:
            - name: ERAFT_MACHINE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ERAFT_CLUSTER_ID, value: {{ .Values.clusterId | default $name | quote }}}
            - {name: ERAFT_MODE, value: {{ include "eraft.mode" . | quote }}}
            - {name: ERAFT_NODES, value: {{ quote .Values.nodes }}}
            - {name: ERAFT_INSECURE, value: {{ quote .Values.insecure }}}
            {{- if .Values.tls.secretName }}
            - {name: ERAFT_CERTS, value: /etc/eraft/tls}
            {{- end }}
            {{- if $clientTls }}
            - {name: ERAFT_CLIENT_TLS_CERT, value: /etc/eraft/client-tls/tls.crt}
            - {name: ERAFT_CLIENT_TLS_KEY, value: /etc/eraft/client-tls/tls.key}
            {{- if (.Values.settings | default dict).tls_client_certs }}
            - {name: ERAFT_CLIENT_TLS_CA, value: /etc/eraft/client-tls/ca.crt}
            {{- end }}
            {{- end }}
            {{- if .Values.zones.enabled }}
            - {name: ERAFT_CONFIG, value: /etc/eraft/zone/zone.toml}
            {{- end }}
            {{- range $key, $value := .Values.settings }}
            - name: ERAFT_{{ upper $key }}
              value: {{ include "eraft.text" $value | quote }}
            {{- end }}
            # For `kubectl exec POD -- eraft status`.
            - {name: ERAFT_NODE, value: "$(ERAFT_MACHINE).{{ include "eraft.domain" . }}:26379"}
            {{- include "eraft.credentials" . | indent 12 }}
          ports:
            - {name: client, containerPort: {{ include "eraft.clientPort" . }}}
            {{- range until (int .Values.nodes) }}
            - {name: http-{{ . }}, containerPort: {{ add 8379 . }}}
            {{- end }}
          # There is no liveness probe: a restart neither frees a disk nor brings a majority back.
          readinessProbe:
            {{- if eq (int .Values.nodes) 1 }}
            httpGet:
              path: /ready
              port: http-0
              scheme: {{ if .Values.tls.secretName }}HTTPS{{ else }}HTTP{{ end }}
            periodSeconds: 2
            {{- else }}
            exec:
              command: [eraft, ready]
            periodSeconds: 10
            {{- end }}
            timeoutSeconds: 10
          volumeMounts:
            - {name: data, mountPath: /var/lib/eraft}
            {{- include "eraft.secretMounts" . | indent 12 }}
            {{- if $clientTls }}
            - {name: client-tls, mountPath: /etc/eraft/client-tls, readOnly: true}
            {{- end }}
            {{- if .Values.zones.enabled }}
            - {name: zone, mountPath: /etc/eraft/zone, readOnly: true}
            {{- end }}
        {{- if .Values.tls.secretName }}
        - name: renew-key
          {{- include "eraft.ownKey" (dict "root" . "how" "watch") | nindent 10 }}
        {{- end }}
      volumes:
        {{- with .Values.tls.secretName }}
        - {name: all-tls, secret: {secretName: {{ quote . }}}}
        - {name: tls, emptyDir: {medium: Memory}}
        {{- end }}
        {{- include "eraft.passwordVolume" . | indent 8 }}
        {{- with $clientTls }}
        - {name: client-tls, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- if .Values.zones.enabled }}
        - {name: zone, emptyDir: {}}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
