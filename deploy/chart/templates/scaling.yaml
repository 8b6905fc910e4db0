{{- $name := include "eraft.name" . }}
{{- $wanted := int .Values.replicas }}
{{- $removes := "pre-rollback" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $.Values.mode (ne $.Values.mode (include "eraft.earlierMode" $ | default "standalone")) }}
{{- fail "the mode cannot be changed: leave the value `mode` empty, or export the data and import it into a new release" }}
{{- end }}
{{- $nodes := index .metadata.annotations "eraft/nodes" }}
{{- if ne $nodes (toString $.Values.nodes) }}
{{- fail (print "each pod has " $nodes " nodes, which cannot be changed: set nodes=" $nodes ", or restore a backup into a new release") }}
{{- end }}
{{- if lt $wanted (int .spec.replicas) }}
{{- $removes = "pre-upgrade,pre-rollback" }}
{{- else if gt $wanted (int .spec.replicas) }}
{{- range untilStep (int .spec.replicas) $wanted 1 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (print "the claim " $claim " is that of an earlier pod: delete it. Only if `eraft machine list` still has that machine, bring it back with `kubectl scale`") }}
{{- end }}
{{- end }}
{{- /* Only then: other upgrades leave a drained machine drained. */}}
{{- $command := list "eraft" "machine" "balance" (print "--wait-for=" (mul $wanted $.Values.nodes)) }}
{{ include "eraft.hook" (dict "root" $ "name" "balance" "hook" "post-upgrade" "command" $command) }}
{{- end }}
{{- end }}
---
{{- /* Removes the machines whose pods are about to go. If it fails, Helm stops before any does. */}}
{{- $command := list "sh" "-ec" (.Files.Get "remove.sh") "remove" $name (toString $wanted) }}
{{ include "eraft.hook" (dict "root" . "name" "remove" "hook" $removes "command" $command) }}
