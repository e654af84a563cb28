---
# Source: kingbus/templates/statefulset.yaml
# A majority must stay up while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kingbus
  labels:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kingbus
      app.kubernetes.io/instance: kingbus
---
# Source: kingbus/templates/statefulset.yaml
# initial-cluster has no effect once the cluster exists, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kingbus
  labels:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
    app.kubernetes.io/managed-by: Helm
data:
  initial-cluster: kingbus-0=kingbus-0.kingbus-nodes:8407,kingbus-1=kingbus-1.kingbus-nodes:8407,kingbus-2=kingbus-2.kingbus-nodes:8407
  cpu-request: "500m"
---
# Source: kingbus/templates/services.yaml
# Clients of the binlog. Only nodes that are ready get connections.
apiVersion: v1
kind: Service
metadata:
  name: kingbus
  labels:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
    app.kubernetes.io/managed-by: Helm
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
  ports:
    - {name: mysql, port: 3307, targetPort: mysql}
---
# Source: kingbus/templates/services.yaml
# A DNS name for each node. A new cluster begins when all nodes reach each other, and no node is ready
# before that.
apiVersion: v1
kind: Service
metadata:
  name: kingbus-nodes
  labels:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
    app.kubernetes.io/managed-by: Helm
    kingbus/nodes: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
  ports:
    - {name: peers, port: 8407}
    - {name: mysql, port: 3307}
---
# Source: kingbus/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kingbus
  labels:
    app.kubernetes.io/name: kingbus
    app.kubernetes.io/instance: kingbus
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 3
  serviceName: kingbus-nodes
  podManagementPolicy: Parallel # the first node is not ready before the others run
  selector:
    matchLabels:
      app.kubernetes.io/name: kingbus
      app.kubernetes.io/instance: kingbus
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kingbus
        app.kubernetes.io/instance: kingbus
        app.kubernetes.io/managed-by: Helm
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than twice drain-timeout, plus shutdown-timeout.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kingbus
                  app.kubernetes.io/instance: kingbus
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: kingbus
                    app.kubernetes.io/instance: kingbus
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: kingbus
                    app.kubernetes.io/instance: kingbus
      containers:
        - name: kingbus
          image: kingbus:latest
          imagePullPolicy: IfNotPresent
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
              valueFrom: {configMapKeyRef: {name: kingbus, key: initial-cluster}}
            - name: DEFAULT_MYSQL_ADVERTISE
              value: "kingbus.$(POD_NAMESPACE).svc:3307"
            - name: KINGBUS_ADMIN_TOKEN_FILE
              value: "/etc/kingbus/secret/admin-token"
            - name: KINGBUS_PEER_LISTEN
              value: "0.0.0.0:8407"
            - name: KINGBUS_PEER_SECRET_FILE
              value: "/etc/kingbus/secret/peer-secret"
            - name: KINGBUS_SOURCE
              value: "mysql://kingbus@db1:3306"
            - name: KINGBUS_SOURCE_PASSWORD_FILE
              value: "/etc/kingbus/secret/source-password"
            - name: KINGBUS_SOURCE_TLS
              value: "pinned"
          ports:
            - {name: mysql, containerPort: 3307}
            - {name: peers, containerPort: 8407}
          # There is no liveness probe: a node that cannot continue ends by itself. A probe could restart
          # all nodes of a slow machine at once.
          readinessProbe:
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
            exec: {command: [/kingbus, health, --ready]}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/kingbus/secret, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: kingbus, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
