# Settings for each of three hosts. docs/guides/production.md explains them, and creates the files that they name.
# The environment adds CALLBOARD_CLUSTER_ADVERTISED (this host), CALLBOARD_CLUSTER_TOKEN and CALLBOARD_ADMIN_PASSWORD.
data: /var/lib/callboard
host: 0.0.0.0 # listen on every interface
shards: 3 # about half of the host's cores
memory: 4GiB # leave the rest to the page cache

auth:
  enabled: true
  encryptionKeysFile: /etc/callboard/keys # encrypts the secrets that the nodes store

tls: # for clients and the portal
  cert: /etc/callboard/tls.crt
  key: /etc/callboard/tls.key
  ca: /etc/callboard/ca.crt # a client certificate from this authority logs in as its common name

cluster:
  join: [a.example.com, b.example.com, c.example.com] # the same order on every host
  tlsCert: /etc/callboard/tls.crt # for the traffic between nodes
  tlsKey: /etc/callboard/tls.key
  tlsCa: /etc/callboard/ca.crt

# A protocol that is enabled by name stops the start if its port is taken. Disable those that you do not use.
kafka.enabled: true
mqtt.enabled: true
amqp.enabled: true
rocketmq.enabled: false

topics: # defaults of new topics
  autoCreate: false # a mistyped name is an error, not a new topic
  replicas: 3
  minInsyncReplicas: 2
  retentionMs: 7d

disk.freeRatioMin: 0.05 # refuse writes when less than 5% of the disk is free
log.format: json
plugin.folder: /etc/callboard/plugins # "plugin add" loads modules only from here
# alerts.webhook: https://alerts.example.com/callboard
