{{- /*
A StatefulSet restarts its pods from the last to the first, and waits only for those that it has
restarted. So with an earlier pod down, a rollout would take the majority away.
*/}}
{{- $name := include "eraft.name" . }}
{{- $unready := "" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range until (min .spec.replicas $.Values.replicas | int) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $ready := false }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if and $ready $unready }}
{{- fail (print $unready " is not ready, so a restart of " $pod " could stop the cluster: mend that first, or set mayBeUnready=" $unready) }}
{{- else if and (not $ready) (not (has $pod (splitList " " $.Values.mayBeUnready))) }}
{{- $unready = $pod }}
{{- end }}
{{- end }}
{{- end }}
