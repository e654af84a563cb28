{{- if .Values.monitoring }}
{{- $tls := required "monitoring needs tlsSecret" .Values.tlsSecret }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kingbus.labels" . | nindent 4 }}
    {{- with .Values.monitoringLabels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels: {{- include "kingbus.selector" . | nindent 6 }}
      kingbus/nodes: "true"
  endpoints:
    - port: admin
      interval: 10s
      scheme: https
      authorization:
        credentials: {name: {{ .Values.secret }}, key: admin-read-token}
      tlsConfig:
        ca: {secret: {name: {{ $tls }}, key: ca.crt}}
        serverName: {{ .Release.Name }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kingbus.labels" . | nindent 4 }}
    {{- with .Values.monitoringLabels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
{{ .Files.Get "files/alerts.yml" | replace "job=\"kingbus\"" (printf "job=%q" .Release.Name) | indent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{- include "kingbus.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  kingbus.json: |-
{{ .Files.Get "files/dashboard.json" | indent 4 }}
{{- end }}
