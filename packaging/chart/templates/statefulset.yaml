{{- include "kingbus.checkStorage" . }}
{{- include "kingbus.checkNetworks" . }}
{{- include "kingbus.checkPods" . -}}
# initial-cluster has no effect once the cluster exists, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kingbus.labels" . | nindent 4 }}
data:
  initial-cluster: {{ include "kingbus.initial" . }}
  cpu-request: {{ dig "requests" "cpu" "" (include "kingbus.resources" . | fromYaml) | toString | quote }}
  {{- if include "kingbus.retainSize" . }}
  retain-size: half of storage.size
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kingbus.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  podManagementPolicy: Parallel # the first node is not ready before the others run
  {{- if eq (.Values.updateStrategy | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else if ne (.Values.updateStrategy | default "RollingUpdate") "RollingUpdate" }}
  {{- fail (printf "updateStrategy is %q: use RollingUpdate or OnDelete" .Values.updateStrategy) }}
  {{- end }}
  selector:
    matchLabels: {{- include "kingbus.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kingbus.labels" . | nindent 8 }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than twice drain-timeout, plus shutdown-timeout.
      terminationGracePeriodSeconds: {{ include "kingbus.stopDelay" . | int | add 30 }}
      {{- include "kingbus.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- if .Values.separateMachines }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "kingbus.selector" . | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "kingbus.selector" $ | nindent 20 }}
            {{- end }}
      {{- if .Values.spreadZones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "kingbus.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: kingbus
          image: {{ .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: KINGBUS_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KINGBUS_INITIAL_CLUSTER
              valueFrom: {configMapKeyRef: {name: {{ .Release.Name }}, key: initial-cluster}}
            {{- with .Values.holdDataFormat }}
            - name: HOLD_DATA_FORMAT
              value: {{ quote . }}
            {{- end }}
            {{- include "kingbus.settings" . | trim | nindent 12 }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: mysql, containerPort: 3307}
            - {name: peers, containerPort: 8407}
            {{- with include "kingbus.primaryListen" . }}
            - {name: primary, containerPort: {{ splitList ":" . | last }}}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: admin, containerPort: 8307}
            {{- end }}
          # There is no liveness probe: a node that cannot continue ends by itself. A probe could restart
          # all nodes of a slow machine at once.
          readinessProbe:
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
            {{- if .Values.tlsSecret }}
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            {{- else }}
            exec: {command: [/kingbus, health, --ready]}
            {{- end }}
          {{- with include "kingbus.stopDelay" . | int }}
          # The service drops the pod only after its stop has begun. The kubelet sleeps, so the image needs no shell.
          lifecycle:
            preStop: {sleep: {seconds: {{ . }}}}
          {{- end }}
          resources: {{- include "kingbus.resources" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/kingbus/secret, readOnly: true}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /etc/kingbus/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: secret
          secret: {secretName: {{ .Values.secret }}, defaultMode: 0440}
        {{- if .Values.tlsSecret }}
        - name: tls
          secret: {secretName: {{ .Values.tlsSecret }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
---
# A majority must stay up while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kingbus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kingbus.selector" . | nindent 6 }}
