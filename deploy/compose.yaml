# Three Callboard nodes and three NATS servers. In this folder: ./make-secrets.sh && docker compose up --build
# For clients on other machines: ./make-secrets.sh NAME-OF-THIS-HOST. See docs/guides/deployment.md.
name: callboard

x-nats: &nats
  image: nats:2-alpine
  restart: unless-stopped
  working_dir: /etc/nats
  command: ["--config", "nats.conf"]
  volumes:
    - ./nats.conf:/etc/nats/nats.conf:ro
    - ./certs/cert.pem:/etc/nats/certs/cert.pem:ro
    - ./certs/key.pem:/etc/nats/certs/key.pem:ro

x-node: &node
  build:
    context: ".."
    dockerfile: deploy/${DOCKERFILE:-Dockerfile} # without the sources, Dockerfile.package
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
  # make-secrets.sh sets these three. Without them the listeners have no TLS, and refuse logins that send a password.
  CALLBOARD_TLS_CERT: ${CALLBOARD_TLS_CERT:-}
  CALLBOARD_TLS_KEY: ${CALLBOARD_TLS_KEY:-}
  CALLBOARD_CA: ${CALLBOARD_CA:-}
  CALLBOARD_KAFKA_OUTSIDE_PORT: "19092"
  CALLBOARD_ROCKETMQ_GRPC_PORT: "8081"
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
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: ${PUBLIC_HOST:-127.0.0.1}:9092
      CALLBOARD_NATIVE_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:7625}
      CALLBOARD_ROCKETMQ_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:9876}
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:7625:7625 # native
      - ${BIND_ADDRESS:-127.0.0.1}:9092:19092 # Kafka
      - ${BIND_ADDRESS:-127.0.0.1}:8883:1883 # MQTT
      - ${BIND_ADDRESS:-127.0.0.1}:5671:5672 # AMQP
      - ${BIND_ADDRESS:-127.0.0.1}:9876:9876 # RocketMQ
      - ${BIND_ADDRESS:-127.0.0.1}:8081:8081 # RocketMQ gRPC
      - ${BIND_ADDRESS:-127.0.0.1}:7680:7680 # portal, API and metrics
    volumes: ["node-1:/data", "./certs/tls:/etc/callboard/tls:ro"]
  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *settings
      CALLBOARD_CLUSTER_ADVERTISED: node-2
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: ${PUBLIC_HOST:-127.0.0.1}:9093
      CALLBOARD_NATIVE_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:7725}
      CALLBOARD_ROCKETMQ_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:9976}
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:7725:7625
      - ${BIND_ADDRESS:-127.0.0.1}:9093:19092
      - ${BIND_ADDRESS:-127.0.0.1}:8884:1883
      - ${BIND_ADDRESS:-127.0.0.1}:5771:5672
      - ${BIND_ADDRESS:-127.0.0.1}:9976:9876
      - ${BIND_ADDRESS:-127.0.0.1}:8082:8081
      - ${BIND_ADDRESS:-127.0.0.1}:7681:7680
    volumes: ["node-2:/data", "./certs/tls:/etc/callboard/tls:ro"]
  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *settings
      CALLBOARD_CLUSTER_ADVERTISED: node-3
      CALLBOARD_KAFKA_OUTSIDE_ADVERTISED: ${PUBLIC_HOST:-127.0.0.1}:9094
      CALLBOARD_NATIVE_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:7825}
      CALLBOARD_ROCKETMQ_ADVERTISED: ${PUBLIC_HOST:+${PUBLIC_HOST}:10076}
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:7825:7625
      - ${BIND_ADDRESS:-127.0.0.1}:9094:19092
      - ${BIND_ADDRESS:-127.0.0.1}:8885:1883
      - ${BIND_ADDRESS:-127.0.0.1}:5871:5672
      - ${BIND_ADDRESS:-127.0.0.1}:10076:9876
      - ${BIND_ADDRESS:-127.0.0.1}:8083:8081
      - ${BIND_ADDRESS:-127.0.0.1}:7682:7680
    volumes: ["node-3:/data", "./certs/tls:/etc/callboard/tls:ro"]

secrets:
  nats-ca: { file: ./certs/cert.pem }

volumes: { node-1: {}, node-2: {}, node-3: {} }
