#!/bin/sh
# Creates the NATS certificate and the passwords that compose.yaml needs, in the current folder.
set -eu
if [ -e .env ] || [ -e certs ]; then
  echo ".env or certs exists already; remove them to create new secrets" >&2
  exit 1
fi
umask 077
mkdir certs
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 825 -subj /CN=callboard-nats \
  -addext subjectAltName=DNS:nats-1,DNS:nats-2,DNS:nats-3,DNS:localhost,IP:127.0.0.1 \
  -keyout certs/key.pem -out certs/cert.pem
chmod 644 certs/cert.pem
for name in NATS_PASSWORD CALLBOARD_CLUSTER_TOKEN CALLBOARD_ADMIN_PASSWORD; do
  echo "$name=p$(openssl rand -hex 20)" >>.env
done
