# Generated from chart/ by "npm run generate -- manifest".
# Three nodes with authentication but WITHOUT TLS, for a trusted pod network. For TLS and for clients outside Kubernetes,
# use the chart; see docs/guides/kubernetes.md. Push the image to your registry, name it below, then:
#   kubectl create secret generic callboard --from-literal=CALLBOARD_CLUSTER_TOKEN=... --from-literal=CALLBOARD_ADMIN_PASSWORD=...
#   kubectl apply -f kubernetes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: callboard
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: callboard }
---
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
    - { name: mqtt, port: 1883 }
    - { name: amqp, port: 5672 }
    - { name: rocketmq, port: 9876 }
    - { name: rocketmq-grpc, port: 8081 }
    - { name: admin, port: 7680 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: callboard
spec:
  serviceName: callboard-nodes
  replicas: 3
  # No node is ready without a majority, so the pods must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app: callboard }
  template:
    metadata:
      labels:
        app: callboard
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise every start changes the owner of every segment file.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted Kubernetes node, such as a control plane, counts as empty and blocks further pods.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: callboard }
      containers:
        - name: callboard
          image: callboard:0.6.0
          imagePullPolicy: IfNotPresent
          # The node id follows the pod's ordinal, so that the set can be scaled up.
          command:
            - sh
            - -c
            - |
              node=`expr ${POD##*-} + 1`
              exec callboard start --node $node
          envFrom:
            - secretRef: { name: callboard }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: "callboard-nodes.$(NAMESPACE).svc" }
            - { name: CALLBOARD_CLUSTER_ADVERTISED, value: "$(POD).$(DOMAIN)" }
            # Further pods join through these three, so scaling restarts no pod.
            - { name: CALLBOARD_CLUSTER_JOIN, value: "callboard-0.$(DOMAIN),callboard-1.$(DOMAIN),callboard-2.$(DOMAIN)" }
            - { name: CALLBOARD_AUTH_ENABLED, value: "true" }
            - { name: CALLBOARD_ROCKETMQ_GRPC_PORT, value: "8081" }
            # Without TLS, the portal, Prometheus, MQTT and AMQP can log in only by sending passwords as plain text.
            - { name: CALLBOARD_AUTH_ALLOW_CLEARTEXT, value: "true" }
            - { name: CALLBOARD_MEMORY, value: "1GiB" }
            - { name: CALLBOARD_SHARDS, value: "2" }
          ports:
            - { name: native, containerPort: 7625 }
            - { name: kafka, containerPort: 9092 }
            - { name: mqtt, containerPort: 1883 }
            - { name: amqp, containerPort: 5672 }
            - { name: rocketmq, containerPort: 9876 }
            - { name: rocketmq-grpc, containerPort: 8081 }
            - { name: admin, containerPort: 7680 }
          startupProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTP }
            periodSeconds: 10
            timeoutSeconds: 5
          # A rollout or an eviction waits until the restarted node's replicas have caught up.
          readinessProbe:
            httpGet: { path: "/health/in-sync?once", port: admin, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "2"
              memory: 2Gi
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
