# Settings for one of three machines: callboard start --config /etc/callboard/callboard.yaml
# Give CALLBOARD_CLUSTER_TOKEN and CALLBOARD_ADMIN_PASSWORD in the environment. See docs/guides/deployment.md.
data: /var/lib/callboard
host: 0.0.0.0
shards: 3 # cores minus one
memory: 4GiB # leave the rest to the page cache

auth:
  enabled: true
  encryptionKeysFile: /etc/callboard/keys # openssl rand -hex 32; the same on every node

tls: # for clients and the portal
  cert: /etc/callboard/tls.crt
  key: /etc/callboard/tls.key
  ca: /etc/callboard/ca.crt # a client certificate from this authority logs in as its common name

cluster:
  join: [a.example.com, b.example.com, c.example.com] # the same order on every node
  advertised: a.example.com # this machine
  rack: zone-a # this machine's zone
  tlsCert: /etc/callboard/tls.crt
  tlsKey: /etc/callboard/tls.key
  tlsCa: /etc/callboard/ca.crt

# A protocol that is enabled by name stops the start if its port is taken. Disable those that you do not use.
kafka.enabled: true
mqtt.enabled: true
amqp.enabled: true
rocketmq.enabled: false

topics:
  autoCreate: false
  replicas: 3
  minInsyncReplicas: 2
  retentionMs: 7d

disk.freeRatioMin: 0.05
alerts.webhook: https://alerts.example.com/callboard
log.format: json
