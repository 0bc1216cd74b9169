{{- /* An upgrade reuses what exists. The Secrets outlive the release, as the volumes do. */}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $tls := .Values.tls }}
{{- if not .Values.auth.secretName }}
{{- $old := (lookup "v1" "Secret" $namespace $name).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- range list "CALLBOARD_CLUSTER_TOKEN" "CALLBOARD_ADMIN_PASSWORD" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}

{{- if and $tls.enabled (not (and $tls.secretName $tls.clusterSecretName)) }}
{{- $authority := (lookup "v1" "Secret" $namespace (print $name "-ca")).data }}
{{- if not $authority }}
{{- $new := genCA (print $name "-ca") 3650 }}
{{- $authority = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}

{{- $names := concat (list "localhost" $name (print $name "." $namespace)) $tls.extraNames }}
{{- range list "svc" "svc.cluster.local" }}
{{- $names = concat $names (list (printf "%s.%s.%s" $name $namespace .) (printf "*.%s-nodes.%s.%s" $name $namespace .)) }}
{{- end }}
{{- $addresses := list "127.0.0.1" }}
{{- if .Values.external.enabled }}
{{- $host := include "callboard.externalHost" (dict "external" .Values.external "name" "*") }}
{{- if regexMatch "^[0-9.]+$" $host }}
{{- $addresses = append $addresses $host }}
{{- else }}
{{- $names = append $names $host }}
{{- end }}
{{- end }}

{{- /* The certificate is issued again if its names or its authority have changed. */}}
{{- $inputs := list $names $addresses (get $authority "tls.crt") | toJson | sha256sum }}
{{- $old := lookup "v1" "Secret" $namespace (print $name "-tls") }}
{{- $certificate := $old.data }}
{{- if ne (dig "metadata" "annotations" "callboard/inputs" "" $old) $inputs }}
{{- $new := genSignedCert $name $addresses $names 825 (buildCustomCert (get $authority "tls.crt") (get $authority "tls.key")) }}
{{- $certificate = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (get $authority "tls.crt") }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-ca
  annotations: { helm.sh/resource-policy: keep }
data: {{ toJson $authority }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-tls
  annotations: { helm.sh/resource-policy: keep, callboard/inputs: {{ quote $inputs }} }
data: {{ toJson $certificate }}
{{- end }}
