# See docs/guides/kubernetes.md. All objects are named after the release, written NAME below.

# At least 3. Before you lower it, run "callboard node remove" for the nodes with the highest ids.
replicas: 3

image:
  # Build deploy/Dockerfile and push it to your registry.
  repository: callboard
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# Any keys of docs/reference/configuration.md, nested or dotted, except those that the chart sets. They are visible in the pod's
# specification, so give secret ones through env or envFrom.
settings:
  shards: 2
  memory: 1GiB

# Further variables of the container, in Kubernetes' own form. A value may refer to $(POD) and $(NAMESPACE).
env: [] # such as { name: PG_URL, valueFrom: { secretKeyRef: { name: shop, key: url } } }
envFrom: [] # such as { secretRef: { name: shop } }

# Further volumes and their mounts, in Kubernetes' own form, for plugins or certificate authorities.
volumes: []
volumeMounts: []

serviceAccount:
  # If true, the chart creates the account.
  create: false
  # If empty, NAME for an account that the chart creates, and otherwise the namespace's default account.
  name: ""
  # Annotations of the account that the chart creates, such as eks.amazonaws.com/role-arn.
  annotations: {}

auth:
  # A Secret with CALLBOARD_CLUSTER_TOKEN, CALLBOARD_ADMIN_PASSWORD and any other CALLBOARD_* variables.
  # If empty, the chart creates the Secret NAME with random values.
  secretName: ""

tls:
  # If false, all traffic is plain text, including passwords. Choose this before the first install.
  enabled: true
  # A Secret with the tls.crt and tls.key that clients see, and ca.crt unless the authority is public.
  # If empty, the chart creates an authority and the Secret NAME-tls.
  secretName: ""
  # Set to false if that Secret has no ca.crt.
  secretHasCa: true
  # A Secret with tls.crt, tls.key and ca.crt for traffic between nodes. If empty, NAME-tls.
  clusterSecretName: ""
  # Further host names for the certificate that the chart creates.
  extraNames: []

# Access from outside Kubernetes: one Service per pod, and NAME-external for the first connection.
external:
  enabled: false
  type: LoadBalancer # or NodePort
  # LoadBalancer: point NAME.DOMAIN at the Service NAME-external, and NAME-0.DOMAIN at NAME-0-external, and so on.
  domain: ""
  # NodePort: a host name or IPv4 address that leads to the Kubernetes nodes.
  host: ""
  # NodePort: NAME-external uses the ten ports from here, pod 0 the next ten, and so on.
  firstNodePort: 30100
  # Annotations of these Services. {host} stands for the Service's host name, as external-dns needs it.
  annotations: {}
  # LoadBalancer: the CIDR ranges that may connect.
  sourceRanges: []

storage:
  size: 50Gi
  className: "" # the default class

resources:
  requests: { cpu: "2", memory: 2Gi }
  limits: { memory: 2Gi }

racks:
  # Sets each node's cluster.rack to a label of its pod, and spreads the pods over that label's values.
  enabled: false
  # Kubernetes 1.35 and later copy this label and topology.kubernetes.io/region from a Kubernetes node to its pods.
  label: topology.kubernetes.io/zone

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# If empty, the pods are spread evenly over the Kubernetes nodes, and over the racks. An entry without a labelSelector
# selects the pods of this release.
topologySpreadConstraints: []
