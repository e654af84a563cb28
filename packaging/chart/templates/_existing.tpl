{{- /*
These templates read what exists in Kubernetes. Under `helm template`, they find nothing. They read only the
chart's own objects, as Helm does. A lookup of a pod or a claim would fail for an account without that right.
*/ -}}

{{- /*
"true" if a rollout has stopped at the first replaced pod. The next rollout begins with the same pod. The
argument is the StatefulSet.
*/ -}}
{{- define "kingbus.stalled" -}}
{{- $status := .status | default dict }}
{{- $rolls := ne (dig "updateStrategy" "type" "" .spec) "OnDelete" }}
{{- if and $rolls (eq (int $status.updatedReplicas) 1) (eq (sub .spec.replicas (int $status.readyReplicas)) 1) }}true{{ end }}
{{- end }}

{{- /*
Kubernetes replaces the pods from the last to the first, and waits only for those that it has replaced.
So it would stop a ready pod while an earlier one is not ready.
*/ -}}
{{- define "kingbus.checkPods" -}}
{{- if ne (.Values.updateStrategy | default "") "OnDelete" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $ready := dig "status" "readyReplicas" 0 . | int }}
{{- if and $ready (lt $ready (min .spec.replicas $.Values.replicas)) (not (include "kingbus.stalled" .)) }}
{{- fail (printf "only %d of %d pods are ready. The upgrade could stop another one, and the cluster could lose its majority. Nothing was changed. Wait, or see `kubectl get pods`. If a pod needs this upgrade, add `--set updateStrategy=OnDelete`, and delete that pod first" $ready (int .spec.replicas)) }}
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
The retention limit of the chart: half of a volume, or "". It is not the default, because even a new release
may get volumes that have more binlog. The ConfigMap remembers the limit.
*/ -}}
{{- define "kingbus.retainSize" -}}
{{- $settings := .Values.settings | default dict }}
{{- if not (or (hasKey $settings "retain-size") (hasKey $settings "retain-age")) }}
{{- $map := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- $half := .Values.storage.retainHalf }}
{{- if ternary $half (dig "data" "retain-size" "" $map) (kindIs "bool" $half) }}
{{- div (include "kingbus.bytes" .Values.storage.size) 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
The CPU request of a node if the values have none, or "". An existing release keeps its request, because a pod with
a higher one may find no room. The ConfigMap remembers it while the StatefulSet is replaced for larger volumes.
*/ -}}
{{- define "kingbus.defaultCPU" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- range .spec.template.spec.containers }}
{{- if eq (.name | default "") "kingbus" }}{{ dig "resources" "requests" "cpu" "" . }}{{ end }}
{{- end }}
{{- else }}
{{- dig "data" "cpu-request" "500m" (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) }}
{{- end }}
{{- end }}

{{- /* A new port admits nobody without primary-networks. A release that has a port already keeps it as it is. */ -}}
{{- define "kingbus.checkNetworks" -}}
{{- $settings := .Values.settings | default dict }}
{{- $listen := include "kingbus.primaryListen" . | default (index $settings "primary-listen") | default "" | toString }}
{{- $new := and $listen (not (regexMatch `^(127\.|localhost:|\[::1\]:)` $listen)) }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- range .spec.template.spec.containers }}
{{- range .env }}
{{- $new = and $new (ne .name "KINGBUS_PRIMARY_LISTEN") }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $new (not (index $settings "primary-networks")) }}
{{- fail "the port for applications needs their networks: add --set settings.primary-networks=10.0.1.0/24, or to admit everybody --set 'settings.primary-networks={0.0.0.0/0,::/0}'. Nothing was changed" }}
{{- end }}
{{- end }}
