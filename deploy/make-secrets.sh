#!/bin/sh
# Creates the certificates and passwords that compose.yaml needs, in the current folder.
#
#   make-secrets.sh [HOST]
#
# HOST is the name or IPv4 address under which other machines reach this one. Without it, only this machine can connect.
# Another run keeps the passwords, the authority and the last HOST, and renews the certificate that clients see.
set -eu
umask 077

value() { sed -n "s/^$1=//p" .env 2>/dev/null || true; }
assign() {
  { grep -v "^$1=" .env 2>/dev/null || true; echo "$1=$2"; } >.env.new
  mv .env.new .env
}
# OpenSSL reports progress on standard error, so that is shown only after a failure.
quietly() { output=$("$@" 2>&1) || { echo "$output" >&2; exit 1; }; }
# LibreSSL, the openssl of macOS, writes the curve's parameters by default. NATS and OpenSSL accept only its name.
new_key="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -pkeyopt ec_param_enc:named_curve -nodes"

# new_authority NAME DAYS KEY_FILE CERTIFICATE_FILE EXTENSION
# The default extensions differ between OpenSSL and LibreSSL, and -addext could repeat one, so a file states them all.
new_authority() {
  printf '%s\n' '[req]' distinguished_name=name x509_extensions=authority '[name]' '[authority]' \
    basicConstraints=critical,CA:TRUE subjectKeyIdentifier=hash "$5" >certs/authority.cnf
  quietly openssl req -x509 -sha256 -config certs/authority.cnf $new_key -subj "/CN=$1" -days "$2" -keyout "$3" -out "$4"
  rm certs/authority.cnf
}
usage() { echo "usage: make-secrets.sh [HOST], where HOST is a host name or an IPv4 address" >&2; exit 2; }
octet='(25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])'

host=${1:-$(value PUBLIC_HOST)}
host=${host:-127.0.0.1}
case $host in
  -* | *[!A-Za-z0-9.-]*) usage ;;
  *[!0-9.]*) public=DNS:$host ;;
  *) echo "$host" | grep -Eq "^($octet\.){3}$octet\$" || usage; public=IP:$host ;;
esac

mkdir -p certs
if [ ! -e certs/cert.pem ]; then
  new_authority callboard-nats 825 certs/key.pem certs/cert.pem \
    subjectAltName=DNS:nats-1,DNS:nats-2,DNS:nats-3,DNS:localhost,IP:127.0.0.1
fi
if [ ! -e certs/ca.crt ]; then
  new_authority callboard-ca 3650 certs/ca.key certs/ca.crt keyUsage=critical,keyCertSign
fi

# Docker creates a missing folder as root.
[ -w certs/tls ] || { [ ! -d certs/tls ] || rmdir certs/tls; mkdir certs/tls; }
printf '%s\n' "subjectAltName=$public,DNS:node-1,DNS:node-2,DNS:node-3,DNS:localhost,IP:127.0.0.1" \
  extendedKeyUsage=serverAuth authorityKeyIdentifier=keyid >certs/tls.ext
quietly openssl req -new $new_key -subj /CN=callboard -keyout certs/tls/tls.key -out certs/tls.csr
quietly openssl x509 -req -in certs/tls.csr -CA certs/ca.crt -CAkey certs/ca.key -set_serial "0x$(openssl rand -hex 16)" \
  -sha256 -days 825 -extfile certs/tls.ext -out certs/tls/tls.crt
rm certs/tls.csr certs/tls.ext
cp certs/ca.crt certs/tls/ca.crt
# The nodes run as user 1000 and mount certs/tls. On this host, the mode of certs/ keeps other users out.
chmod 700 certs
chmod 755 certs/tls
chmod 644 certs/cert.pem certs/ca.crt certs/tls/*

for name in NATS_PASSWORD CALLBOARD_CLUSTER_TOKEN CALLBOARD_ADMIN_PASSWORD; do
  [ -n "$(value $name)" ] || assign $name "p$(openssl rand -hex 20)"
done
assign CALLBOARD_TLS_CERT /etc/callboard/tls/tls.crt
assign CALLBOARD_TLS_KEY /etc/callboard/tls/tls.key
assign CALLBOARD_CA /etc/callboard/tls/ca.crt
if [ $# -gt 0 ] || [ -z "$(value PUBLIC_HOST)" ]; then
  assign PUBLIC_HOST "$host"
  case $host in
    127.0.0.1 | localhost) assign BIND_ADDRESS 127.0.0.1 ;;
    *) assign BIND_ADDRESS 0.0.0.0 ;;
  esac
fi
echo "After \"docker compose up\", the portal is at https://$host:7680. Clients trust certs/ca.crt. The password of admin is in .env."
