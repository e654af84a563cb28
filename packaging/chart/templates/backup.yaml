{{- /* What the containers of the CronJob have in common. */ -}}
{{- define "kingbus.backupContainer" -}}
image: {{ required "backup.image is missing: name an image with kingbus and your version of mysqld" .Values.backup.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
env:
  - {name: KINGBUS_ARCHIVE, value: {{ quote .Values.settings.archive }}}
  - {name: KINGBUS_ARCHIVE_IDENTITY_FILE, value: /etc/kingbus-backup/archive.key}
  {{- with index .Values.settings "archive-recipient" }}
  - {name: KINGBUS_ARCHIVE_RECIPIENT, value: {{ join "," . | quote }}}
  {{- end }}
{{- with .Values.backup.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with dig "resources" (dict "requests" (dict "cpu" "1" "memory" "2Gi")) .Values.backup }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - {name: work, mountPath: /var/tmp}
  - {name: tmp, mountPath: /tmp}
  - {name: secret, mountPath: /etc/kingbus-backup, readOnly: true}
{{- end }}

{{- /* With --reuse-values, the values of an older chart lack backup and its defaults. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- if not (hasPrefix "s3://" (.Values.settings.archive | default "")) }}
{{- fail "backup.enabled needs a bucket: set settings.archive to s3://BUCKET/PREFIX?region=NAME" }}
{{- end }}
{{- $from := required "backup.from is missing: name the MySQL servers to copy from" (join "," $backup.from) }}
{{- $claim := dig "storage" "existingClaim" "" $backup }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name | trunc 45 }}-backup
  labels: {{- include "kingbus.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "0 3 * * *" | quote }}
  concurrencyPolicy: Forbid
  # A finished pod keeps its volume.
  successfulJobsHistoryLimit: 0
  failedJobsHistoryLimit: 1
  jobTemplate:
    spec:
      # No job starts while the last one hangs, or stays pending.
      activeDeadlineSeconds: {{ $backup.activeDeadlineSeconds | default 82800 | int64 }}
      backoffLimit: 0 # a second backup and its test would hide a failed test
      template:
        metadata:
          labels: # not those of the nodes, which the services and the disruption budget select
            app.kubernetes.io/name: kingbus-backup
            app.kubernetes.io/instance: {{ .Release.Name }}
        spec:
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- include "kingbus.pod" . | nindent 10 }}
          initContainers:
            - name: create
              command: [kingbus, backup, create, --from, {{ quote $from }}, --password-file, /etc/kingbus-backup/backup.pw
                {{- if $claim }}, --resume-within, 12h{{ end }}]
              args: {{ $backup.createArgs | default list | toStrings | toJson }}
              {{- include "kingbus.backupContainer" . | nindent 14 }}
          containers:
            - name: test
              command: [kingbus, backup, test]
              args: {{ $backup.testArgs | default list | toStrings | toJson }}
              {{- include "kingbus.backupContainer" . | nindent 14 }}
          volumes:
            - name: secret
              secret: {secretName: {{ $backup.secret | default "kingbus-backup" }}, defaultMode: 0440}
            - name: tmp
              emptyDir: {}
            - name: work
              {{- if $claim }}
              persistentVolumeClaim: {claimName: {{ quote $claim }}}
              {{- else }}
              ephemeral:
                volumeClaimTemplate:
                  spec:
                    accessModes: [ReadWriteOnce]
                    {{- with dig "storage" "class" "" $backup }}
                    storageClassName: {{ . }}
                    {{- end }}
                    resources: {requests: {storage: {{ dig "storage" "size" "100Gi" $backup }}}}
              {{- end }}
{{- end }}
