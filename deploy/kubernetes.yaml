# Three nodes that connect through the embedded NATS endpoint. Push the image to your registry, name it below, then:
#   kubectl create secret generic callboard --from-literal=CALLBOARD_CLUSTER_TOKEN=... --from-literal=CALLBOARD_ADMIN_PASSWORD=...
#   kubectl apply -f kubernetes.yaml
apiVersion: v1
kind: Service
metadata:
  name: callboard-nodes
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: { app: callboard }
  ports:
    - { name: cluster, port: 7626 }
---
apiVersion: v1
kind: Service
metadata:
  name: callboard
spec:
  selector: { app: callboard }
  ports:
    - { name: native, port: 7625 }
    - { name: kafka, port: 9092 }
    - { name: admin, port: 7680 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: callboard
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: callboard }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: callboard
spec:
  serviceName: callboard-nodes
  replicas: 3
  podManagementPolicy: Parallel
  # Gives a restarted node time to catch up before the next one stops.
  minReadySeconds: 30
  selector:
    matchLabels: { app: callboard }
  template:
    metadata:
      labels: { app: callboard }
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000 }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: callboard }
      containers:
        - name: callboard
          image: callboard:0.1.0
          # The node id follows the pod's ordinal, so that the set can be scaled up.
          command: ["sh", "-c", "exec callboard start --node `expr ${POD##*-} + 1`"]
          envFrom:
            - secretRef: { name: callboard }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: "callboard-nodes.$(NAMESPACE).svc" }
            - { name: CALLBOARD_CLUSTER_ADVERTISED, value: "$(POD).$(DOMAIN)" }
            - { name: CALLBOARD_CLUSTER_JOIN, value: "callboard-0.$(DOMAIN),callboard-1.$(DOMAIN),callboard-2.$(DOMAIN)" }
            - { name: CALLBOARD_AUTH_ENABLED, value: "true" }
            - { name: CALLBOARD_SHARDS, value: "2" }
            - { name: CALLBOARD_MEMORY, value: 1GiB }
          ports:
            - { name: native, containerPort: 7625 }
            - { name: kafka, containerPort: 9092 }
            - { name: admin, containerPort: 7680 }
          startupProbe: { httpGet: { path: /health/live, port: admin }, periodSeconds: 2, failureThreshold: 60 }
          livenessProbe: { httpGet: { path: /health/live, port: admin }, periodSeconds: 10, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /health/ready, port: admin }, periodSeconds: 2, timeoutSeconds: 2 }
          resources:
            requests: { cpu: "2", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
