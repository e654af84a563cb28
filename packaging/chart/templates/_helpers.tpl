{{- define "kingbus.selector" -}}
app.kubernetes.io/name: kingbus
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "kingbus.labels" -}}
{{ include "kingbus.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* The nodes with which a new cluster begins. */ -}}
{{- define "kingbus.initial" -}}
{{- range $i := until (int .Values.replicas) }}
{{- if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}={{ $.Release.Name }}-{{ $i }}.{{ $.Release.Name }}-nodes:8407
{{- end }}
{{- end }}

{{- /* The bytes of a quantity such as 20Gi. */ -}}
{{- define "kingbus.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $number := regexFind "^[0-9.]+(e\\+?[0-9]+)?" (toString .) }}
{{- $unit := trimPrefix $number (toString .) }}
{{- if not (and $number (hasKey $units $unit)) }}
{{- fail (printf "storage.size is %v: use a size such as 20Gi" .) }}
{{- end }}
{{- mulf $number (get $units $unit) | ceil | int64 }}
{{- end }}

{{- /* The thousandths of a core in a quantity such as 250m or 0.5. */ -}}
{{- define "kingbus.millicores" -}}
{{- mulf (trimSuffix "m" (toString .)) (ternary 1 1000 (hasSuffix "m" (toString .))) | ceil | int64 }}
{{- end }}

{{- /* The resources of a node. Kubernetes refuses a request above the limit, so a low CPU limit lowers the request. */ -}}
{{- define "kingbus.resources" -}}
{{- $all := deepCopy (.Values.resources | default dict) }}
{{- if kindIs "map" $all.requests }}
{{- if not (hasKey $all.requests "cpu") }}
{{- $_ := set $all.requests "cpu" (include "kingbus.defaultCPU" .) }}
{{- end }}
{{- if has (toString $all.requests.cpu) (list "" "<nil>") }}
{{- $_ := unset $all.requests "cpu" }}
{{- end }}
{{- end }}
{{- with ($all.limits).cpu }}
{{- if gt (include "kingbus.millicores" (($all.requests).cpu | default 0) | int) (include "kingbus.millicores" . | int) }}
{{- $_ := set $all.requests "cpu" . }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{- /* primary-listen, if it has a service. With --reuse-values, the values of an older chart lack primary. */ -}}
{{- define "kingbus.primaryListen" -}}
{{- if (.Values.primary | default dict).enabled }}
{{- $listen := dig "primary-listen" "0.0.0.0:3306" .Values.settings | toString }}
{{- if not (regexMatch `^(0\.0\.0\.0|\[::\])?:[1-9][0-9]*$` $listen) }}
{{- fail (printf "the service of primary.enabled cannot reach settings.primary-listen %q: remove the setting, or use 0.0.0.0:PORT" $listen) }}
{{- end }}
{{- $listen }}
{{- end }}
{{- end }}

{{- /* The seconds that a pod waits before it stops. Kubernetes has the action for that from 1.30. */ -}}
{{- define "kingbus.stopDelay" -}}
{{- if and (include "kingbus.primaryListen" .) (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $seconds := dig "stopDelaySeconds" 5 .Values.primary | toString }}
{{- if not (regexMatch `^(0|[1-9][0-9]{0,3})$` $seconds) }}
{{- fail (printf "primary.stopDelaySeconds is %q: use a number from 0 to 9999" $seconds) }}
{{- end }}
{{- $seconds }}
{{- end }}
{{- end }}

{{- /* The settings of all nodes, as variables. Those of the values replace those of the chart. */ -}}
{{- define "kingbus.settings" -}}
{{- $all := dict "peer-listen" "0.0.0.0:8407" }}
{{- $_ := set $all "peer-secret-file" "/etc/kingbus/secret/peer-secret" }}
{{- $service := printf "%s.$(POD_NAMESPACE).svc:%d" .Release.Name (int .Values.service.port) }}
{{- if not (hasKey .Values.settings "mysql-advertise") }}
- name: DEFAULT_MYSQL_ADVERTISE
  value: {{ quote $service }}
{{- end }}
{{- $_ = set $all "admin-token-file" "/etc/kingbus/secret/admin-token" }}
{{- $_ = set $all "primary-listen" (include "kingbus.primaryListen" .) }}
{{- $_ = set $all "retain-size" (include "kingbus.retainSize" .) }}
{{- if and .Values.settings.source (not (index .Values.settings "source-password-command")) }}
{{- $_ = set $all "source-password-file" "/etc/kingbus/secret/source-password" }}
{{- end }}
{{- if .Values.monitoring }}
{{- $_ = set $all "admin-read-token-file" "/etc/kingbus/secret/admin-read-token" }}
{{- end }}
{{- if .Values.tlsSecret }}
{{- $_ = set $all "admin-listen" "0.0.0.0:8307" }}
{{- range list "admin-tls" "tls" }}
{{- $_ = set $all (print . "-cert") "/etc/kingbus/tls/tls.crt" }}
{{- $_ = set $all (print . "-key") "/etc/kingbus/tls/tls.key" }}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if has $name (list "node-name" "initial-cluster") }}
{{- fail (printf "remove settings.%s: the chart sets it" $name) }}
{{- end }}
{{- /* join also takes a single value, but would write a large number as 1e+06. */}}
{{- $_ = set $all $name (ternary (toJson $value) (join "," $value) (kindIs "float64" $value)) }}
{{- end }}
{{- range $name, $text := $all }}
{{- if $text }}
- name: KINGBUS_{{ $name | upper | replace "-" "_" }}
  value: {{ quote $text }}
{{- end }}
{{- end }}
{{- end }}

{{- /* What the pods of the nodes and of the backup have in common. */ -}}
{{- define "kingbus.pod" -}}
securityContext:
  runAsNonRoot: true
  {{- /* With --reuse-values, the values of an older chart lack runAs. */}}
  {{- with dig "user" 65532 (.Values.runAs | default dict) }}
  runAsUser: {{ int64 . }}
  {{- end }}
  {{- with dig "group" 65532 (.Values.runAs | default dict) }}
  runAsGroup: {{ int64 . }}
  fsGroup: {{ int64 . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
