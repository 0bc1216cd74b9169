# Three Callboard nodes and three NATS servers. In this folder: ./make-secrets.sh && docker compose up --build
name: callboard

x-nats: &nats
  image: nats:2-alpine
  restart: unless-stopped
  working_dir: /etc/nats
  command: ["--config", "nats.conf"]
  volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "./certs:/etc/nats/certs:ro"]

x-node: &node
  build: { context: "..", dockerfile: deploy/Dockerfile }
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on: [nats-1, nats-2, nats-3]
  secrets: [nats-ca]

x-settings: &settings
  CALLBOARD_CLUSTER_JOIN: node-1,node-2,node-3
  CALLBOARD_CLUSTER_NATS: tls://callboard:${NATS_PASSWORD:?run make-secrets.sh}@nats-1:4222,tls://nats-2:4222,tls://nats-3:4222
  CALLBOARD_CLUSTER_TLS_CA: /run/secrets/nats-ca
  CALLBOARD_CLUSTER_TOKEN: ${CALLBOARD_CLUSTER_TOKEN:?run make-secrets.sh}
  CALLBOARD_AUTH_ENABLED: "true"
  CALLBOARD_ADMIN_PASSWORD: ${CALLBOARD_ADMIN_PASSWORD:?run make-secrets.sh}
  CALLBOARD_KAFKA_OUTSIDE_PORT: "19092"
  CALLBOARD_SHARDS: "1"

services:
  nats-1:
    <<: *nats
    environment: { NATS_NAME: nats-1, NATS_PASSWORD: "${NATS_PASSWORD}" }
  nats-2:
    <<: *nats
    environment: { NATS_NAME: nats-2, NATS_PASSWORD: "${NATS_PASSWORD}" }
  nats-3:
    <<: *nats
    environment: { NATS_NAME: nats-3, NATS_PASSWORD: "${NATS_PASSWORD}" }
  node-1:
    <<: *node
    hostname: node-1
    environment:
      <<: *settings
      CALLBOARD_CLUSTER_ADVERTISED: node-1
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: 127.0.0.1:9092
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:7625:7625", "127.0.0.1:7680:7680"]
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *settings
      CALLBOARD_CLUSTER_ADVERTISED: node-2
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: 127.0.0.1:9093
    ports: ["127.0.0.1:9093:19092", "127.0.0.1:7725:7625", "127.0.0.1:7681:7680"]
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *settings
      CALLBOARD_CLUSTER_ADVERTISED: node-3
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: 127.0.0.1:9094
    ports: ["127.0.0.1:9094:19092", "127.0.0.1:7825:7625", "127.0.0.1:7682:7680"]
    volumes: ["node-3:/data"]

secrets:
  nats-ca: { file: ./certs/cert.pem }

volumes: { node-1: {}, node-2: {}, node-3: {} }
