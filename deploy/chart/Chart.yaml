apiVersion: v2
name: callboard
description: A Callboard cluster for Kafka, MQTT, AMQP, RocketMQ and native clients, with authentication and TLS
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
