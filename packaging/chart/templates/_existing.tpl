{{- /* These templates read what exists in Kubernetes. Under `helm template`, they find nothing. */ -}}

{{- /*
Kubernetes replaces the pods from the last to the first, and waits only for those that it has replaced.
So it would stop a ready pod while an earlier one is not ready.
*/ -}}
{{- define "kingbus.checkPods" -}}
{{- if ne (.Values.updateStrategy | default "") "OnDelete" }}
{{- $waiting := "" }}
{{- range $i := until (int .Values.replicas) }}
{{- $name := printf "%s-%d" $.Release.Name $i }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
{{- $ready := false }}
{{- range dig "status" "conditions" list $pod }}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) }}
{{- $waiting = $waiting | default $name }}
{{- else if $waiting }}
{{- fail (printf "%s is not ready. The upgrade would also stop %s, and the cluster could lose its majority. Nothing was changed. Wait for %[1]s, or see `kubectl describe pod %[1]s`. If it needs this upgrade, add `--set updateStrategy=OnDelete`, and delete that pod first" $waiting $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Kubernetes refuses a new size with an error that names neither the field nor a way on. */ -}}
{{- define "kingbus.checkStorage" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $size := (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- if ne (include "kingbus.bytes" $size) (include "kingbus.bytes" $.Values.storage.size) }}
{{- fail (printf "storage.size is %s, and Kubernetes cannot change it in a StatefulSet. Nothing was changed. See \"Enlarge the volumes\" in docs/kubernetes.md" $size) }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
The retention limit of the chart: half of a volume, or "". The ConfigMap remembers that an installation
began with it. All others keep their binlog: older releases, and new ones on older volumes.
*/ -}}
{{- define "kingbus.retainSize" -}}
{{- $settings := .Values.settings | default dict }}
{{- if not (or (hasKey $settings "retain-size") (hasKey $settings "retain-age")) }}
{{- $map := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- $new := and .Release.IsInstall (not $map) }}
{{- if $new }}
{{- $claims := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- $new = $claims }}{{/* it is empty only without a connection to Kubernetes */}}
{{- range $claims.items }}
{{- if regexMatch (printf "^data-%s-[0-9]+$" $.Release.Name) .metadata.name }}{{ $new = false }}{{ end }}
{{- end }}
{{- end }}
{{- if or $new (dig "data" "retain-size" "" $map) }}
{{- div (include "kingbus.bytes" .Values.storage.size) 2 }}
{{- end }}
{{- end }}
{{- end }}
