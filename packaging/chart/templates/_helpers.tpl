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
